// Package schedule assigns tasks to hosts as Swarm does. It filters out unsuitable hosts, then prefers the fewest tasks
// of the same service, then the fewest tasks in total. Package volumebinding adds the limits that volumes set, and package
// projecthost takes the place of the last step for a compose project.
//
// It is pure and deterministic: ties go to the lowest node ID.
package schedule

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/constraint"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Scheduler tracks the tasks on each host, including its own placements.
type Scheduler struct {
	hosts []*host // sorted by ID
}

// host is a node with its tasks, ended ones included.
type host struct {
	object.Node
	tasks   map[string]*object.Task
	stalled bool
}

// New returns a Scheduler that accounts for the given tasks.
func New(nodes []object.Node, tasks []*object.Task) *Scheduler {
	s := &Scheduler{}
	for _, n := range nodes {
		s.hosts = append(s.hosts, &host{Node: n, tasks: map[string]*object.Task{}})
	}
	slices.SortFunc(s.hosts, func(a, b *host) int { return cmp.Compare(a.ID, b.ID) })

	for _, t := range tasks {
		s.Take(t)
	}
	return s
}

// Take accounts for the task on its node.
func (s *Scheduler) Take(t *object.Task) {
	if h := s.host(t.Node); h != nil {
		h.tasks[t.ID] = t
	}
}

// Release reverses Take.
func (s *Scheduler) Release(t *object.Task) {
	if h := s.host(t.Node); h != nil {
		delete(h.tasks, t.ID)
	}
}

// Stall keeps new tasks off a node that is up, but does not act on those that it has.
func (s *Scheduler) Stall(node string) {
	if h := s.host(node); h != nil {
		h.stalled = true
	}
}

// Limits narrow the choice of a node. All are optional.
type Limits struct {
	Allow func(object.Node) bool
	Rank  func(object.Node) int // the lowest wins, however busy it is
	// Rivals counts, by node ID, the other services that a task should keep away from as from its own service's replicas.
	Rivals map[string]int
	// Choose picks one of the hosts that are equally good for the service. Without it, the host with the fewest tasks wins.
	Choose func(equals []object.Node) object.Node
}

// Place chooses a node for the task and accounts for it there. If none fits, it returns the reason.
func (s *Scheduler) Place(t *object.Task, l Limits) (node, waiting string) {
	fit, refusals := s.fit(t)
	if l.Allow != nil {
		fit = slices.DeleteFunc(fit, func(h *host) bool { return !l.Allow(h.Node) })
	}
	if len(fit) == 0 {
		return "", Unsuitable(refusals.explain(t))
	}

	replaced := s.replacedWith(t)
	var equals []object.Node
	var lowest []int
	for _, h := range fit {
		load := s.load(h, t, l, replaced)
		switch order := slices.Compare(load, lowest); {
		case lowest == nil || order < 0:
			equals, lowest = []object.Node{h.Node}, load
		case order == 0:
			equals = append(equals, h.Node)
		}
	}

	best := equals[0]
	if l.Choose != nil && len(equals) > 1 {
		best = l.Choose(equals)
	}
	s.host(best.ID).tasks[t.ID] = t
	return best.ID, ""
}

// replacedWith returns the IDs of the task's predecessor, and of the service's other tasks whose successors have a host.
func (s *Scheduler) replacedWith(t *object.Task) map[string]bool {
	replaced := map[string]bool{t.Replaces: true}
	for _, h := range s.hosts {
		for _, other := range h.tasks {
			if other.Service == t.Service && other.Wanted() && !other.Ended() {
				replaced[other.Replaces] = true
			}
		}
	}
	return replaced
}

// Fits returns why the task cannot run on the node, or "". It ignores the task's own usage there.
func (s *Scheduler) Fits(t *object.Task, node string) (why string) {
	var r refusals
	if h := s.host(node); h == nil {
		r[unavailable]++
	} else {
		r[h.refuses(t)]++
	}
	return r.explain(t)
}

// Count returns how many live tasks the node has of the service, and in all.
func (s *Scheduler) Count(node, service string) (same, all int) {
	if h := s.host(node); h != nil {
		return h.count(service, nil)
	}
	return 0, 0
}

func (s *Scheduler) host(id string) *host {
	i, ok := slices.BinarySearchFunc(s.hosts, id, func(h *host, id string) int { return cmp.Compare(h.ID, id) })
	if !ok {
		return nil
	}
	return s.hosts[i]
}

// fit returns the hosts that can take the task, and why the others cannot.
func (s *Scheduler) fit(t *object.Task) (fit []*host, r refusals) {
	for _, h := range s.hosts {
		why := h.refuses(t)
		r[why]++
		if why == none {
			fit = append(fit, h)
		}
	}
	return fit, r
}

// load returns a host's sort key for the task, most significant element first. The lowest wins.
func (s *Scheduler) load(h *host, t *object.Task, l Limits, replaced map[string]bool) []int {
	load := []int{t.Failures[h.ID] / manyFailures}
	if l.Rank != nil {
		load = append(load, l.Rank(h.Node))
	}
	load = append(load, h.diskFull(), h.portsCutOff(t))
	if p := t.Spec.Placement; p != nil {
		load = append(load, s.spread(h, t, p.Preferences, replaced)...)
	}

	same, all := h.count(t.Service, replaced)
	load = append(load, same+l.Rivals[h.ID])
	if l.Choose == nil {
		load = append(load, all)
	}
	return load
}

// portsCutOff counts the task's ports that other hosts could not forward to this one.
func (h *host) portsCutOff(t *object.Task) (n int) {
	for _, p := range t.Endpoint.Ports {
		if h.OffIngress && p.PublishMode == swarm.PortConfigPublishModeIngress {
			n++
		}
	}
	return n
}

// spread returns, for each prefix of prefs, the number of the service's tasks on hosts that share those labels with h.
func (s *Scheduler) spread(h *host, t *object.Task, prefs []swarm.PlacementPreference, replaced map[string]bool) []int {
	var load []int
	like := slices.Clone(s.hosts)
	for _, p := range prefs {
		if p.Spread == nil {
			continue
		}
		label := constraint.LabelOf(p.Spread.SpreadDescriptor)
		if label == nil {
			continue
		}

		like = slices.DeleteFunc(like, func(o *host) bool { return label(o.Node.Node) != label(h.Node.Node) })
		n := 0
		for _, o := range like {
			same, _ := o.count(t.Service, replaced)
			n += same
		}
		load = append(load, n)
	}
	return load
}

// count returns the host's live tasks of the service and in total. It excludes the tasks being replaced, or successors
// would pile up on other hosts.
func (h *host) count(service string, replaced map[string]bool) (same, all int) {
	for _, t := range h.tasks {
		if !t.Wanted() || t.Ended() || replaced[t.ID] {
			continue
		}
		all++
		if t.Service == service {
			same++
		}
	}
	return same, all
}

// Unsuitable returns docker's text for a task that no host takes.
func Unsuitable(why string) string {
	if why == "" {
		return "no suitable node"
	}
	return "no suitable node (" + why + ")"
}

// diskFull is 1 for a host on which a new container would probably fail. That host is still tried if no other will do.
func (h *host) diskFull() int {
	if h.DiskFull {
		return 1
	}
	return 0
}
