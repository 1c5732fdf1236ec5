// Package remote is the client of libnetwork's network and IPAM plugins. It speaks their protocol, JSON over HTTP, and
// discovers them where docker does.
//
// Plugins keep their own state and expect exactly one create and one delete per object, so the driver remembers what it
// has created. A restarted daemon must restore that with Driver.Adopt. Every response is validated before use.
package remote

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-connections/tlsconfig"

	"github.com/minictl/minictl/runtime/textfile"
)

// Where docker looks for plugins.
const (
	SocketDir = "/run/docker/plugins"
	specDir   = "/etc/docker/plugins"
	vendorDir = "/usr/lib/docker/plugins"
)

// SpecDirs returns the directories of plugin spec files, in order of precedence.
func SpecDirs() []string { return []string{specDir, vendorDir} }

// Config configures Plugins.
type Config struct {
	Log       *slog.Logger
	Sockets   string        // the directory of plugin sockets
	Specs     []string      // the directories of spec files
	Sandboxes string        // the directory of the containers' network namespaces, which is searched for endpoints
	Timeout   time.Duration // for one call; 0 means defaultTimeout
	// Barred, if set, is called before each request. An error prevents the request and gives the reason. The daemon
	// uses it to keep a clone of a host from releasing the original's addresses.
	Barred func() error
}

// defaultTimeout is the time limit for one call, including retries. It is the same as in docker's client.
const defaultTimeout = 30 * time.Second

// Plugins is a registry of plugin clients by name.
type Plugins struct {
	cfg Config
	log *slog.Logger

	mu      sync.Mutex
	plugins map[string]*plugin
	drivers map[string]*Driver
}

// New returns an empty registry. Plugins are contacted on first use.
func New(c Config) *Plugins {
	if c.Timeout == 0 {
		c.Timeout = defaultTimeout
	}
	return &Plugins{cfg: c, log: c.Log.With("component", "plugins"), plugins: map[string]*plugin{}, drivers: map[string]*Driver{}}
}

// Driver returns the named network driver, whether or not its plugin is running.
func (p *Plugins) Driver(name string) *Driver {
	pl := p.plugin(name)
	p.mu.Lock()
	defer p.mu.Unlock()
	d, ok := p.drivers[name]
	if !ok {
		d = newDriver(p.cfg, pl)
		p.drivers[name] = d
	}
	return d
}

// Drivers returns the drivers that Driver has returned so far.
func (p *Plugins) Drivers() []*Driver {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []*Driver
	for _, d := range p.drivers {
		out = append(out, d)
	}
	return out
}

// Allocator returns the named IPAM driver, whether or not its plugin is running.
func (p *Plugins) Allocator(name string) *Allocator { return &Allocator{plugin: p.plugin(name)} }

func (p *Plugins) plugin(name string) *plugin {
	p.mu.Lock()
	defer p.mu.Unlock()
	pl, ok := p.plugins[name]
	if !ok {
		pl = &plugin{name: name, cfg: p.cfg, log: p.log.With("plugin", name)}
		p.plugins[name] = pl
	}
	return pl
}

// Present checks that a plugin has a socket or spec file, without contacting it. Otherwise it returns an ErrNotFound
// that lists the places searched.
func (p *Plugins) Present(name string) error {
	_, err := locate(p.cfg, name)
	return err
}

// Answers checks that a plugin is running, since a dead plugin may have left its socket behind. It sends OPTIONS *,
// because plugins log and act on the protocol's own calls. Any response counts as success.
func (p *Plugins) Answers(ctx context.Context, name string) error {
	at, err := locate(p.cfg, name)
	if err != nil {
		return err
	}

	ping := &http.Request{Method: http.MethodOptions, URL: &url.URL{Scheme: "http", Host: "plugin", Path: "*"}, Header: http.Header{}, Close: true}
	if at.tls != nil {
		ping.URL.Scheme, ping.URL.Host = "https", at.addr
	}

	resp, err := at.client().Transport.RoundTrip(ping.WithContext(ctx))
	if err != nil {
		return fmt.Errorf("plugin %s cannot be reached: %w", name, err)
	}
	return resp.Body.Close()
}

// pluginAddr is where a plugin listens.
type pluginAddr struct {
	network, addr string      // for net.Dial
	tls           *tls.Config // nil for plain HTTP
}

// String returns the address in .spec file form.
func (p pluginAddr) String() string { return p.network + "://" + p.addr }

// locate finds a plugin by docker's rules: first NAME.sock, then NAME.spec and NAME.json. Each may also be in a
// subdirectory NAME.
func locate(c Config, name string) (pluginAddr, error) {
	missing := fmt.Errorf("plugin %q not found: there is no socket %s and no %s.spec or %s.json in %s: %w",
		name, filepath.Join(c.Sockets, name+".sock"), name, name, strings.Join(c.Specs, " or "), errdefs.ErrNotFound)
	if !validName(name) {
		return pluginAddr{}, missing
	}

	for _, p := range candidates(c.Sockets, name, ".sock") {
		if fi, err := os.Stat(p); err == nil && fi.Mode()&os.ModeSocket != 0 {
			return pluginAddr{network: "unix", addr: p}, nil
		}
	}

	for _, dir := range c.Specs {
		for _, ext := range []string{".spec", ".json"} {
			for _, p := range candidates(dir, name, ext) {
				text, err := readSmall(p)
				if errors.Is(err, fs.ErrNotExist) {
					continue
				}
				if err != nil {
					return pluginAddr{}, fmt.Errorf("read where plugin %s listens: %w", name, err)
				}
				at, err := parseSpec(text, ext == ".json")
				if err != nil {
					return pluginAddr{}, fmt.Errorf("%s: %w", p, err)
				}
				return at, nil
			}
		}
	}
	return pluginAddr{}, missing
}

// validName rejects names that could escape the plugin directories.
func validName(name string) bool {
	return name != "" && name[0] != '.' && len(name) < 128 && !strings.ContainsAny(name, "/\\\x00")
}

func candidates(dir, name, ext string) []string {
	return []string{filepath.Join(dir, name+ext), filepath.Join(dir, name, name+ext)}
}

// maxSpec limits the size of a spec file, in bytes.
const maxSpec = 64 << 10

// readSmall reads a file of at most maxSpec bytes, and converts it to UTF-8 with LF line ends.
func readSmall(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, maxSpec+1))
	if err == nil && len(text) > maxSpec {
		err = fmt.Errorf("%s has more than %d bytes", path, maxSpec)
	}
	if err != nil {
		return nil, err
	}
	return textfile.Decode(text)
}

// parseSpec parses a .spec file, which holds a URL, or a .json file, which adds TLS settings. As in docker, the
// server's certificate is not verified without a CAFile.
func parseSpec(text []byte, isJSON bool) (pluginAddr, error) {
	spec := struct {
		Addr      string
		TLSConfig struct {
			InsecureSkipVerify        bool
			CAFile, CertFile, KeyFile string
		}
	}{Addr: strings.TrimSpace(string(text))}

	if isJSON {
		spec.Addr = ""
		if err := textfile.JSON(text, &spec); err != nil {
			return pluginAddr{}, fmt.Errorf("no JSON that names an Addr: %w", err)
		}
	}

	u, err := url.Parse(spec.Addr)
	if err != nil {
		return pluginAddr{}, fmt.Errorf("address %q: %w", spec.Addr, err)
	}

	switch {
	case u.Scheme == "unix" && u.Host == "" && filepath.IsAbs(u.Path):
		return pluginAddr{network: "unix", addr: u.Path}, nil
	case (u.Scheme == "tcp" || u.Scheme == "http") && u.Host != "":
		return pluginAddr{network: "tcp", addr: u.Host}, nil
	case u.Scheme == "https" && u.Host != "":
		c, err := tlsconfig.Client(tlsconfig.Options{
			CAFile: spec.TLSConfig.CAFile, CertFile: spec.TLSConfig.CertFile, KeyFile: spec.TLSConfig.KeyFile,
			InsecureSkipVerify: spec.TLSConfig.InsecureSkipVerify || spec.TLSConfig.CAFile == "",
		})
		return pluginAddr{network: "tcp", addr: u.Host, tls: c}, err
	}
	return pluginAddr{}, fmt.Errorf("address %q: it must be unix:///PATH, tcp://HOST:PORT or https://HOST:PORT: %w",
		spec.Addr, errdefs.ErrInvalidArgument)
}
