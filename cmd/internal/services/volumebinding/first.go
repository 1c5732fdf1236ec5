package volumebinding

import (
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/volume"
)

const (
	// reportWait is how long a first placement waits for a new host to report its volumes.
	reportWait = 5 * time.Second
	// stackPause is how long after a stack's latest service the stack counts as complete. A client creates them one by one,
	// and a later one may share a volume and be limited to some hosts.
	stackPause = 2 * time.Second
	// stackWait bounds the wait for that, whatever the clock of the host that created them says.
	stackWait = 30 * time.Second
)

// first limits a task by those of its volumes that are not bound yet.
func (tb *Table) first(v *Verdict, s *object.Service, t *object.Task, bound []*object.Binding, age time.Duration) {
	unbound := xslices.Filter(named(t), func(m mount.Mount) bool {
		return !portable(m) && !slices.ContainsFunc(bound, func(b *object.Binding) bool { return b.Volume == expand(m, t, tb.node(b)) })
	})
	if len(unbound) == 0 {
		return
	}
	if age < reportWait && slices.ContainsFunc(tb.given.Nodes, func(n object.Node) bool { return schedule.Available(n) && !n.Identifies }) {
		v.Later = reportWait - age
		return
	}

	var perHost []mount.Mount
	ask := false
	for _, m := range unbound {
		all := tb.sites(m, t)
		switch {
		case len(all) == 0:
		case !slices.ContainsFunc(all, site.local): // created beforehand, on the hosts that can reach its server
			v.narrow(all)
		case SharesOneCopy(s) && len(tb.ownSites(s, t, all)) > 0:
			v.narrow(tb.ownSites(s, t, all))
		case SharesOneCopy(s) || varies(m, t, nextSlot):
			if sites, distinct := tb.candidates(t, all); len(sites) > 0 {
				v.narrow(sites)
				ask = ask || distinct
			}
		default:
			perHost = append(perHost, m)
		}
	}

	for _, m := range perHost { // copies that nobody uses are taken before new ones are made
		unused := xslices.Filter(tb.sites(m, t), func(at site) bool { return meets(t.Spec, at.Node) && tb.unused(at) })
		if v.sites == nil && tb.amongNext(v.replica, len(unused)) {
			v.sites = unused
		}
	}

	switch {
	case v.Wait != "":
	case ask && len(v.sites) > 1:
		v.Wait = v.askWhich()
	case v.sites == nil && SharesOneCopy(s):
		v.Later, v.Rank = min(tb.stackPause(s), stackWait-age), tb.nearCompanions(s)
	}
}

func (v *Verdict) askWhich() string {
	return fmt.Sprintf("%s, and the copies may differ; `minictl service bind %s HOST` chooses one", describe(v.sites), v.replica)
}

// ownSites returns those of some copies on which a task's fellow replicas run, or have run.
func (tb *Table) ownSites(s *object.Service, t *object.Task, all []site) []site {
	isFellow := func(b *object.Binding) bool { return b.Service == s.Spec.Name && b.Global == "" && !Single(&s.Spec) }
	return xslices.Filter(all, func(at site) bool {
		return meets(t.Spec, at.Node) && slices.ContainsFunc(tb.users[place{at.ID, at.volume}], isFellow)
	})
}

// sites returns the copies of a mount's volume: those that hosts report, and those that replicas are bound to.
func (tb *Table) sites(m mount.Mount, t *object.Task) (out []site) {
	for _, n := range tb.given.Nodes {
		if !tb.believes(n, t) {
			n.Volumes = nil
		}

		at := site{n, expand(m, t, n)}
		c, exists := n.Volume(at.volume)
		isLive := exists && c.MovedTo == "" && !tb.isSuperseded(c)
		if isLive || !tb.unused(at) {
			out = append(out, at)
		}
	}

	for _, b := range tb.given.Bindings {
		if _, member := tb.members[b.Node]; member {
			continue
		}
		if at := (site{tb.node(b), b.Volume}); at.volume == expand(m, t, at.Node) && !tb.unused(at) && !among(out, at.Node) {
			out = append(out, at)
		}
	}
	return out
}

// isSuperseded reports whether a restore has replaced a volume by one on another member. A host that is down cannot say so itself.
func (tb *Table) isSuperseded(old volume.Instance) bool {
	return slices.ContainsFunc(tb.given.Bindings, func(b *object.Binding) bool {
		if b.Volume != old.Name || !volume.Supersedes(b.ID, old.ID) {
			return false
		}
		successor, _ := tb.node(b).Volume(b.Volume)
		return successor.ID == b.ID
	})
}

func (s site) local() bool {
	c, _ := s.Volume(s.volume)
	return !c.Portable
}

// unused reports whether no service, as it is now, would run on a copy.
func (tb *Table) unused(at site) bool {
	return !slices.ContainsFunc(tb.users[place{at.ID, at.volume}], tb.mounted)
}

// mounted reports whether a binding's service exists in the same mode, and mounts that volume.
func (tb *Table) mounted(b *object.Binding) bool {
	s := tb.services[b.Service]
	if s == nil {
		return false
	}
	t := Example(s, b.Slot)
	t.For = b.Global
	return slices.Contains(tb.bindings[ReplicaOf(s, t)], b) && isBindable(t, tb.node(b), b.Volume)
}

// amongNext reports whether a replica is one of the next n of its service that have yet to be bound.
func (tb *Table) amongNext(r object.Replica, n int) bool {
	for r.Slot--; r.Slot > 0 && n > 0; r.Slot-- {
		if len(tb.bindings[r]) == 0 {
			n--
		}
	}
	return n > 0
}

// candidates returns the copies that may be the data of a replica that has only one, and whether it matters which it gets.
func (tb *Table) candidates(t *object.Task, all []site) (sites []site, distinct bool) {
	allowed := xslices.Filter(all, func(at site) bool { return meets(t.Spec, at.Node) })
	if len(allowed) == 0 {
		// Constraints part it from other services. But data that nobody uses was probably meant for it, so it waits.
		return xslices.Filter(all, tb.unused), false
	}

	if shared := xslices.Filter(allowed, func(at site) bool { return tb.isOnlyCopy(place{at.ID, at.volume}) }); len(shared) > 0 {
		return shared, true
	}
	return allowed, slices.ContainsFunc(allowed, tb.unused) // the others are some service's copies per host
}

// isOnlyCopy reports whether a copy is that of all replicas of some service.
func (tb *Table) isOnlyCopy(at place) bool {
	return len(tb.singlesOn(at)) > 0 || slices.ContainsFunc(tb.users[at], func(b *object.Binding) bool {
		return tb.IsNeeded(b) && !Single(&tb.services[b.Service].Spec) && SharesOneCopy(tb.services[b.Service])
	})
}

// singlesOn returns the services whose only replica is bound to a copy. Slots that were scaled away do not count.
func (tb *Table) singlesOn(at place) (out []*object.Service) {
	for _, b := range tb.users[at] {
		if s := tb.services[b.Service]; tb.mounted(b) && Single(&s.Spec) && b.Slot == tb.onlySlot(s) {
			out = append(out, s)
		}
	}
	return out
}

// onlySlot returns the slot of a single replica.
func (tb *Table) onlySlot(s *object.Service) int {
	if slots := tb.Slots(s); len(slots) > 0 && s.Spec.Mode.Replicated != nil {
		return slots[0]
	}
	return 1
}

// nearCompanions ranks hosts by how many of the service's companions could not follow it there.
func (tb *Table) nearCompanions(s *object.Service) func(object.Node) int {
	apart := map[string]int{}
	for _, c := range tb.companions(s) {
		bound := tb.of(c, Example(c, tb.onlySlot(c)))
		for _, n := range tb.given.Nodes {
			if !schedule.Allows(c, n) || len(bound) > 0 && bound[0].Node != n.ID {
				apart[n.ID]++
			}
		}
	}
	return func(n object.Node) int { return apart[n.ID] }
}

// companions returns the services with one copy of their data that share a volume with s, directly or through others.
func (tb *Table) companions(s *object.Service) []*object.Service {
	volumes := func(s *object.Service) []string { return Local(Example(s, 1), object.Node{}) }

	group := []*object.Service{s}
	for i := 0; i < len(group); i++ {
		names := volumes(group[i])
		for _, o := range tb.given.Services {
			if SharesOneCopy(o) && !HasDisposableData(&o.Spec) && !slices.Contains(group, o) &&
				slices.ContainsFunc(volumes(o), func(name string) bool { return slices.Contains(names, name) }) {
				group = append(group, o)
			}
		}
	}
	return group[1:]
}

// stackPause returns how long to wait for more services of the stack that s is in. A compose project has got a host that suits all
// of its services, unless they are spread.
func (tb *Table) stackPause(s *object.Service) (wait time.Duration) {
	stack := s.Spec.Labels[api.LabelStack]
	hasHost := s.Rules().InProject && s.Spec.Labels[api.LabelSpread] != "true"
	if stack == "" || hasHost || len(xslices.Filter(tb.given.Nodes, func(n object.Node) bool { return meets(s.Spec.TaskTemplate, n) })) < 2 {
		return 0
	}
	for _, o := range tb.given.Services {
		if o.Spec.Labels[api.LabelStack] == stack {
			wait = max(wait, stackPause-tb.given.Now.Sub(o.Created))
		}
	}
	return wait
}
