package config

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/docker/go-connections/tlsconfig"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/runtime/textfile"
)

// TLS holds the TLS settings of tcp:// hosts.
type TLS struct {
	On, Verify    bool
	CA, Cert, Key string // files
	// Whether the flags were given: an explicit false opts out of protection, the default does not.
	onSet, verifySet bool
}

func (t *TLS) flags(f *pflag.FlagSet) {
	f.BoolVar(&t.On, "tls", false, "use TLS on tcp:// hosts; implied by --tlsverify")
	f.BoolVar(&t.Verify, "tlsverify", false, "use TLS on tcp:// hosts, and require client certificates signed by --tlscacert")
	f.StringVar(&t.CA, "tlscacert", filepath.Join(configDir, "ca.pem"), "trust certificates signed only by this CA")
	f.StringVar(&t.Cert, "tlscert", filepath.Join(configDir, "cert.pem"), "path to TLS certificate file")
	f.StringVar(&t.Key, "tlskey", filepath.Join(configDir, "key.pem"), "path to TLS key file")
}

func (t *TLS) recordSet(f *pflag.FlagSet) {
	t.onSet, t.verifySet = isSet(f, "tls"), isSet(f, "tlsverify")
}

// used reports whether TLS is enabled. As in dockerd, even --tlsverify=false enables it.
func (t TLS) used() bool { return t.On || t.Verify || t.verifySet }

// Server returns the TLS configuration for tcp:// hosts, or nil for plain text.
func (t TLS) Server() (*tls.Config, error) {
	if !t.used() {
		return nil, nil
	}
	c := tlsconfig.ServerDefault()
	own, err := textfile.KeyPair(t.Cert, t.Key)
	if err != nil {
		return nil, fmt.Errorf("TLS for tcp:// hosts: %w", err)
	}
	c.Certificates = []tls.Certificate{own}

	if t.Verify {
		c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
		if err := textfile.Authorities(t.CA, c.ClientCAs); err != nil {
			return nil, fmt.Errorf("TLS for tcp:// hosts: --tlscacert: %w", err)
		}
	}
	return c, nil
}

// Docker's default ports for tcp:// hosts.
const (
	plainPort = "2375"
	tlsPort   = "2376"
)

// Host is one place where the API is served.
type Host struct {
	Proto string // unix, tcp, or fd: sockets that systemd opened
	Addr  string // path, host:port, or the sockets' name; empty is all of them
}

// String returns the host as a URL.
func (h Host) String() string { return h.Proto + "://" + h.Addr }

// Listeners returns the parsed hosts.
func (c Config) Listeners() ([]Host, error) {
	var out []Host
	for _, text := range c.Hosts {
		h, err := parseHost(text, c.TLS.used())
		if err != nil {
			return nil, fmt.Errorf("--host %q: %w", text, err)
		}
		out = append(out, h)
	}
	return out, nil
}

func parseHost(text string, secured bool) (Host, error) {
	proto, addr, ok := strings.Cut(text, "://")
	if !ok && listenable(text) { // dockerd's short form
		proto, addr, ok = "tcp", text, true
	}

	h := Host{proto, addr}
	switch {
	case ok && proto == "unix":
		if !filepath.IsAbs(addr) {
			return h, errors.New("want an absolute path: unix:///PATH")
		}
		return h, nil
	case ok && proto == "fd":
		return h, nil
	case ok && proto == "tcp":
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			host, port = strings.Trim(addr, "[]"), ""
		}
		if strings.ContainsAny(host, "/?#@") || host == "" && addr == "" {
			return h, errors.New("want tcp://ADDRESS:PORT, for example tcp://0.0.0.0:2376")
		}

		standard := plainPort
		if secured {
			standard = tlsPort
		}

		h.Addr = net.JoinHostPort(host, cmp.Or(port, standard))
		if !listenable(h.Addr) {
			return h, fmt.Errorf("port %q: want a number up to 65535", port)
		}
		return h, nil
	}
	return h, errors.New("want unix:///PATH, tcp://ADDRESS:PORT or fd://")
}

// checkHosts rejects unprotected tcp:// hosts, because access to the API is root access.
func (c *Config) checkHosts() error {
	hosts, err := c.Listeners()
	if err != nil {
		return err
	}
	for _, h := range hosts {
		if h.Proto != "tcp" {
			continue
		}
		if err := c.TLS.Protects(h.Addr); err != nil {
			return fmt.Errorf("--host %s: %w", h, err)
		}
	}
	return nil
}

// Protects returns an error for a non-loopback address, unless client certificates are required or the user has opted
// out.
func (t TLS) Protects(addr string) error {
	host, _, _ := net.SplitHostPort(addr)
	if a, err := netip.ParseAddr(host); host == "localhost" || err == nil && a.IsLoopback() {
		return nil
	}
	switch {
	case t.Verify, t.verifySet, t.onSet && !t.On:
		return nil
	case t.On:
		return errors.New("whoever reaches it is root on this host: add --tlsverify, or say --tlsverify=false if that is meant")
	}
	return errors.New("whoever reaches it is root on this host: add --tlsverify with --tlscacert, --tlscert and --tlskey, " +
		"or --tls=false to accept that.\nClients need no TCP port if they use ssh:\n    minictl -H ssh://USER@HOST ps")
}
