package schedule

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// capacity is a node's resources, or a task's reservation. Limits and standalone containers do not count.
type capacity struct {
	cpus, memory int64
	generic      map[string]int64 // count by kind
}

func capacityOf(r *swarm.Resources) capacity {
	if r == nil {
		return capacity{}
	}
	out := capacity{cpus: r.NanoCPUs, memory: r.MemoryBytes, generic: map[string]int64{}}
	for _, g := range r.GenericResources {
		if g.NamedResourceSpec != nil {
			out.generic[g.NamedResourceSpec.Kind]++
		}
		if g.DiscreteResourceSpec != nil {
			out.generic[g.DiscreteResourceSpec.Kind] += g.DiscreteResourceSpec.Value
		}
	}
	return out
}

// reserved returns the task's reservation, which holds from its assignment until it ends.
func reserved(t *object.Task) capacity {
	if t.Spec.Resources == nil {
		return capacity{}
	}
	return capacityOf(t.Spec.Resources.Reservations)
}

// ReservedMemory returns the bytes of memory that a task reserves.
func ReservedMemory(t *object.Task) int64 { return reserved(t).memory }

// Covers reports whether a host with the given resources, and no tasks, has room for a reservation.
func Covers(resources, reservation swarm.Resources) bool {
	return capacityOf(&resources).holds(capacityOf(&reservation))
}

func (r capacity) empty() bool { return r.cpus == 0 && r.memory == 0 && len(r.generic) == 0 }

// holds reports whether r covers want. Resources that want does not use may be overcommitted.
func (r capacity) holds(want capacity) bool {
	for kind, n := range want.generic {
		if n > r.generic[kind] {
			return false
		}
	}
	return (want.cpus == 0 || want.cpus <= r.cpus) && (want.memory == 0 || want.memory <= r.memory)
}

func (r capacity) less(taken capacity) capacity {
	if taken.empty() {
		return r
	}
	r.cpus -= taken.cpus
	r.memory -= taken.memory
	r.generic = maps.Clone(r.generic)
	for kind, n := range taken.generic {
		if r.generic != nil {
			r.generic[kind] -= n
		}
	}
	return r
}

// hasCapacity reports whether the task's reservation fits beside those of the host's other tasks.
func (h *host) hasCapacity(t *object.Task) bool {
	want := reserved(t)
	if want.empty() {
		return true
	}
	left := capacityOf(&h.Description.Resources)
	for _, o := range h.tasks {
		if o.ID != t.ID && !o.Ended() {
			left = left.less(reserved(o))
		}
	}
	return left.holds(want)
}

// Evictions returns the tasks that a node can no longer run after its labels or resources changed. Older tasks keep
// their resources first. It returns nil for an unavailable node.
func Evictions(n object.Node, tasks []*object.Task) []*object.Task {
	if !Available(n) {
		return nil
	}
	tasks = slices.Clone(tasks)
	slices.SortFunc(tasks, object.Older)

	var out []*object.Task
	left := capacityOf(&n.Description.Resources)
	for _, t := range tasks {
		p, want := t.Spec.Placement, reserved(t)
		if p != nil && !Meets(p.Constraints, n) || !left.holds(want) {
			out = append(out, t)
			continue
		}
		left = left.less(want)
	}
	return out
}
