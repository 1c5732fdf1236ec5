package bridge

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/antispoof"
	"github.com/minictl/minictl/netdriver/firewall"
)

// The supported options of docker's bridge driver.
const (
	OptionName        = "com.docker.network.bridge.name"                    // the interface's name
	OptionICC         = "com.docker.network.bridge.enable_icc"              // containers reach each other; default true
	OptionMasquerade  = "com.docker.network.bridge.enable_ip_masquerade"    // masquerade outbound packets; default true
	OptionHostBinding = "com.docker.network.bridge.host_binding_ipv4"       // default host address of ports; applied by the caller
	OptionNoAddress   = "com.docker.network.bridge.inhibit_ipv4"            // give the bridge no IPv4 address; default false
	OptionDefault     = "com.docker.network.bridge.default_bridge"          // all networks may reach the host at this gateway
	OptionMode4       = "com.docker.network.bridge.gateway_mode_ipv4"       // a firewall.Mode; default nat
	OptionMode6       = "com.docker.network.bridge.gateway_mode_ipv6"       // likewise
	optionTrusted     = "com.docker.network.bridge.trusted_host_interfaces" // colon-separated; see firewall.Bridge.Trusted
	optionHost4       = "com.docker.network.host_ipv4"                      // source address of outbound packets
	optionHost6       = "com.docker.network.host_ipv6"
	OptionPrefix      = "com.docker.network.container_iface_prefix" // default eth; applied by the caller
	OptionMTU         = "com.docker.network.driver.mtu"             // default 1500
)

const (
	defaultMTU = 1500  // docker's
	minMTU     = 68    // RFC 791
	maxMTU     = 65535 // the bridge device's limit
	maxName    = 15    // IFNAMSIZ without the terminating zero
	idDigits   = 12    // of a network's ID in br-…
)

// options is the parsed form of a network's options.
type options struct {
	name       string
	icc        bool
	masquerade bool
	noAddress  bool
	isDefault  bool
	mtu        int
	open       bool // anti-spoofing is off: containers may use any source address
	mode4      firewall.Mode
	mode6      firewall.Mode
	trusted    []string
	sources    []netip.Addr
}

// parse parses a network's options. It returns ErrInvalidArgument naming a bad option and its value.
func parse(n netdriver.Network) (options, error) {
	o := options{name: LinkName(n), icc: true, masquerade: true, mtu: defaultMTU}
	for _, b := range []struct {
		key string
		to  *bool
	}{{OptionICC, &o.icc}, {OptionMasquerade, &o.masquerade}, {OptionNoAddress, &o.noAddress}, {OptionDefault, &o.isDefault}} {
		text, ok := n.Options[b.key]
		if !ok {
			continue
		}
		v, err := strconv.ParseBool(text)
		if err != nil {
			return o, invalidOption(b.key, text, "true or false")
		}
		*b.to = v
	}

	if text := n.Options[OptionName]; text != "" {
		if !validName(text) {
			return o, invalidOption(OptionName, text, "an interface name: at most 15 characters, no slash, colon or space")
		}
	}

	if text := n.Options[OptionMTU]; text != "" {
		v, err := strconv.Atoi(text)
		if err != nil || (v != 0 && (v < minMTU || v > maxMTU)) {
			return o, invalidOption(OptionMTU, text, fmt.Sprintf("an MTU in %d … %d", minMTU, maxMTU))
		}
		if v != 0 { // in docker, 0 selects the default
			o.mtu = v
		}
	}

	if text := n.Options[OptionHostBinding]; text != "" {
		if _, err := netip.ParseAddr(text); err != nil {
			return o, invalidOption(OptionHostBinding, text, "an IP address")
		}
	}
	// The prefix must leave room for a two-digit interface number.
	if text := n.Options[OptionPrefix]; text != "" && (!validName(text) || len(text) > maxName-2) {
		return o, invalidOption(OptionPrefix, text, "the beginning of an interface name: at most 13 characters, no slash, colon or space")
	}

	if err := o.parseRouting(n); err != nil {
		return o, err
	}

	var err error
	o.open, err = antispoof.Off(n.Options)
	return o, err
}

// parseRouting parses the gateway modes, trusted interfaces and SNAT addresses.
func (o *options) parseRouting(n netdriver.Network) error {
	for _, m := range []struct {
		key string
		to  *firewall.Mode
	}{{OptionMode4, &o.mode4}, {OptionMode6, &o.mode6}} {
		switch mode := firewall.Mode(n.Options[m.key]); mode {
		case "", firewall.NAT, firewall.Unprotected, firewall.Routed:
			*m.to = mode
		case firewall.Isolated:
			if !n.Internal {
				return fmt.Errorf("option %s: gateway mode 'isolated' can only be used for an internal network, give --internal: %w",
					m.key, errdefs.ErrInvalidArgument)
			}
			*m.to = mode
		default:
			return invalidOption(m.key, string(mode), "nat, nat-unprotected, routed or isolated")
		}
	}

	if text := n.Options[optionTrusted]; text != "" {
		for name := range strings.SplitSeq(text, ":") {
			if name == "" || !validName(name) {
				return invalidOption(optionTrusted, text, "a list of interface names with colons between")
			}
			o.trusted = append(o.trusted, name)
		}
	}

	for _, h := range []struct {
		key string
		is4 bool
	}{{optionHost4, true}, {optionHost6, false}} {
		text := n.Options[h.key]
		if text == "" {
			continue
		}
		a, err := netip.ParseAddr(text)
		if err != nil || a.Is4() != h.is4 || a.IsUnspecified() || a.Zone() != "" {
			return invalidOption(h.key, text, map[bool]string{true: "an IPv4 address", false: "an IPv6 address"}[h.is4])
		}
		o.sources = append(o.sources, a)
	}
	return nil
}

// mode returns the gateway mode for a's family.
func (o options) mode(a netip.Addr) firewall.Mode {
	if a.Is4() {
		return o.mode4
	}
	return o.mode6
}

// Options returns the names of the supported options.
func (d *Driver) Options() []string {
	return []string{
		OptionName, OptionICC, OptionMasquerade, OptionHostBinding, OptionNoAddress, OptionDefault, OptionMode4, OptionMode6, optionTrusted,
		optionHost4, optionHost6, OptionPrefix, OptionMTU, antispoof.Option,
	}
}

// invalidOption returns the error for a bad option value.
func invalidOption(key, value, want string) error {
	return fmt.Errorf("option %s: %q is not %s: %w", key, value, want, errdefs.ErrInvalidArgument)
}

// validName follows the kernel's dev_valid_name. It also rejects a leading dash, which tools would take for a flag.
func validName(s string) bool {
	return len(s) <= maxName && s != "." && s != ".." && s[0] != '-' && !strings.ContainsAny(s, "/:% \t\n\v\f\r")
}

// aliasPrefix starts the alias of every bridge we made; the network's ID follows.
const aliasPrefix = "minictl network "

// alias returns the link alias of a network's bridge.
func alias(id netdriver.NetworkID) string { return aliasPrefix + string(id) }

// owner is the inverse of alias. ok is false for a bridge that we did not create.
func owner(text string) (id netdriver.NetworkID, ok bool) {
	rest, ok := strings.CutPrefix(text, aliasPrefix)
	return netdriver.NetworkID(rest), ok
}

// LinkName returns the name of a network's bridge.
func LinkName(n netdriver.Network) string {
	return cmp.Or(n.Options[OptionName], "br-"+string(n.ID[:min(idDigits, len(n.ID))]))
}
