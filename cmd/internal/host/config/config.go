// Package config parses and validates the daemon's flags and configuration file.
package config

import (
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/cli/opts"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cluster/store/external"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/image"
)

// maxLinkName is the longest name of a network interface: IFNAMSIZ without the trailing NUL.
const maxLinkName = 15

// configDir is the default directory of the daemon's configuration and certificates.
const configDir = "/etc/minictl"

// Config holds the daemon's settings. Flags have dockerd's names where dockerd has an equivalent.
type Config struct {
	File          string   // the configuration file
	Hosts         []string // where the API is served
	Group         string   // who may use the unix sockets besides root
	TLS           TLS      // for tcp:// hosts
	DataRoot      string   // persistent data
	ExecRoot      string   // runtime state, lost on reboot
	Pidfile       string
	Debug         bool
	LogLevel      string   // debug, info, warn, error or fatal
	LogFormat     string   // text or json
	Labels        []string // key=value, about this host
	NodeName      string
	GatewayBridge string
	AddressPools  []ipam.Block // subnets for local networks; docker's default for a family without any
	Networks      Networks
	Containerd    string // address of an existing containerd; empty: the embedded one
	DiskThreshold int    // percentage of use from which the disk of DataRoot is short of space
	Metrics       string // address of /metrics; empty: none
	Web           string // address of the read-only web page; off: none
	Registries    image.Registries
	Proxies       Proxies
	Containers    Containers
	Log           mobycontainer.LogConfig // default log driver and options of containers
	BuildKit      image.BuildKit

	HostDNS string // address and port of the resolver for the host itself; empty: none

	ClusterStore     string // address of the external store; empty: the built-in raft
	ClusterStoreOpts map[string]string
	ClusterAdvertise string        // this host's address or interface for a cluster with an external store
	ClusterPlainText bool          // creates such a cluster as `cluster init --encrypt=false` would
	Store            external.Spec // parsed from ClusterStore and its options by complete

	Version string
	Notes   []string // warnings about the file, such as keys without effect
}

// Flags binds the settings to flags.
func (c *Config) Flags(f *pflag.FlagSet) {
	f.StringVar(&c.File, "config-file", filepath.Join(configDir, "daemon.json"),
		"configuration file: JSON, its keys are these flags' names (lists in the plural: hosts, labels, log-opts)")
	f.StringArrayVarP(&c.Hosts, "host", "H", nil,
		"where to serve the API: unix://, tcp:// or fd:// (default unix:///run/minictl/minictl.sock)")
	f.StringVarP(&c.Group, "group", "G", "minictl", "group that may use the unix sockets")
	c.TLS.flags(f)

	f.StringVar(&c.DataRoot, "data-root", "/var/lib/minictl", "directory for images, containers and state")
	f.StringVar(&c.ExecRoot, "exec-root", "/run/minictl", "directory for runtime state, which a reboot clears")
	f.StringVarP(&c.Pidfile, "pidfile", "p", "", "file for the daemon's process ID")

	f.BoolVarP(&c.Debug, "debug", "D", false, "enable debug logging")
	f.StringVarP(&c.LogLevel, "log-level", "l", "info", "minimum log level: debug, info, warn, error or fatal")
	f.StringVar(&c.LogFormat, "log-format", "text", "format of the daemon's log: text or json")
	f.StringVar(&c.Log.Type, "log-driver", container.LogJSON,
		"default log driver of containers: json-file, local, journald, syslog or none")
	c.Log.Config = map[string]string{}
	f.Var(opts.NewMapOpts(c.Log.Config, nil), "log-opt", "KEY=VALUE, default options of --log-driver, such as max-size=10m")

	f.StringArrayVar(&c.Labels, "label", nil, "KEY=VALUE label of this host, for info and engine.labels constraints")
	f.StringVar(&c.NodeName, "node-name", "", "this host's name in its cluster (default: the host name)")
	f.StringVar(&c.GatewayBridge, "gateway-bridge", api.GatewayLink, "name of the bridge for overlay containers' external traffic")
	f.Var(pools{&c.AddressPools}, "default-address-pool",
		"base=PREFIX,size=BITS, IPv4 or IPv6 pool for the subnets of this host's own networks")
	c.Networks.flags(f)
	c.Containers.flags(f)
	f.StringVar(&c.Containerd, "containerd", "", "address of an existing containerd (default: one runs inside the daemon)")

	f.StringVar(&c.ClusterStore, "cluster-store", "",
		"external store for the cluster's state: etcd://, consul:// or zk://HOST[:PORT][,...][/PATH]")
	c.ClusterStoreOpts = map[string]string{}
	f.Var(opts.NewMapOpts(c.ClusterStoreOpts, nil), "cluster-store-opt",
		"kv.cacertfile, kv.certfile, kv.keyfile=FILE (TLS), kv.path=PATH or kv.token=TOKEN (Consul)")
	f.StringVar(&c.ClusterAdvertise, "cluster-advertise", "",
		"with --cluster-store: address or interface that other hosts reach this one by, [:PORT] if not 7946")
	f.BoolVar(&c.ClusterPlainText, "cluster-plain-text", false,
		"with --cluster-store: if this host creates the cluster, allow unencrypted traffic between public addresses")

	f.StringVar(&c.HostDNS, "host-dns", "",
		"address, such as 127.0.0.153, of a DNS server that resolves container names for this host's programs; see "+
			"minictl dns (default: none)")
	f.IntVar(&c.DiskThreshold, "disk-threshold", diskspace.DefaultThreshold,
		"disk usage in percent (10 to 99) above which the build cache and old images are deleted, and the status warns")
	f.StringVar(&c.Metrics, "metrics-addr", "", "HOST:PORT to serve Prometheus metrics on, at /metrics (default: none)")
	f.StringVar(&c.Web, "web", "127.0.0.1:7947", "address of the read-only web page, off for none")

	f.StringVar(&c.BuildKit.Addr, "buildkit", "",
		"address of a BuildKit to build images on instead of the built-in one, unix:// or tcp://")
	f.StringVar(&c.BuildKit.CA, "buildkit-tlscacert", "", "CA certificate to verify BuildKit with; enables TLS")
	f.StringVar(&c.BuildKit.Cert, "buildkit-tlscert", "", "client certificate for BuildKit")
	f.StringVar(&c.BuildKit.Key, "buildkit-tlskey", "", "client key for BuildKit")
	f.StringVar(&c.BuildKit.ServerName, "buildkit-tlsservername", "", "name in BuildKit's certificate (default: its address)")

	f.StringArrayVar(&c.Registries.Insecure, "insecure-registry", nil,
		"registry (host[:port] or CIDR) to reach without checking its certificate, or by plain HTTP")
	f.StringArrayVar(&c.Registries.Mirrors, "registry-mirror", nil, "URL of a mirror to try first for docker.io images")
	f.IntVar(&c.Registries.Downloads, "max-concurrent-downloads", image.Downloads, "layers of an image that are pulled at the same time")
	f.IntVar(&c.Registries.Uploads, "max-concurrent-uploads", image.Uploads, "layers of an image that are pushed at the same time")
	c.Proxies.flags(f)
	dockerdFlags(f)
}

// Load merges the configuration file into the parsed flags and validates the result.
func (c *Config) Load(f *pflag.FlagSet) error {
	if err := c.readFile(f); err != nil {
		return err
	}
	if err := c.checkDockerdFlags(f); err != nil {
		return err
	}
	c.TLS.recordSet(f)
	return c.complete()
}

// complete applies defaults and validates the settings.
func (c *Config) complete() error {
	if c.HostDNS != "" {
		at, err := hostDNS(c.HostDNS)
		if err != nil {
			return err
		}
		c.HostDNS = at
	}

	if c.NodeName == "" {
		name, err := os.Hostname()
		if err != nil {
			return fmt.Errorf("find this host's name: %w: give it with --node-name", err)
		}
		c.NodeName, _, _ = strings.Cut(name, ".")
	}

	switch {
	case len(c.Hosts) > 0:
	case os.Getenv("LISTEN_PID") == strconv.Itoa(os.Getpid()): // a socket unit started us
		c.Hosts = []string{"fd://"}
	default:
		c.Hosts = []string{"unix://" + filepath.Join(c.ExecRoot, "minictl.sock")}
	}

	for _, dir := range []struct{ flag, path string }{{"--data-root", c.DataRoot}, {"--exec-root", c.ExecRoot}} {
		if !filepath.IsAbs(dir.path) {
			return fmt.Errorf("%s %q is not an absolute path", dir.flag, dir.path)
		}
	}

	if err := c.BuildKit.Check(); err != nil {
		return err
	}
	if c.DiskThreshold < 10 || c.DiskThreshold > 99 {
		return fmt.Errorf("--disk-threshold %d: want a percentage from 10 to 99", c.DiskThreshold)
	}
	if c.Metrics != "" && !listenable(c.Metrics) {
		return fmt.Errorf("--metrics-addr %q: want HOST:PORT, such as 127.0.0.1:9323", c.Metrics)
	}
	if c.Web != "" && c.Web != "off" && !listenable(c.Web) {
		return fmt.Errorf("--web %q: want HOST:PORT, such as 127.0.0.1:7947, or off", c.Web)
	}

	if _, err := c.Level(); err != nil {
		return err
	}
	if c.LogFormat != "text" && c.LogFormat != "json" {
		return fmt.Errorf("--log-format %q: want text or json", c.LogFormat)
	}
	if err := container.CheckLog(c.Log); err != nil {
		return fmt.Errorf("--log-driver and --log-opt: %w", err)
	}

	if err := c.Networks.complete(); err != nil {
		return err
	}
	if err := c.Containers.complete(); err != nil {
		return err
	}
	if err := c.completeStore(); err != nil {
		return err
	}

	c.Notes = append(c.Notes, c.Registries.DropSchemes()...)
	if err := c.Registries.Check(); err != nil {
		return err
	}
	if n := len(c.GatewayBridge); n == 0 || n > maxLinkName || strings.ContainsAny(c.GatewayBridge, "/ \t\n") {
		return fmt.Errorf("--gateway-bridge %q: a network interface's name has 1 to %d characters, no slash, no space",
			c.GatewayBridge, maxLinkName)
	}

	values := map[string]string{}
	for _, l := range c.Labels {
		key, value, ok := strings.Cut(l, "=")
		if !ok || key == "" {
			return fmt.Errorf("--label %q: want KEY=VALUE", l)
		}
		if old, ok := values[key]; ok && old != value {
			return fmt.Errorf("--label: %s is both %q and %q", key, old, value)
		}
		values[key] = value
	}
	return c.checkHosts()
}

// listenable reports whether addr is HOST:PORT with a valid port.
func listenable(addr string) bool {
	_, port, err := net.SplitHostPort(addr)
	_, wrong := strconv.ParseUint(port, 10, 16)
	return err == nil && wrong == nil
}

// Level returns the minimum log level.
func (c Config) Level() (slog.Level, error) {
	if c.Debug {
		return slog.LevelDebug, nil
	}
	switch strings.ToLower(c.LogLevel) {
	case "debug", "trace":
		return slog.LevelDebug, nil
	case "info", "":
		return slog.LevelInfo, nil
	case "warn", "warning":
		return slog.LevelWarn, nil
	case "error", "fatal", "panic": // slog has no level above error
		return slog.LevelError, nil
	}
	return 0, fmt.Errorf("--log-level %q: want debug, info, warn, error or fatal", c.LogLevel)
}

// Fixed lists the settings that differ in next but cannot be reloaded without a restart.
func (c Config) Fixed(next Config) []string {
	next.Networks.OpenFirewall, next.Networks.OpenPorts = c.Networks.OpenFirewall, c.Networks.OpenPorts // see Live

	var out []string
	for name, same := range map[string]bool{
		"hosts":                 slices.Equal(c.Hosts, next.Hosts),
		"group":                 c.Group == next.Group,
		"tls settings":          c.TLS == next.TLS,
		"data-root":             c.DataRoot == next.DataRoot,
		"exec-root":             c.ExecRoot == next.ExecRoot,
		"pidfile":               c.Pidfile == next.Pidfile,
		"log-format":            c.LogFormat == next.LogFormat,
		"node-name":             c.NodeName == next.NodeName,
		"gateway-bridge":        c.GatewayBridge == next.GatewayBridge,
		"default-address-pools": slices.Equal(c.AddressPools, next.AddressPools),
		"network settings":      reflect.DeepEqual(c.Networks, next.Networks),
		"containerd":            c.Containerd == next.Containerd,
		"web":                   c.Web == next.Web,
		"disk-threshold":        c.DiskThreshold == next.DiskThreshold,
		"metrics-addr":          c.Metrics == next.Metrics,
		"buildkit":              c.BuildKit == next.BuildKit,
		"log-driver":            c.Log.Type == next.Log.Type,
		"log-opts":              maps.Equal(c.Log.Config, next.Log.Config),
		"cluster-store":         c.ClusterStore == next.ClusterStore,
		"cluster-store-opts":    maps.Equal(c.ClusterStoreOpts, next.ClusterStoreOpts),
		"proxies":               c.Proxies == next.Proxies,
		"cluster-advertise":     c.ClusterAdvertise == next.ClusterAdvertise,
		"cluster-plain-text":    c.ClusterPlainText == next.ClusterPlainText,
		"host-dns":              c.HostDNS == next.HostDNS,
		"cdi-spec-dirs":         slices.Equal(c.Containers.CDISpecDirs, next.Containers.CDISpecDirs),
	} {
		if !same {
			out = append(out, name)
		}
	}

	slices.Sort(out)
	return out
}

// completeStore parses --cluster-store, and rejects the flags that depend on it if it is unset.
func (c *Config) completeStore() (err error) {
	if c.ClusterStore == "" {
		if c.ClusterPlainText {
			return fmt.Errorf("--cluster-plain-text goes with --cluster-store; without it there is `minictl cluster init --encrypt=false`")
		}
		if c.ClusterAdvertise != "" || len(c.ClusterStoreOpts) > 0 {
			return fmt.Errorf("--cluster-advertise and --cluster-store-opt go with --cluster-store; " +
				"without it there is `minictl cluster init --advertise-addr`")
		}
		return nil
	}
	c.Store, err = external.Parse(c.ClusterStore, c.ClusterStoreOpts)
	return err
}
