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
	four, six int // remaining for IPv4 and IPv6; each starts at the number of tasks that should run
	tasks     int // all of the host's tasks for the port, including stopping tasks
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
func (v *validation) portsOf(r cluster.Owned) (kept []cluster.Port, why string) {
	if len(r.Ports) == 0 {
		return r.Ports, ""
	}

	if v.ports[r.Owner] == nil {
		v.ports[r.Owner] = budgetsOf(v.onHost[r.Owner])
	}

	for _, p := range r.Ports {
		key := port{p.Proto, p.Port}
		b := v.ports[r.Owner][key]
		if max(p.Four, p.Six) > b.tasks {
			why = fmt.Sprintf("it announces more containers behind port %d/%s than it has tasks", p.Port, p.Proto)
		}

		p.Four, p.Six = min(p.Four, b.four), min(p.Six, b.six)
		v.ports[r.Owner][key] = portBudget{b.four - p.Four, b.six - p.Six, b.tasks}
		if p.Four+p.Six > 0 {
			kept = append(kept, p)
		}
	}
	return kept, why
}
