package imagestore

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/netip"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/core/remotes/docker"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"

	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/textfile"
)

// certsDirs hold one directory per registry (host or host:port), laid out as in docker: *.crt are extra CAs, and X.cert
// with X.key is a client certificate.
var certsDirs = []string{"/etc/minictl/certs.d", "/etc/docker/certs.d"}

// registries connects to image registries by the current settings.
type registries struct{ settings func() image.Registries }

// resolver returns a resolver for the registry of name.
func (r registries) resolver(name reference.Named, auth *image.Auth) remotes.Resolver {
	return docker.NewResolver(docker.ResolverOptions{
		Headers: userAgent(),
		Hosts:   func(host string) ([]docker.RegistryHost, error) { return r.hosts(host, auth) },
	})
}

// hosts returns a registry's mirrors, and then itself.
func (r registries) hosts(host string, auth *image.Auth) ([]docker.RegistryHost, error) {
	h, err := r.registryHost(host, auth)
	if err != nil {
		return nil, err
	}
	all, err := r.mirrors(host)
	return append(all, h), err
}

// RegistryHosts returns how Transfers with these settings would reach a registry, without credentials.
func RegistryHosts(settings image.Registries, host string) ([]docker.RegistryHost, error) {
	return registries{func() image.Registries { return settings }}.hosts(host, nil)
}

func userAgent() http.Header { return http.Header{"User-Agent": []string{"minictl"}} }

// mirrors returns the hosts to try before a registry. Only docker.io has mirrors, and they never get its credentials.
func (r registries) mirrors(host string) ([]docker.RegistryHost, error) {
	if host != "docker.io" {
		return nil, nil
	}

	var out []docker.RegistryHost
	for _, m := range r.settings().Mirrors {
		u, err := image.Mirror(m)
		if err != nil {
			return nil, err
		}
		h, err := r.registryHost(u.Host, nil)
		if err != nil {
			return nil, err
		}
		h.Scheme, h.Path = u.Scheme, path.Join("/", u.Path, "v2")
		h.Capabilities = docker.HostCapabilityPull | docker.HostCapabilityResolve
		out = append(out, h)
	}
	return out, nil
}

// insecure reports whether to skip certificate verification: for loopback, as in docker, and for --insecure-registry.
func (r registries) insecure(host string) (bool, error) {
	local, err := docker.MatchLocalhost(host)
	if err != nil {
		return false, fmt.Errorf("registry %q: %w: %w", host, err, errdefs.ErrInvalidArgument)
	}
	return local || r.settings().IsInsecure(host, lookup), nil
}

// lookup returns a registry's addresses, or nil on failure: the request itself will report the error.
func lookup(name string) []netip.Addr {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	found, err := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	if err != nil {
		return nil
	}
	return found
}

// registryHost returns the connection settings of a registry. An insecure registry may use any certificate, or plain
// HTTP.
func (r registries) registryHost(host string, auth *image.Auth) (docker.RegistryHost, error) {
	insecure, err := r.insecure(host)
	if err != nil {
		return docker.RegistryHost{}, err
	}

	conf, err := registryTLS(certsDirs, host)
	if err != nil {
		return docker.RegistryHost{}, err
	}

	conf.InsecureSkipVerify = insecure
	var transport http.RoundTripper = docker.DefaultHTTPTransport(conf)
	if insecure {
		transport = docker.NewHTTPFallback(hangupFallback{transport})
	}

	client := &http.Client{Transport: stallTimeoutTransport{transport}}
	h := docker.RegistryHost{
		Client: client, Host: host, Scheme: "https", Path: "/v2",
		Capabilities: docker.HostCapabilityPull | docker.HostCapabilityResolve | docker.HostCapabilityPush,
		Authorizer: docker.NewDockerAuthorizer(docker.WithAuthClient(client), docker.WithAuthHeader(userAgent()),
			docker.WithAuthCreds(credentials(auth))),
	}
	if host == "docker.io" {
		h.Host = "registry-1.docker.io"
	}

	if auth != nil && auth.RegistryToken != "" {
		h.Authorizer = nil
		h.Header = http.Header{"Authorization": []string{"Bearer " + auth.RegistryToken}}
	}
	return h, nil
}

// hangupFallback triggers the fallback to HTTP for servers that close the connection during the TLS handshake.
// containerd falls back only if they reply in plain HTTP.
type hangupFallback struct{ http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t hangupFallback) RoundTrip(r *http.Request) (*http.Response, error) {
	var handshake atomic.Pointer[error]
	trace := &httptrace.ClientTrace{TLSHandshakeDone: func(_ tls.ConnectionState, err error) { handshake.Store(&err) }}
	resp, err := t.RoundTripper.RoundTrip(r.WithContext(httptrace.WithClientTrace(r.Context(), trace)))

	if failed := handshake.Load(); err != nil && failed != nil && (errors.Is(*failed, io.EOF) || errors.Is(*failed, syscall.ECONNRESET)) {
		// Imitate the error for a plain HTTP reply, which containerd recognizes.
		return nil, tls.RecordHeaderError{Msg: "the server hung up on TLS", RecordHeader: [5]byte([]byte("HTTP/"))}
	}
	return resp, err
}

// registryTLS loads the certificates that the operator installed for a registry.
func registryTLS(dirs []string, host string) (*tls.Config, error) {
	pool, err := authorities(dirs, host)
	if err != nil {
		return nil, err
	}

	conf := &tls.Config{RootCAs: pool}
	for _, dir := range dirs {
		found, err := filepath.Glob(filepath.Join(dir, host, "*.cert"))
		if err != nil {
			return nil, fmt.Errorf("registry %q: %w", host, err)
		}

		for _, file := range found {
			key := strings.TrimSuffix(file, ".cert") + ".key"
			own, err := textfile.KeyPair(file, key)
			if errors.Is(err, fs.ErrNotExist) {
				return nil, fmt.Errorf("missing key %s for client certificate %s. CA certificates must use the extension .crt: %w",
					key, file, errdefs.ErrInvalidArgument)
			}
			if err != nil {
				return nil, fmt.Errorf("read client certificate %s: %w: %w", file, err, errdefs.ErrInvalidArgument)
			}
			conf.Certificates = append(conf.Certificates, own)
		}
	}
	return conf, nil
}

// credentials answers a registry's challenge; an empty user name marks an OAuth refresh token.
func credentials(auth *image.Auth) func(string) (string, string, error) {
	return func(string) (string, string, error) {
		switch {
		case auth == nil:
			return "", "", nil
		case auth.IdentityToken != "":
			return "", auth.IdentityToken, nil
		}
		return auth.Username, auth.Password, nil
	}
}

// authorities returns the system CAs plus those installed for a registry, or nil if none are installed.
func authorities(dirs []string, host string) (*x509.CertPool, error) {
	var files []string
	for _, dir := range dirs {
		found, err := filepath.Glob(filepath.Join(dir, host, "*.crt"))
		if err != nil {
			return nil, fmt.Errorf("registry %q: %w", host, err)
		}
		files = append(files, found...)
	}

	if len(files) == 0 {
		return nil, nil
	}

	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}

	for _, f := range files {
		if err := textfile.Authorities(f, pool); err != nil {
			return nil, fmt.Errorf("read registry's certificate: %w: %w", err, errdefs.ErrInvalidArgument)
		}
	}
	return pool, nil
}
