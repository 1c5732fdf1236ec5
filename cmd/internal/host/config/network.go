package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/firewall"
)

// Networks are the settings of networks and resolvers that dockerd has flags for.
type Networks struct {
	IPv6                         bool
	BIP, BIP6                    string // of the default bridge: its own address and prefix length
	FixedCIDR, FixedCIDR6        string // where its containers' addresses come from
	MTU                          int    // bytes; 0: the driver's
	ICC, Masquerade              bool
	HostIP                       string // default host address of its published ports
	Proxy                        bool   // proxy the ports that NAT cannot forward
	IPTables, IP6Tables, Forward bool
	ForwardNoDrop                bool
	OpenFirewall                 []string // PORT/PROTOCOL
	MetadataAddresses            []string
	DockerUserRules              bool
	PortsObeyFirewall            bool

	Options    networkOptions // defaults of user-defined networks, by driver
	DNS        []string
	DNSSearch  []string
	DNSOptions []string

	Bridge    network.CreateRequest // the default bridge; set by complete
	Servers   []netip.Addr          // DNS, parsed
	OpenPorts []firewall.HostPort   // OpenFirewall, parsed
	Metadata  []netip.Addr          // MetadataAddresses, parsed, or the known clouds'
}

func (n *Networks) flags(f *pflag.FlagSet) {
	f.BoolVar(&n.IPv6, "ipv6", false, "IPv6 on the default bridge, with a unique local subnet unless --bip6 or --fixed-cidr-v6 gives one")
	f.StringVar(&n.BIP, "bip", "", "address and prefix length of the default bridge, such as 192.168.5.1/24")
	f.StringVar(&n.BIP6, "bip6", "", "IPv6 address and prefix length of the default bridge")
	f.StringVar(&n.FixedCIDR, "fixed-cidr", "", "IPv4 range for containers on the default bridge")
	f.StringVar(&n.FixedCIDR6, "fixed-cidr-v6", "", "IPv6 range for containers on the default bridge")
	f.IntVar(&n.MTU, "mtu", 0, "MTU of the default bridge in bytes (default 1500)")
	f.BoolVar(&n.ICC, "icc", true, "allow containers on the default bridge to reach each other")
	f.BoolVar(&n.Masquerade, "ip-masq", true, "masquerade traffic that leaves the default bridge")
	f.StringVar(&n.HostIP, "ip", "", "host address for published ports on the default bridge (default: every address)")

	f.BoolVar(&n.Proxy, "userland-proxy", true,
		"proxy published ports that NAT cannot forward: on ::1, and from IPv6 to IPv4-only containers")
	f.BoolVar(&n.IPTables, "iptables", true, "add firewall rules; cannot be switched off")
	f.BoolVar(&n.IP6Tables, "ip6tables", true, "add IPv6 firewall rules; cannot be switched off")
	f.BoolVar(&n.Forward, "ip-forward", true, "enable IP forwarding on the host; cannot be switched off")
	f.BoolVar(&n.ForwardNoDrop, "ip-forward-no-drop", false,
		"forward packets between other machines, as a router or VPN gateway does, even if only minictl has enabled IP forwarding")
	f.StringArrayVar(&n.MetadataAddresses, "metadata-address", nil,
		"address of a cloud's metadata service, which containers need a label to reach (default: those of the known clouds)")
	f.StringArrayVar(&n.OpenFirewall, "open-firewall", nil,
		"PORT/tcp or PORT/udp to keep open in the host's plain nftables or iptables rules, along with containers' traffic")
	f.BoolVar(&n.DockerUserRules, "docker-user-rules", true, "apply the rules in Docker's chain DOCKER-USER to minictl's containers too")
	f.BoolVar(&n.PortsObeyFirewall, "ports-obey-firewall", true,
		"let other machines reach a published port only if the host's firewall allows it; false bypasses the firewall, as Docker does")

	f.Bool("fast-path", false, "no effect: use minictl cluster update --fast-path")

	n.Options = networkOptions{}
	f.Var(n.Options, "default-network-opt",
		"DRIVER=KEY=VALUE, default options of user-defined networks, such as bridge=com.docker.network.driver.mtu=1400")
	f.StringArrayVar(&n.DNS, "dns", nil, "DNS server of containers (default: the host's)")
	f.StringArrayVar(&n.DNSSearch, "dns-search", nil, "DNS search domain of containers (default: the host's)")
	f.StringArrayVar(&n.DNSOptions, "dns-opt", nil, "resolver option of containers (default: the host's)")
}

// complete parses and validates the flags.
func (n *Networks) complete() error {
	for flag, on := range map[string]bool{"--iptables": n.IPTables, "--ip6tables": n.IP6Tables, "--ip-forward": n.Forward} {
		if !on {
			return fmt.Errorf("%s=false: minictl's networks require it; minictl changes only its own table and bridges", flag)
		}
	}

	for _, s := range n.DNS {
		a, err := netip.ParseAddr(s)
		if err != nil {
			return fmt.Errorf("--dns %q: want an IP address", s)
		}
		n.Servers = append(n.Servers, a)
	}

	for _, text := range n.MetadataAddresses {
		a, err := netip.ParseAddr(text)
		if err != nil {
			return fmt.Errorf("--metadata-address %q: want an IP address", text)
		}
		n.Metadata = append(n.Metadata, a)
	}
	if len(n.Metadata) == 0 {
		n.Metadata = firewall.CloudMetadataAddresses()
	}

	for _, text := range n.OpenFirewall {
		digits, proto, _ := strings.Cut(text, "/")
		number, err := strconv.ParseUint(digits, 10, 16)
		if err != nil || number == 0 || proto != "tcp" && proto != "udp" {
			return fmt.Errorf("--open-firewall %q: want a port and its protocol, such as 443/tcp or 7946/udp", text)
		}
		n.OpenPorts = append(n.OpenPorts, firewall.HostPort{Proto: proto, Number: uint16(number)})
	}

	four, err := subnet("bip", n.BIP, "fixed-cidr", n.FixedCIDR, false)
	if err != nil {
		return err
	}

	six, err := subnet("bip6", n.BIP6, "fixed-cidr-v6", n.FixedCIDR6, true)
	if err != nil {
		return err
	}
	if six.Subnet.IsValid() && !n.IPv6 {
		return errors.New("--bip6 and --fixed-cidr-v6 go with --ipv6")
	}

	n.Bridge = network.CreateRequest{}
	for _, c := range []network.IPAMConfig{four, six} {
		if c.Subnet.IsValid() && n.Bridge.IPAM == nil {
			n.Bridge.IPAM = &network.IPAM{}
		}
		if c.Subnet.IsValid() {
			n.Bridge.IPAM.Config = append(n.Bridge.IPAM.Config, c)
		}
	}

	if n.IPv6 {
		n.Bridge.EnableIPv6 = &n.IPv6
	}
	return n.bridgeOptions()
}

// bridgeOptions turns the non-default settings into options of the bridge driver.
func (n *Networks) bridgeOptions() error {
	set := map[string]string{}
	if n.MTU != 0 {
		set[bridge.OptionMTU] = strconv.Itoa(n.MTU)
	}
	if !n.ICC {
		set[bridge.OptionICC] = "false"
	}
	if !n.Masquerade {
		set[bridge.OptionMasquerade] = "false"
	}

	if n.HostIP != "" {
		if _, err := netip.ParseAddr(n.HostIP); err != nil {
			return fmt.Errorf("--ip %q: want an IP address", n.HostIP)
		}
		set[bridge.OptionHostBinding] = n.HostIP
	}
	if len(set) > 0 {
		n.Bridge.Options = set
	}
	return nil
}

// subnet reads the default bridge's address and range of one family. A range alone is the whole subnet.
func subnet(bip, address, cidr, fixed string, v6 bool) (c network.IPAMConfig, err error) {
	read := func(flag, text string) (netip.Prefix, error) {
		p, err := netip.ParsePrefix(text)
		if err != nil || p.Addr().Is6() != v6 {
			return p, fmt.Errorf("--%s %q: want an %s address and a prefix length",
				flag, text, map[bool]string{true: "IPv6", false: "IPv4"}[v6])
		}
		return p, nil
	}

	if address != "" {
		p, err := read(bip, address)
		if err != nil {
			return c, err
		}
		if p == p.Masked() {
			return c, fmt.Errorf("--%s %q: want the bridge's own address, such as %s, not a network's",
				bip, address, netip.PrefixFrom(p.Addr().Next(), p.Bits()))
		}
		c.Subnet, c.Gateway = p.Masked(), p.Addr()
	}

	if fixed == "" {
		return c, nil
	}

	p, err := read(cidr, fixed)
	switch {
	case err != nil:
		return c, err
	case !c.Subnet.IsValid():
		c.Subnet = p.Masked()
	case !c.Subnet.Contains(p.Addr()) || p.Bits() < c.Subnet.Bits():
		return c, fmt.Errorf("--%s %s is not within --%s %s", cidr, fixed, bip, address)
	default:
		c.IPRange = p.Masked()
	}
	return c, nil
}

// networkOptions is the value of --default-network-opt: options by driver.
type networkOptions map[string]map[string]string

// Type implements pflag.Value.
func (networkOptions) Type() string { return "networkOptions" }

// String implements pflag.Value.
func (o networkOptions) String() string { return strings.Join(o.GetSlice(), " ") }

// GetSlice returns the options in the syntax of Set.
func (o networkOptions) GetSlice() (out []string) {
	for _, driver := range slices.Sorted(maps.Keys(o)) {
		for _, key := range slices.Sorted(maps.Keys(o[driver])) {
			out = append(out, driver+"="+key+"="+o[driver][key])
		}
	}
	return out
}

// Set adds an option.
func (o networkOptions) Set(text string) error {
	driver, option, _ := strings.Cut(text, "=")
	key, value, ok := strings.Cut(option, "=")
	if !ok || driver == "" || key == "" {
		return fmt.Errorf("invalid option %q: want DRIVER=KEY=VALUE", text)
	}
	if o[driver] == nil {
		o[driver] = map[string]string{}
	}
	o[driver][key] = value
	return nil
}

// setJSON parses dockerd's object of options by driver.
func (o networkOptions) setJSON(value json.RawMessage) error {
	var all map[string]map[string]string
	if err := decodeStrict(value, &all, `an object such as {"bridge": {"com.docker.network.driver.mtu": "1400"}}`); err != nil {
		return err
	}
	for driver, options := range all {
		for key, v := range options {
			if err := o.Set(driver + "=" + key + "=" + v); err != nil {
				return err
			}
		}
	}
	return nil
}
