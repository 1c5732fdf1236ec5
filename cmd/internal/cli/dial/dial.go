// Package dial selects the daemon, from flags, environment or a docker context, and connects over a unix socket, TCP,
// TLS or ssh. Through that daemon, it also reaches the other hosts of its cluster.
package dial

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/docker/cli/cli/config/configfile"
	clicontext "github.com/docker/cli/cli/context"
	"github.com/docker/cli/cli/context/docker"
	"github.com/moby/moby/client"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/runtime/textfile"
)

// DefaultHost is the daemon's default address.
const DefaultHost = "unix://" + defaultSocket

const (
	defaultSocket = "/run/minictl/minictl.sock"
	sshBaseURL    = "http://minictl.invalid"
)

// Environment variables. DOCKER_HOST and DOCKER_CONTEXT select docker's engine, and never minictl's daemon; see CheckTarget.
// DOCKER_TLS_VERIFY and DOCKER_CERT_PATH are honoured, because they only configure the connection.
const (
	HostEnv    = "MINICTL_HOST"
	ContextEnv = "MINICTL_CONTEXT"
)

// Options are the flags that select the daemon.
type Options struct {
	Host, Context string
	Node          string // the host that the daemon passes commands on to; only the flag sets it
	Batch         bool   // ssh must ask the user nothing
	AnyManager    bool   // the command is not about one host, so a context may send it to another manager
	// OnlyReads lets a command that runs for long, and changes nothing, go on with another manager.
	OnlyReads     bool
	Warn          func(text string) // tells the user that it does
	tls, verify   bool
	ca, cert, key string
	flags         *pflag.FlagSet
}

func (o *Options) warn(text string) {
	if o.Warn != nil && !o.Batch {
		o.Warn(text)
	}
}

// AddFlags binds the options to flags, named as docker's.
func (o *Options) AddFlags(fs *pflag.FlagSet) {
	o.flags = fs
	certs := cmp.Or(os.Getenv(client.EnvOverrideCertPath), config.Dir())
	fs.StringVarP(&o.Host, "host", "H", o.Host, "Daemon socket to connect to: unix://, tcp:// or ssh:// (env "+HostEnv+")")
	fs.StringVarP(&o.Context, "context", "c", "",
		"Name of the context to use to connect to the daemon (overrides "+HostEnv+` and "minictl context use")`)
	fs.Var((*nodeFlag)(&o.Node), "node", "Run the command on another host of the cluster, given by `name` or ID")
	fs.Var(configFlag{}, "config", "Location of docker's client config files")
	fs.BoolVar(&o.tls, "tls", false, "Use TLS; implied by --tlsverify")
	fs.BoolVar(&o.verify, "tlsverify", os.Getenv(client.EnvTLSVerify) != "", "Use TLS and verify the remote")
	fs.StringVar(&o.ca, "tlscacert", filepath.Join(certs, "ca.pem"), "Trust certs signed only by this CA")
	fs.StringVar(&o.cert, "tlscert", filepath.Join(certs, "cert.pem"), "Path to TLS certificate file")
	fs.StringVar(&o.key, "tlskey", filepath.Join(certs, "key.pem"), "Path to TLS key file")
}

// configFlag is docker's configuration directory. Its libraries keep that in a global, which must be set before any of them is used.
type configFlag struct{}

func (configFlag) String() string { return config.Dir() }
func (configFlag) Type() string   { return "string" }

func (configFlag) Set(dir string) error {
	if dir != "" {
		config.SetDir(dir)
	}
	return nil
}

// Target is a daemon's address and the client options that reach it.
type Target struct {
	Opts []client.Opt

	host     string
	failover *failoverDialer // nil except for an ssh context
}

// Host returns the daemon's address as the user gave it, or that of the manager which a context has gone on to.
func (t Target) Host() string {
	if t.failover != nil {
		return withoutSocket(t.failover.address())
	}
	return t.host
}

// Resolve selects the daemon. In order of precedence it uses --host, --context, MINICTL_HOST, MINICTL_CONTEXT, the
// context from "minictl context use", and the local socket.
func (o *Options) Resolve(cfg *configfile.ConfigFile) (Target, error) {
	if o.Host != "" && o.Context != "" {
		return Target{}, errors.New("conflicting options: cannot specify both --host and --context")
	}
	if name := o.ContextName(cfg); name != DefaultContext {
		return o.fromContext(name)
	}
	return o.direct(o.DefaultHost())
}

// DefaultHost returns the address of the default context.
func (o *Options) DefaultHost() string { return cmp.Or(o.Host, os.Getenv(HostEnv), DefaultHost) }

// direct returns the target for an address given without a context. TLS settings from the environment apply only to
// TCP.
func (o *Options) direct(host string) (Target, error) {
	ep := docker.Endpoint{EndpointMeta: docker.EndpointMeta{Host: host}}
	isTCP := strings.HasPrefix(host, "tcp://")
	if !isTCP && (o.changed("tls") || o.changed("tlsverify")) {
		return Target{}, fmt.Errorf("host %q: TLS is for tcp:// hosts only: leave --tls and --tlsverify out", host)
	}
	if isTCP && o.wantsTLS() {
		data, err := o.tlsData()
		if err != nil {
			return Target{}, err
		}
		ep.TLSData, ep.SkipTLSVerify = data, !o.verify
	}
	return newTarget(ep, o.Batch)
}

// wantsTLS is docker's rule: --tlsverify in any form asks for TLS, --tlsverify=false for TLS without verification.
func (o *Options) wantsTLS() bool { return o.tls || o.verify || o.changed("tlsverify") }

func (o *Options) changed(flag string) bool { return o.flags != nil && o.flags.Changed(flag) }

// tlsData reads the CA, certificate and key. Files at default paths may be missing, except the CA with --tlsverify.
func (o *Options) tlsData() (*clicontext.TLSData, error) {
	given := func(flag, path string) string {
		if _, err := os.Stat(path); errors.Is(err, os.ErrNotExist) && !o.changed(flag) {
			return ""
		}
		return path
	}
	ca := given("tlscacert", o.ca)
	if ca == "" && o.verify {
		return nil, fmt.Errorf("there is no CA to verify the daemon with at %s: name one with --tlscacert", o.ca)
	}
	return TLSFiles(ca, given("tlscert", o.cert), given("tlskey", o.key))
}

// TLSFiles reads a CA, a certificate and a key, skipping empty paths. It returns nil if all are empty.
func TLSFiles(ca, cert, key string) (*clicontext.TLSData, error) {
	var data clicontext.TLSData
	for into, file := range map[*[]byte]string{&data.CA: ca, &data.Cert: cert, &data.Key: key} {
		if file == "" {
			continue
		}
		text, err := textfile.Read(file)
		if err != nil {
			return nil, err
		}
		*into = text
	}

	if data.CA == nil && data.Cert == nil && data.Key == nil {
		return nil, nil
	}
	return &data, nil
}

// newTarget returns the target for an endpoint.
func newTarget(ep docker.Endpoint, batch bool) (Target, error) {
	t := Target{host: ep.Host}
	u, err := url.Parse(ep.Host)
	if err != nil {
		return t, badHost(ep.Host, err)
	}

	if u.Scheme == "ssh" {
		d, err := newSSHDialer(ep.Host, batch)
		if err != nil {
			return t, badHost(ep.Host, err)
		}
		t.Opts = sshOpts(d.dial)
		return t, nil
	}

	if t.Opts, err = ep.ClientOpts(); err != nil {
		return t, badHost(ep.Host, err)
	}
	if _, err := client.New(t.Opts...); err != nil {
		return t, badHost(ep.Host, err)
	}
	return t, nil
}

func sshOpts(dial func(ctx context.Context, network, addr string) (net.Conn, error)) []client.Opt {
	return []client.Opt{
		client.WithHTTPClient(&http.Client{Transport: &http.Transport{DialContext: dial}}),
		client.WithHost(sshBaseURL), client.WithDialContext(dial),
	}
}

func badHost(host string, err error) error {
	return fmt.Errorf("host %q: %w: want unix:///PATH, tcp://HOST:PORT or ssh://USER@HOST", host, err)
}
