package orchestrate

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// findAwaited sets p.awaited to the tasks that are not replaced yet, because their host may only have stalled. A
// replacement would run beside the original, which harms an application such as a job scheduler, and the replacement's
// host may lack the resources. object.IsAwaited holds for such a host: it is down, but not yet for as long as the
// cluster's failover delay.
func (p *plan) findAwaited(tasks []*object.Task) {
	p.awaited = map[string]bool{}
	if !slices.ContainsFunc(p.Nodes, func(n object.Node) bool { return object.IsAwaited(n.Node) }) {
		return
	}

	tasksOf := map[string][]*object.Task{}
	for _, t := range tasks {
		tasksOf[t.Service] = append(tasksOf[t.Service], t)
	}
	for _, s := range p.services {
		siblings := tasksOf[s.ID]
		// Do not wait if the service is reached from outside, and has no serving replica left.
		if p.hasVisitors(s) && !slices.ContainsFunc(siblings, p.serves) {
			continue // an outage costs more than a needless replica
		}
		for _, t := range siblings {
			p.awaited[t.ID] = object.IsAwaited(p.nodes[t.Node].Node) && !isReplaced(s, t, siblings)
		}
	}
}

// hasVisitors reports whether the service has an HTTP route or an ingress port.
func (p *plan) hasVisitors(s *object.Service) bool {
	isOnAllHosts := func(port swarm.PortConfig) bool { return port.PublishMode != swarm.PortConfigPublishModeHost }
	return len(p.routedPorts(s)) > 0 || slices.ContainsFunc(s.Endpoint.Ports, isOnAllHosts)
}

// responds reports whether the task's host is neither unreachable nor suspected of having stalled.
func (p *plan) responds(t *object.Task) bool { return !p.unreachable(t) && !p.awaited[t.ID] }

func (p *plan) serves(t *object.Task) bool {
	return t.Serves() && p.nodes[t.Node].Status.State != swarm.NodeStateDown
}

// isReplaced reports whether a later task has taken t's slot without waiting for t to end. A task that names t in
// Replaces does not count: it is part of an orderly handover from t, as in an update.
func isReplaced(s *object.Service, t *object.Task, siblings []*object.Task) bool {
	return slices.ContainsFunc(siblings, func(o *object.Task) bool {
		return o.Wanted() && sameSlot(s, t, o) && object.Older(t, o) < 0 && o.Replaces != t.ID
	})
}

// hasReplacement applies isReplaced to the tasks that have a host.
func (p *plan) hasReplacement(t *object.Task) bool {
	i := slices.IndexFunc(p.services, func(s *object.Service) bool { return s.ID == t.Service })
	return i >= 0 && isReplaced(p.services[i], t, p.unended[t.Name])
}
