package orchestrate

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// scaler decides which slots a replicated or global service has.
type scaler struct {
	draft     *draft
	reach     *reachability
	evictions *evictions
	slots     *slotReconciler
}

// replicated returns one slot per desired replica.
func (sc *scaler) replicated(s *object.Service, tasks []*object.Task) []*slot {
	want := 1
	if r := s.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		want = int(*r.Replicas)
	}

	slots := slotsOf(tasks)
	if len(slots) == want {
		return slots
	}

	withData := sc.draft.data.Slots(s)
	if len(slots) > want {
		var over []*slot
		slots, over = sc.scaleDown(s, slots, want, withData)
		for _, sl := range over {
			for _, t := range sl.tasks {
				sc.draft.remove(t)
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
func (sc *scaler) scaleDown(s *object.Service, slots []*slot, want int, withData []int) (stay, over []*slot) {
	// Compose's numbers are part of the replicas' names, so the highest go, unless only those serve.
	serves := func(sl *slot) bool { return slices.ContainsFunc(sl.tasks, sc.draft.serves) }
	if s.Rules().OwnNames && len(withData) == 0 && slices.ContainsFunc(slots[:want], serves) {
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
			if live(t) && sc.reach.responds(t) && (running(t) || !running(pl.task)) {
				pl.task = t
			}
		}
		if pl.task.Node != "" {
			pl.worth = 1
		}
		if running(pl.task) && pl.task.Wanted() && sc.reach.responds(pl.task) {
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
func (sc *scaler) global(s *object.Service, tasks []*object.Task) []*slot {
	on := map[string][]*object.Task{}
	for _, t := range tasks {
		if t.Desired != swarm.TaskStateRemove {
			on[t.Host()] = append(on[t.Host()], t)
		}
	}

	var slots []*slot
	for _, n := range sc.draft.nodeList {
		sl := &slot{node: n.ID, tasks: on[n.ID]}
		delete(on, n.ID)
		switch {
		case n.Status.State != swarm.NodeStateReady:
		case n.Spec.Availability == swarm.NodeAvailabilityDrain || !schedule.AllowsGlobal(s, n, sl.tasks):
			for _, t := range sl.tasks {
				if live(t) {
					sc.draft.end(t, sc.evictions.leaving[t.ID])
				}
			}
		case n.Spec.Availability == swarm.NodeAvailabilityPause:
			sc.slots.classify(s, sl)
		default:
			slots = append(slots, sl)
		}
	}

	for _, gone := range on {
		for _, t := range gone {
			sc.draft.remove(t)
		}
	}
	return slots
}

func meets(s *object.Service, n object.Node) bool {
	return schedule.Allows(s, n)
}
