package cni

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/utils"
	"github.com/containernetworking/cni/pkg/version"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/textfile"
)

// The options of CNI networks.
const (
	optionConf    = "conf"     // path of a .conflist or .conf, read once at creation
	optionBinPath = "bin-path" // colon-separated plugin directories; see defaultBinPath
	optionConfig  = "config"   // the stored content of that file; not set by users
	// optionClusterNames controls whether container names resolve across hosts, on networks with the same name and
	// configuration. The default depends on the plugins; see spanning.
	optionClusterNames = "cluster-names"
	// optionMultiAttach declares that the plugins support several interfaces per container; see makeRoom.
	optionMultiAttach = "multi-attach"
)

// defaultBinPath lists the conventional plugin directory and Debian's.
const defaultBinPath = "/opt/cni/bin:/usr/lib/cni"

// maxConf bounds a configuration, in bytes.
const maxConf = 1 << 20

// Options returns the names of the supported options.
func (d *Driver) Options() []string {
	return []string{optionConf, optionBinPath, optionConfig, optionClusterNames, optionMultiAttach}
}

// conf is a network's parsed options.
type conf struct {
	list        *libcni.NetworkConfigList
	bin         []string
	spans       bool // networks of this name on all hosts form one network
	multiAttach bool
}

// spanning returns the plugins known to assign unique, mutually reachable addresses across hosts. With other plugins
// two hosts may use the same subnet, and a remote container's name would resolve to an unrelated local one.
func spanning() []string { return []string{"calico", "cilium-cni", "flannel", "weave-net"} }

// parse parses the options returned by Resolve. It returns ErrInvalidArgument naming a bad option.
func parse(options map[string]string) (conf, error) {
	c := conf{bin: filepath.SplitList(options[optionBinPath])}
	if len(c.bin) == 0 {
		c.bin = filepath.SplitList(defaultBinPath)
	}

	for _, dir := range c.bin {
		if !filepath.IsAbs(dir) {
			return c, invalid(optionBinPath, "%q is not an absolute path", dir)
		}
	}

	if options[optionConfig] == "" {
		return c, invalid(optionConf, "a CNI network needs a configuration, give -o %s=/etc/cni/net.d/FILE.conflist", optionConf)
	}

	var err error
	c.list, err = parseList([]byte(options[optionConfig]))
	if err != nil {
		return c, invalid(optionConf, "%v", err)
	}

	c.spans = slices.ContainsFunc(c.list.Plugins, func(p *libcni.PluginConfig) bool { return slices.Contains(spanning(), p.Network.Type) })
	for option, to := range map[string]*bool{optionClusterNames: &c.spans, optionMultiAttach: &c.multiAttach} {
		if asked, ok := options[option]; ok {
			if *to, err = strconv.ParseBool(asked); err != nil {
				return c, invalid(option, "%q is neither true nor false", asked)
			}
		}
	}
	return c, nil
}

// Span returns the CNI configuration's name if the network spans hosts, and "" otherwise.
func (d *Driver) Span(n netdriver.Network) string {
	c, err := parse(n.Options)
	if err != nil || !c.spans {
		return ""
	}
	return c.list.Name
}

// invalid returns the error for a bad option.
func invalid(option, format string, a ...any) error {
	return fmt.Errorf("option %s: %s: %w", option, fmt.Sprintf(format, a...), errdefs.ErrInvalidArgument)
}

// parseList parses a plugin list. It converts a single plugin's configuration to a list of one.
func parseList(text []byte) (*libcni.NetworkConfigList, error) {
	var head struct {
		Type    string          `json:"type"`
		Plugins json.RawMessage `json:"plugins"`
	}

	if err := textfile.JSON(text, &head); err != nil {
		return nil, fmt.Errorf("it is not a CNI configuration: %w", err)
	}

	var list *libcni.NetworkConfigList
	var err error
	if head.Type != "" && head.Plugins == nil {
		var one *libcni.PluginConfig
		if one, err = libcni.NetworkPluginConfFromBytes(text); err == nil {
			list, err = libcni.ConfListFromConf(one) //nolint:staticcheck // .conf files are what many hosts have
		}
		if err == nil {
			list.LoadOnlyInlinedPlugins = true
		}
	} else {
		list, err = libcni.NetworkConfFromBytes(text)
	}
	if err != nil {
		return nil, err
	}

	if err := utils.ValidateNetworkName(list.Name); err != nil {
		return nil, fmt.Errorf("its name %q is not made of letters, digits, dot, dash and underscore", list.Name)
	}
	if v := list.CNIVersion; v != "" && !slices.Contains(version.All.SupportedVersions(), v) {
		return nil, fmt.Errorf("its cniVersion %q is none of %s", v, strings.Join(version.All.SupportedVersions(), ", "))
	}
	return list, nil
}

// Resolve returns options with the configuration file's content embedded, so that later edits do not change the
// network. It returns ErrInvalidArgument if a plugin is missing or does not support the configuration's version, and
// ErrUnavailable if a plugin's STATUS says that it is not ready.
func (d *Driver) Resolve(ctx context.Context, network string, options map[string]string) (map[string]string, error) {
	if options[optionConfig] != "" {
		return nil, invalid(optionConfig, "minictl keeps here what the file of %s says; give -o %s=FILE alone", optionConf, optionConf)
	}

	out := map[string]string{optionMultiAttach: "false"}
	maps.Copy(out, options)

	if path := options[optionConf]; path != "" {
		text, err := readConf(path)
		if err != nil {
			return nil, invalid(optionConf, "%v", err)
		}
		out[optionConfig] = string(text)
	}

	c, err := parse(out)
	if err != nil {
		return nil, err
	}
	if len(c.list.Plugins) == 0 {
		return nil, invalid(optionConf, "%s names no plugins", options[optionConf])
	}

	if err := d.validate(ctx, network, c); err != nil {
		return nil, err
	}
	return out, nil
}

// readConf returns a self-contained configuration. It inlines the plugins from the sibling directory that has the
// network's name (CNI 1.1, "Network configuration format").
func readConf(path string) ([]byte, error) {
	text, err := readBounded(path)
	if err != nil {
		return nil, err
	}

	list, err := parseList(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}

	var more []*libcni.PluginConfig
	if !list.LoadOnlyInlinedPlugins {
		if more, err = libcni.NetworkPluginConfsFromFiles(filepath.Dir(path), list.Name); err != nil {
			return nil, err
		}
	}
	if len(more) > 0 {
		return inline(text, list, more)
	}

	var b bytes.Buffer
	if err := json.Compact(&b, text); err != nil {
		return nil, err
	}
	return b.Bytes(), nil
}

// inline appends plugins to a list.
func inline(text []byte, list *libcni.NetworkConfigList, more []*libcni.PluginConfig) ([]byte, error) {
	whole := map[string]json.RawMessage{}
	if err := json.Unmarshal(text, &whole); err != nil {
		return nil, err
	}

	var plugins []json.RawMessage
	for _, p := range append(slices.Clone(list.Plugins), more...) {
		plugins = append(plugins, p.Bytes)
	}
	b, err := json.Marshal(plugins)
	if err != nil {
		return nil, err
	}

	whole["plugins"], whole["loadOnlyInlinedPlugins"] = b, json.RawMessage("true")
	return json.Marshal(whole)
}

// readBounded reads a regular text file of at most maxConf bytes.
func readBounded(path string) ([]byte, error) {
	if !filepath.IsAbs(path) {
		return nil, fmt.Errorf("%q is not an absolute path of this host", path)
	}

	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("this host has no file %s", path)
	}
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a file", path)
	}

	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	text, err := io.ReadAll(io.LimitReader(f, maxConf+1))
	if err == nil && len(text) > maxConf {
		err = fmt.Errorf("%s has more than %d bytes", path, maxConf)
	}
	if err != nil {
		return nil, err
	}

	if text, err = textfile.Decode(text); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return text, nil
}

// programs returns the executable names of the configuration's plugins, including IPAM plugins.
func (c conf) programs() []string {
	var out []string
	for _, p := range c.list.Plugins {
		out = append(out, p.Network.Type, p.Network.IPAM.Type)
	}
	return slices.DeleteFunc(out, func(name string) bool { return name == "" })
}

// installed checks that this host has all of a configuration's programs.
func (d *Driver) installed(c conf) error {
	for _, name := range c.programs() {
		if _, err := d.exec.FindInPath(name, c.bin); err != nil {
			return fmt.Errorf("CNI plugin %q is in none of %s", name, strings.Join(c.bin, ", "))
		}
	}
	return nil
}

// validate runs VERSION and STATUS for every plugin.
func (d *Driver) validate(ctx context.Context, network string, c conf) error {
	ctx, done := withTimeLimit(ctx, commandTime)
	defer done()

	cniVersion := c.list.CNIVersion
	if cniVersion == "" {
		cniVersion = "0.1.0" // the specification's default
	}

	if err := d.installed(c); err != nil {
		return invalid(optionConf, "network %s: its %v: install it, or give its directory with -o %s=DIR", network, err, optionBinPath)
	}

	client := d.client(c)
	for _, p := range c.list.Plugins {
		info, err := client.GetVersionInfo(ctx, p.Network.Type)
		if err != nil {
			return networkError(network, err)
		}
		if !slices.Contains(info.SupportedVersions(), cniVersion) {
			return invalid(optionConf, "network %s: its cniVersion is %s, and the CNI plugin %q speaks %s",
				network, cniVersion, p.Network.Type, strings.Join(info.SupportedVersions(), ", "))
		}
	}

	if err := client.GetStatusNetworkList(ctx, c.list); err != nil { // a no-op before 1.1.0
		return networkError(network, err)
	}
	return nil
}

// capable reports whether any of the network's plugins declares a capability (CNI, CONVENTIONS.md).
func (c conf) capable(capability string) bool {
	return slices.ContainsFunc(c.list.Plugins, func(p *libcni.PluginConfig) bool { return p.Network.Capabilities[capability] })
}

// capabilityArgs holds an endpoint's requests to the plugins, keyed by capability (CNI, CONVENTIONS.md).
type capabilityArgs struct {
	Ports   []portMapping `json:"portMappings,omitempty"`
	IPs     []string      `json:"ips,omitempty"`
	MAC     string        `json:"mac,omitempty"`
	Aliases []string      `json:"aliases,omitempty"`
	DNS     *dnsArgs      `json:"dns,omitempty"`
}

type portMapping struct {
	HostPort      uint16 `json:"hostPort"`
	ContainerPort uint16 `json:"containerPort"`
	Protocol      string `json:"protocol"`
	HostIP        string `json:"hostIP,omitempty"`
}

type dnsArgs struct {
	Servers  []string `json:"servers,omitempty"`
	Searches []string `json:"searches,omitempty"`
	Options  []string `json:"options,omitempty"`
}

// capabilities converts the arguments for libcni.
func (args capabilityArgs) capabilities() map[string]any {
	b, err := json.Marshal(args)
	out := map[string]any{}
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		panic(err) // cannot happen with only strings and numbers
	}
	return out
}

// environment returns CNI_ARGS, the older way to request an address and the only way that Calico supports. CNI_ARGS can
// hold just one address. Without IgnoreUnknown, plugins that expect other keys fail.
func (args capabilityArgs) environment() [][2]string {
	if len(args.IPs) != 1 {
		return nil
	}
	return [][2]string{{"IgnoreUnknown", "1"}, {"IP", args.IPs[0]}}
}

// capabilityArgs returns the arguments for an endpoint.
func (c conf) capabilityArgs(n netdriver.Network, e netdriver.Endpoint) (capabilityArgs, error) {
	args := capabilityArgs{Ports: portMappings(e.Ports)}
	for _, p := range e.Addresses() {
		ip, err := c.formatIP(n, p.Addr())
		if err != nil {
			return args, err
		}
		args.IPs = append(args.IPs, ip)
	}

	if len(e.MAC) > 0 {
		args.MAC = e.MAC.String()
	}

	if err := c.checkCapable(n, args); err != nil {
		return args, err
	}
	if len(e.LinkLocal) > 0 {
		return args, fmt.Errorf("network %s: minictl does not support --link-local-ip on CNI networks: %w",
			n.Name, errdefs.ErrNotImplemented)
	}
	if c.capable("aliases") {
		args.Aliases = e.Aliases
	}

	if c.capable("dns") && len(e.DNS.Servers)+len(e.DNS.Search)+len(e.DNS.Options) > 0 {
		args.DNS = &dnsArgs{Searches: e.DNS.Search, Options: e.DNS.Options}
		for _, a := range e.DNS.Servers {
			args.DNS.Servers = append(args.DNS.Servers, a.String())
		}
	}
	return args, nil
}

// checkCapable rejects a request that no plugin supports, which would otherwise be silently ignored.
func (c conf) checkCapable(n netdriver.Network, args capabilityArgs) error {
	for _, asked := range []struct {
		asked                          bool
		what, flag, capability, takers string
	}{
		{len(args.Ports) > 0, "publishes no ports", "-p", "portMappings", "portmap"},
		{len(args.IPs) > 1, "takes only one chosen address", "--ip6", "ips", "those whose IPAM is host-local or static"},
		{args.MAC != "", "takes no chosen MAC address", "--mac-address", "mac", "bridge, macvlan or tuning"},
	} {
		if asked.asked && !c.capable(asked.capability) {
			return fmt.Errorf("network %s %s: no plugin of its CNI configuration %s says \"capabilities\": {%q: true}, "+
				"as %s may; recreate the network with one that does, or leave out %s: %w",
				n.Name, asked.what, c.list.Name, asked.capability, asked.takers, asked.flag, errdefs.ErrInvalidArgument)
		}
	}
	return nil
}

// formatIP formats a requested address for the network's plugins. The static IPAM plugin needs a prefix length, which
// is taken from the addresses in its configuration.
func (c conf) formatIP(n netdriver.Network, a netip.Addr) (string, error) {
	for _, p := range c.list.Plugins {
		if p.Network.IPAM.Type != "static" {
			continue
		}

		var text struct {
			IPAM struct{ Addresses []struct{ Address string } }
		}

		if err := json.Unmarshal(p.Bytes, &text); err != nil {
			return "", fmt.Errorf("network %s: read its CNI configuration: %w", n.Name, err)
		}

		for _, has := range text.IPAM.Addresses {
			if subnet, err := netip.ParsePrefix(has.Address); err == nil && subnet.Contains(a) {
				return netip.PrefixFrom(a, subnet.Bits()).String(), nil
			}
		}

		return "", fmt.Errorf("network %s: --ip %s is in no subnet of its CNI configuration %s: "+
			"have \"addresses\" of its ipam static name one there, with the prefix length, and recreate the network: %w",
			n.Name, a, c.list.Name, errdefs.ErrInvalidArgument)
	}
	return a.String(), nil
}

func portMappings(ports []netdriver.PortMapping) []portMapping {
	var out []portMapping
	for _, p := range ports {
		m := portMapping{HostPort: p.HostPort, ContainerPort: p.ContainerPort, Protocol: p.Proto}
		if p.HostIP.IsValid() {
			m.HostIP = p.HostIP.String()
		}
		out = append(out, m)
	}
	return out
}
