package overlay

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/antispoof"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/nl"
)

// optionMTU sets the containers' MTU. It is capped at what the tunnels carry, since larger packets would be lost.
const optionMTU = "com.docker.network.driver.mtu"

// OptionVNI selects the VXLAN identifier. Docker takes one per subnet, but here all subnets of a network share one.
const OptionVNI = "com.docker.network.driver.overlay.vxlanid_list"

// optionEncrypted requires encryption for a network. An encrypted cluster encrypts all networks even without it.
const optionEncrypted = "encrypted"

// Encrypted reports whether a network's packets must never travel in clear. As in docker, the option needs no value.
// Any value that does not parse as false, including the empty one, turns it on.
func Encrypted(options map[string]string) bool {
	text, ok := options[optionEncrypted]
	on, err := strconv.ParseBool(text)

	return ok && (on || err != nil)
}

// The outer headers of RFC 7348: Ethernet 14, IP 20 or 40, UDP 8, VXLAN 8.
const (
	overheadIPv4 = 50 // bytes
	overheadIPv6 = 70
	defaultMTU   = 1500 // assumed until the interface that carries the tunnels is known
	minMTU       = 68   // RFC 791
	maxMTU       = 65535
	maxVNI       = 1<<24 - 1
)

// options is the parsed form of a network's options.
type options struct {
	mtu  int  // 0: not given
	open bool // anti-spoofing is off: containers may use any source address
}

// parse reads the options and checks the rest of the network.
func parse(n netdriver.Network) (o options, err error) {
	if n.VNI == 0 || n.VNI > maxVNI {
		return o, fmt.Errorf("network %s: VNI %d is not in 1 … %d: %w", n.Name, n.VNI, maxVNI, errdefs.ErrInvalidArgument)
	}
	if len(n.Subnets) == 0 {
		return o, fmt.Errorf("network %s: it has no subnet: %w", n.Name, errdefs.ErrInvalidArgument)
	}

	if text, ok := n.Options[optionMTU]; ok && text != "" {
		mtu, err := strconv.Atoi(text)
		if err != nil || mtu < minMTU || mtu > maxMTU {
			return o, fmt.Errorf("option %s: %q is not an MTU in %d … %d: %w", optionMTU, text, minMTU, maxMTU, errdefs.ErrInvalidArgument)
		}
		o.mtu = mtu
	}

	switch asked, err := askedVNI(n); {
	case err != nil:
		return o, err
	case asked != 0 && asked != n.VNI:
		return o, fmt.Errorf("option %s: %d is asked for, VNI %d was given: %w", OptionVNI, asked, n.VNI, errdefs.ErrInvalidArgument)
	}

	o.open, err = antispoof.Off(n.Options)
	return o, err
}

// AskedVNI returns the VXLAN identifier that the user chose for a network, or 0. It returns ErrInvalidArgument for a
// malformed value.
func (d *Driver) AskedVNI(n netdriver.Network) (uint32, error) { return askedVNI(n) }

func askedVNI(n netdriver.Network) (uint32, error) {
	text := n.Options[OptionVNI]
	if text == "" {
		return 0, nil
	}
	if strings.Contains(text, ",") {
		return 0, fmt.Errorf("option %s: %q: all subnets of a network share one VXLAN identifier here, name one only: %w",
			OptionVNI, text, errdefs.ErrNotImplemented)
	}
	vni, err := strconv.ParseUint(text, 10, 32)
	if err != nil || vni == 0 || vni > maxVNI {
		return 0, fmt.Errorf("option %s: %q is not a VXLAN identifier in 1 … %d: %w", OptionVNI, text, maxVNI, errdefs.ErrInvalidArgument)
	}
	return uint32(vni), nil
}

// deviceSpec is the desired state of a network's devices: the bridge br0 and the VXLAN tunnel. The tunnel depends on
// the data path, which is this host's address, port and MTU for traffic to other hosts.
type deviceSpec struct {
	file     string // the path of the network's namespace
	id       netdriver.NetworkID
	gateways []netip.Prefix // br0's addresses
	subnets  []netip.Prefix
	mac      net.HardwareAddr // br0's
	mtu      int              // bytes
	open     bool             // anti-spoofing is off
	tunnel   nl.VXLAN         // its Local is invalid while there is no data path
	home     string           // the namespace of the tunnel's socket; empty: the daemon's
	keep     bool             // the data path is not known yet, so keep an existing tunnel
}

// deviceSpec derives the devices' desired state from the network and the data path.
func (d *Driver) deviceSpec(nw *network) (deviceSpec, error) {
	n := *nw.spec
	path, isSet := d.dataPath()
	o, err := parse(n)
	if err != nil {
		return deviceSpec{}, err
	}

	want := deviceSpec{file: d.file(n.ID), id: n.ID, mtu: networkMTU(n, o.mtu, path), open: o.open, keep: !isSet}
	for _, s := range n.Subnets {
		want.subnets = append(want.subnets, s.Prefix.Masked())
		if s.Gateway.IsValid() {
			want.gateways = append(want.gateways, netip.PrefixFrom(s.Gateway, s.Prefix.Bits()))
		}
	}

	// The bridge has the same MAC on every host, so the gateway looks the same everywhere. The duplicates never meet,
	// because only frames with an FDB entry enter a tunnel.
	first := n.Subnets[0].Gateway
	if !first.IsValid() {
		first = n.Subnets[0].Prefix.Addr()
	}
	want.mac = ipam.MAC(first)

	// A network that requires encryption gets no tunnel on an unencrypted data path.
	pathIsEncrypted := path.Namespace != "" // the namespace is the WireGuard device's
	if path.Addr.IsValid() && (pathIsEncrypted || !Encrypted(n.Options)) {
		want.home = path.Namespace
		want.tunnel = nl.VXLAN{VNI: n.VNI, Port: path.Port, Local: path.Addr.Unmap(), Static: true}
	}
	return want, nil
}

// innerMTU returns the requested MTU, capped at what the tunnels carry. A request of 0 selects that maximum.
func innerMTU(asked int, path netdriver.DataPath) int {
	outer := path.MTU
	if outer == 0 {
		outer = defaultMTU
	}
	room := outer - overheadIPv4
	if path.Addr.Is6() && !path.Addr.Is4In6() {
		room = outer - overheadIPv6
	}
	if asked == 0 || (path.Addr.IsValid() && asked > room) {
		return room
	}
	return asked
}
