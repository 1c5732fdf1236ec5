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

// parent is the host interface that carries a network's endpoints.
type parent struct {
	name  string
	base  string // the interface below a VLAN
	vlan  uint16 // the VLAN ID, or 0
	dummy bool   // the user named no parent
}

func (k Kind) parent(n netdriver.Network) (parent, error) {
	p := parent{name: n.Options[OptionParent]}
	switch {
	case p.name == "":
		return parent{name: k.Dummy + n.ID.Short(), dummy: true}, nil
	case p.name == "lo":
		return p, fmt.Errorf("loopback interface is not a valid %s parent link: %w", k.Type, errdefs.ErrInvalidArgument)
	case len(p.name) > 15 || strings.ContainsAny(p.name, "/: \t\n"):
		return p, fmt.Errorf("option %s: %q is not an interface of this host, give -o %s=eth0: %w",
			OptionParent, p.name, OptionParent, errdefs.ErrInvalidArgument)
	}

	if base, id, ok := strings.Cut(p.name, "."); ok {
		if v, err := strconv.ParseUint(id, 10, 16); err == nil && v >= 1 && v <= 4094 { // IEEE 802.1Q; any other suffix is part of the name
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
	if err != nil || v != 0 && (v < 68 || v > 65535) { // RFC 791
		return 0, fmt.Errorf("option %s: %q is not an MTU in 68 … 65535: %w", OptionMTU, text, errdefs.ErrInvalidArgument)
	}
	return v, nil
}
