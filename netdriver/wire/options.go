package wire

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
)

// The options of docker's that every kind has.
const (
	OptionParent = "parent"                        // the host's interface, or parent.ID for one of its VLANs; a dummy
	OptionMTU    = "com.docker.network.driver.mtu" // bytes; the parent's
)

// parent is the host's interface below a network's endpoints.
type parent struct {
	name  string
	base  string // of a VLAN to be made
	vlan  uint16 // its ID; 0: none
	dummy bool   // it stands in for none
}

func (k Kind) parent(n netdriver.Network) (parent, error) {
	p := parent{name: n.Options[OptionParent]}
	switch {
	case p.name == "":
		return parent{name: k.Dummy + n.ID.Short(), dummy: true}, nil
	case p.name == "lo":
		return p, fmt.Errorf("loopback interface is not a valid %s parent link: %w", k.Type, errdefs.ErrInvalidArgument)
	case len(p.name) > 15 || strings.ContainsAny(p.name, "/: \t\n"):
		return p, fmt.Errorf("option %s: %q is not an interface of this host, give -o %s=eth0: %w", OptionParent, p.name, OptionParent, errdefs.ErrInvalidArgument)
	}

	if base, id, ok := strings.Cut(p.name, "."); ok {
		if v, err := strconv.ParseUint(id, 10, 16); err == nil && v >= 1 && v <= 4094 { // IEEE 802.1Q; other names are just names
			p.base, p.vlan = base, uint16(v)
		}
	}
	return p, nil
}

// mtu reads the option; 0 is the parent's.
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
