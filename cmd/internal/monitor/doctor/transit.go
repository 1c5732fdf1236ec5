package doctor

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Transit is a way through a host on which minictl has dropped other machines' packets.
type Transit struct {
	From string `json:"from"` // an interface, as is To
	To   string `json:"to"`
	IPv6 bool   `json:"ipv6,omitempty"`
}

// transitDropped explains h.Transit. The finding has no Undo, so that --fix does not make a router of the host.
func (h Host) transitDropped() api.Finding {
	var ways, settings []string
	for _, t := range h.Transit {
		ways = append(ways, fmt.Sprintf("from %s to %s", t.From, t.To))
		if t.IPv6 {
			settings = append(settings, "net.ipv6.conf.all.forwarding=1")
		} else {
			settings = append(settings, "net.ipv4.ip_forward=1")
		}
	}

	return problem.TransitDropped.New(h.Name, api.Finding{
		Cause: fmt.Sprintf("%s has dropped other machines' packets %s, because its IP forwarding is on only for containers.",
			h.Name, list(sorted(ways))),
		Advice: fmt.Sprintf(`If it is a router or a VPN gateway, set "ip-forward-no-drop": true in /etc/minictl/daemon.json and restart `+
			"the daemon, or add %s to /etc/sysctl.d/99-forwarding.conf.", list(sorted(settings))),
	})
}
