package parentlink

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
)

// Docker's options for both macvlan and ipvlan.
const (
	OptionParent = "parent"                        // a host interface, or IFACE.ID for a VLAN; default a dummy
	OptionMTU    = "com.docker.network.driver.mtu" // default the parent's MTU
)

const (
	maxNameLen = 15   // IFNAMSIZ without the terminating zero
	maxVLANID  = 4094 // IEEE 802.1Q
	minMTU     = 68   // RFC 791
	maxMTU     = 65535
)

// parent is the host interface that carries a network's endpoints.
type parent struct {
	name  string
	base  string // the interface below a VLAN
	vlan  uint16 // the VLAN ID, or 0
	dummy bool   // the user named no parent
}

// parent parses OptionParent. It does not check that the interface exists.
func (k Kind) parent(n netdriver.Network) (parent, error) {
	p := parent{name: n.Options[OptionParent]}
	switch {
	case p.name == "":
		return parent{name: k.Dummy + n.ID.Short(), dummy: true}, nil
	case p.name == "lo":
		return p, fmt.Errorf("loopback interface is not a valid %s parent link: %w", k.Type, errdefs.ErrInvalidArgument)
	case len(p.name) > maxNameLen || strings.ContainsAny(p.name, "/: \t\n"):
		return p, fmt.Errorf("option %s: %q is not an interface of this host, give -o %s=eth0: %w",
			OptionParent, p.name, OptionParent, errdefs.ErrInvalidArgument)
	}

	if base, id, ok := strings.Cut(p.name, "."); ok {
		// A suffix that is not a VLAN ID is just part of the name.
		if v, err := strconv.ParseUint(id, 10, 16); err == nil && v >= 1 && v <= maxVLANID {
			p.base, p.vlan = base, uint16(v)
		}
	}
	return p, nil
}

// mtu parses OptionMTU. It returns 0 for the default.
func mtu(n netdriver.Network) (int, error) {
	text := n.Options[OptionMTU]
	if text == "" {
		return 0, nil
	}
	v, err := strconv.Atoi(text)
	if err != nil || (v != 0 && (v < minMTU || v > maxMTU)) {
		return 0, fmt.Errorf("option %s: %q is not an MTU in 68 … 65535: %w", OptionMTU, text, errdefs.ErrInvalidArgument)
	}
	return v, nil
}
