package orchestrate

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// findAwaited finds the tasks that are not replaced yet, because their host may only have stalled. A
// replacement would run beside the original, which harms an application such as a job scheduler, and the replacement's
// host may lack the resources.
func (r *reachability) findAwaited(tasks []*object.Task) {
	r.awaited = map[string]bool{}
	if !slices.ContainsFunc(r.draft.nodeList, func(n object.Node) bool { return n.Awaited }) {
		return
	}

	tasksOf := map[string][]*object.Task{}
	for _, t := range tasks {
		tasksOf[t.Service] = append(tasksOf[t.Service], t)
	}
	for _, s := range r.draft.services {
		siblings := tasksOf[s.ID]
		// Do not wait if the service is reached from outside, and has no serving replica left.
		if r.router.hasVisitors(s) && !slices.ContainsFunc(siblings, r.draft.serves) {
			continue // an outage costs more than a needless replica
		}
		for _, t := range siblings {
			r.awaited[t.ID] = r.draft.nodes[t.Node].Awaited && !isReplaced(s, t, siblings)
		}
	}
}

// isReplaced reports whether a later task has taken t's slot without waiting for t to end. A task that names t in
// Replaces does not count: it is part of an orderly handover from t, as in an update.
func isReplaced(s *object.Service, t *object.Task, siblings []*object.Task) bool {
	return slices.ContainsFunc(siblings, func(o *object.Task) bool {
		return o.Wanted() && sameSlot(s, t, o) && object.Older(t, o) < 0 && o.Replaces != t.ID
	})
}

// hasReplacement applies isReplaced to the tasks that have a host.
func (r *reachability) hasReplacement(t *object.Task) bool {
	i := slices.IndexFunc(r.draft.services, func(s *object.Service) bool { return s.ID == t.Service })
	return i >= 0 && isReplaced(r.draft.services[i], t, r.draft.unended[t.Name])
}
