package api

import (
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/minictl/minictl/netdriver/private"
)

// NodeTunnel is a node's end of the WireGuard tunnels.
type NodeTunnel struct {
	Encrypted bool `json:"Encrypted"`           // the node no longer sends anything unencrypted
	Userspace bool `json:"Userspace,omitempty"` // the node's kernel lacks WireGuard
	Silent    bool `json:"Silent,omitempty"`    // the host that was asked gets no answer from the node through the tunnel
}

// MinWorkerMTU is the lowest MTU that a worker's report may impose on the whole cluster. It is IPv6's minimum, and the
// MTU of Tailscale.
const MinWorkerMTU = 1280

// NoRelay returns the cause and the advice of the finding that hosts, such as "a and b", have no relay.
func NoRelay(hosts string) (cause, advice string) {
	return "Containers on " + hosts + " cannot reach each other: these hosts only dial out, and there is no relay.",
		"The relays are the three oldest managers that run containers and can be dialled. Start one, " +
			"or make one with `minictl node promote`; `minictl node rm` frees the place of one that is gone for good."
}

// String returns a form such as "encrypted, via host1, 12 ms, 0% loss".
func (p Path) String() string {
	s := "not encrypted, "
	if p.Encrypted {
		s = "encrypted, "
	}

	switch {
	case p.Down:
		return s + "down"
	case p.Relay != "":
		s += "via " + p.Relay
	default:
		s += "direct"
	}

	if p.RoundTrip > 0 {
		s += ", " + p.Delay()
	}
	if p.RoundTrip > 0 || p.Loss > 0 {
		s += fmt.Sprintf(", %d%% loss", p.Percent())
	}
	return s
}

// Delay returns the round trip in milliseconds, or "" if it is unknown.
func (p Path) Delay() string {
	ms := float64(p.RoundTrip) / float64(time.Millisecond)
	switch {
	case ms <= 0:
		return ""
	case ms < 1:
		return fmt.Sprintf("%.1f ms", max(ms, 0.1))
	}
	return fmt.Sprintf("%.0f ms", ms)
}

// Percent returns the loss in percent.
func (p Path) Percent() int { return int(math.Round(100 * p.Loss)) }

// Public reports whether an address is one of the internet's.
func Public(a netip.Addr) bool { return private.IsPublic(a) }
