package orchestrate

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// service runs one reconciliation pass over a service.
func (p *plan) service(s *object.Service, tasks []*object.Task) {
	for _, t := range tasks {
		p.updateLasting(s, t)
	}
	p.obeyStartRequest(s, tasks)
	if s.Stopped() && !s.Scheduled() { // its schedule pauses instead
		p.stop(s, tasks)
		return
	}

	before := p.changed
	p.changed = false

	for _, t := range tasks {
		p.checkVolumes(s, t)
		p.checkJoins(s, t)
	}

	var slots []*slot
	switch mode := s.Spec.Mode; {
	case s.Scheduled():
		slots = p.scheduledJob(s, tasks)
	case isJob(s):
		slots = p.job(s, p.currentTasks(s, tasks))
	case mode.Global != nil:
		slots = p.global(s, tasks)
	default:
		slots = p.replicated(s, tasks)
	}

	for _, sl := range slots {
		p.reconcileSlot(s, sl)
	}
	if !p.changed && !isJob(s) { // these count slots, so the slots must have settled
		p.update(s, slots)
		p.evacuate(s, slots)
		p.rebalance(s, slots)
	}
	for _, sl := range slots {
		p.retire(s, sl)
		p.pruneHistory(s, sl)
	}
	p.changed = p.changed || before
}

// reconcileSlot handles one slot, independently of the others.
func (p *plan) reconcileSlot(s *object.Service, sl *slot) {
	p.classify(s, sl)
	if sl.head == nil {
		// An update does not wait for a host that is down, whatever the restart policy. But it repeats no scheduled run.
		stranded := sl.unreachable != nil && sl.unreachable == sl.newest() && p.outdated(s, sl.unreachable) && !s.Scheduled()
		if (stranded || !finished(sl)) && !p.tooSoon(s, sl) {
			p.fill(s, sl)
		}
		return
	}

	p.handOver(s, sl)
	if live(sl.head) {
		p.start(s, sl.head)
		p.disown(sl)
		p.giveUpAddresses(s, sl.head)
		p.evict(s, sl)
		p.leaveFailingHost(s, sl)
	}
}

// replicated returns one slot per desired replica.
func (p *plan) replicated(s *object.Service, tasks []*object.Task) []*slot {
	want := 1
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		want = int(*r.Replicas)
	}

	slots := slotsOf(tasks)
	if len(slots) == want {
		return slots
	}

	withData := p.data.Slots(s)
	if len(slots) > want {
		var over []*slot
		slots, over = p.scaleDown(s, slots, want, withData)
		for _, sl := range over {
			for _, t := range sl.tasks {
				p.remove(t)
			}
		}
	}

	taken := map[int]bool{}
	for _, sl := range slots {
		taken[sl.number] = true
	}
	add := func(number int) {
		if !taken[number] && len(slots) < want {
			slots, taken[number] = append(slots, &slot{number: number}), true
		}
	}
	for _, number := range withData {
		add(number)
	}
	for number := 1; len(slots) < want; number++ {
		add(number)
	}
	return slots
}

// slotsOf groups tasks by slot number, in ascending order. It skips tasks marked for removal.
func slotsOf(tasks []*object.Task) []*slot {
	var slots []*slot
	at := map[int]*slot{}
	for _, t := range tasks {
		if t.Desired == swarm.TaskStateRemove {
			continue
		}
		if at[t.Slot] == nil {
			at[t.Slot] = &slot{number: t.Slot}
			slots = append(slots, at[t.Slot])
		}
		at[t.Slot].tasks = append(at[t.Slot].tasks, t)
	}
	slices.SortFunc(slots, func(a, b *slot) int { return cmp.Compare(a.number, b.number) })
	return slots
}

// scaleDown chooses the slots to keep. It drops unassigned slots first, then those that are not running. Among equals
// it follows docker: slots on the fullest nodes, then the highest numbers. Slots with data come before all that, in
// the order given.
func (p *plan) scaleDown(s *object.Service, slots []*slot, want int, withData []int) (stay, over []*slot) {
	// Compose's numbers are part of the replicas' names, so the highest go, unless only those serve.
	serves := func(sl *slot) bool { return slices.ContainsFunc(sl.tasks, p.serves) }
	if s.FromCompose() && len(withData) == 0 && slices.ContainsFunc(slots[:want], serves) {
		return slots[:want], slots[want:]
	}

	type place struct {
		*slot
		task  *object.Task // represents the slot
		nth   int          // position among the service's slots on its node
		worth int
	}

	places, on := make([]place, 0, len(slots)), map[string]int{}
	for _, sl := range slots {
		pl := place{slot: sl, task: sl.newest()}
		for _, t := range sl.tasks {
			if live(t) && p.responds(t) && (running(t) || !running(pl.task)) {
				pl.task = t
			}
		}
		if pl.task.Node != "" {
			pl.worth = 1
		}
		if running(pl.task) && pl.task.Wanted() && p.responds(pl.task) {
			pl.worth = 2
		}
		if i := slices.Index(withData, sl.number); i >= 0 {
			pl.worth = 2 + len(withData) - i
		}
		places = append(places, pl)
	}

	slices.SortStableFunc(places, func(a, b place) int { return cmp.Compare(b.worth, a.worth) })
	for i, pl := range places {
		on[pl.task.Node]++
		places[i].nth = on[pl.task.Node]
	}
	slices.SortStableFunc(places, func(a, b place) int { return cmp.Or(cmp.Compare(b.worth, a.worth), cmp.Compare(a.nth, b.nth)) })

	for i, pl := range places {
		if i < want {
			stay = append(stay, pl.slot)
		} else {
			over = append(over, pl.slot)
		}
	}
	slices.SortFunc(stay, func(a, b *slot) int { return cmp.Compare(a.number, b.number) })
	return stay, over
}

// first orders true before false.
func first(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// global returns a slot for each eligible node. Tasks on paused or down nodes are left alone.
func (p *plan) global(s *object.Service, tasks []*object.Task) []*slot {
	on := map[string][]*object.Task{}
	for _, t := range tasks {
		if t.Desired != swarm.TaskStateRemove {
			on[t.Host()] = append(on[t.Host()], t)
		}
	}

	var slots []*slot
	for _, n := range p.Nodes {
		sl := &slot{node: n.ID, tasks: on[n.ID]}
		delete(on, n.ID)
		switch {
		case n.Status.State != swarm.NodeStateReady:
		case n.Spec.Availability == swarm.NodeAvailabilityDrain || !schedule.AllowsGlobal(s, n, sl.tasks):
			for _, t := range sl.tasks {
				if live(t) {
					p.end(t, p.leaving[t.ID])
				}
			}
		case n.Spec.Availability == swarm.NodeAvailabilityPause:
			p.classify(s, sl)
		default:
			slots = append(slots, sl)
		}
	}

	for _, gone := range on {
		for _, t := range gone {
			p.remove(t)
		}
	}
	return slots
}

func meets(s *object.Service, n object.Node) bool {
	return schedule.Allows(s, n)
}
