package admission

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// port is a port that a service publishes on every host.
type port struct {
	proto  string
	number uint16
}

// portBudget is how many containers a host may still announce behind a port.
type portBudget struct {
	four, six int // its wanted tasks
	tasks     int // with those that are stopping
}

type portBudgets map[port]portBudget

func budgetsOf(tasks []*object.Task) portBudgets {
	out := portBudgets{}
	for _, t := range tasks {
		for _, p := range t.Endpoint.Ports {
			if p.PublishMode == swarm.PortConfigPublishModeHost {
				continue
			}

			key := port{strings.ToLower(cmp.Or(string(p.Protocol), "tcp")), uint16(p.PublishedPort)}
			b := out[key]
			b.tasks++
			if t.Wanted() {
				b.four, b.six = b.four+1, b.six+1
			}
			out[key] = b
		}
	}
	return out
}

// portsOf returns a record's ports, with no more containers behind each than its owner has wanted tasks.
func (h *hearing) portsOf(r cluster.Owned) (kept []cluster.Port, why string) {
	if len(r.Ports) == 0 {
		return r.Ports, ""
	}

	if h.ports[r.Owner] == nil {
		h.ports[r.Owner] = budgetsOf(h.onHost[r.Owner])
	}

	for _, p := range r.Ports {
		key := port{p.Proto, p.Port}
		b := h.ports[r.Owner][key]
		if max(p.Four, p.Six) > b.tasks {
			why = fmt.Sprintf("it announces more containers behind port %d/%s than it has tasks", p.Port, p.Proto)
		}

		p.Four, p.Six = min(p.Four, b.four), min(p.Six, b.six)
		h.ports[r.Owner][key] = portBudget{b.four - p.Four, b.six - p.Six, b.tasks}
		if p.Four+p.Six > 0 {
			kept = append(kept, p)
		}
	}
	return kept, why
}
