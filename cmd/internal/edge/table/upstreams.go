package table

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	// crashLoop is the number of failures in a row after which requests no longer wait for a replica.
	crashLoop = 3
	// longDelay is a restart delay that no visitor sits out.
	longDelay = 20 * time.Second
)

// replicaIndex is the replicas of all services.
type replicaIndex struct {
	tasks   map[string][]*object.Task  // by service
	serving map[string][]cluster.Owned // by service
	down    map[string]bool            // by node
}

func newReplicaIndex(tasks []*object.Task, records []cluster.Owned) replicaIndex {
	f := replicaIndex{tasks: map[string][]*object.Task{}, serving: map[string][]cluster.Owned{}, down: map[string]bool{}}
	for _, t := range tasks {
		f.tasks[t.Service] = append(f.tasks[t.Service], t)
	}

	for _, r := range records {
		switch {
		case !r.Alive:
			f.down[string(r.Owner)] = true
		case r.Service != nil && r.Address.IsValid():
			f.serving[r.Service.ID] = append(f.serving[r.Service.ID], r)
		}
	}
	return f
}

// upstreams returns those of a service that are ready, by address. ports are those of its routes.
func (f replicaIndex) upstreams(s *object.Service, ports map[string]uint16) (out []wire.Upstream) {
	for _, r := range f.serving[s.ID] {
		out = append(out, wire.Upstream{Addr: r.Address, Ports: portOverrides(f.taskOf(r), ports)})
	}

	slices.SortStableFunc(out, func(a, b wire.Upstream) int { return a.Addr.Compare(b.Addr) })
	return slices.CompactFunc(out, func(a, b wire.Upstream) bool { return a.Addr == b.Addr })
}

// taskOf returns the task behind a serving record, or nil if this host has not heard of it yet.
func (f replicaIndex) taskOf(r cluster.Owned) *object.Task {
	for _, t := range f.tasks[r.Service.ID] {
		if t.Node == string(r.Owner) && (t.Status.Container == r.Container || t.ContainerName() == r.Name) {
			return t
		}
	}
	return nil
}

// portOverrides returns the ports that a task has in place of its service's. t may be nil.
func portOverrides(t *object.Task, ports map[string]uint16) (other map[string]uint16) {
	if t == nil {
		return nil
	}

	for route, own := range t.Routed.Ports {
		if port, served := ports[route]; served && port != own {
			if other == nil {
				other = map[string]uint16{}
			}
			other[route] = own
		}
	}
	return other
}

// isUpstreamPending reports whether a request that finds no replica should wait for one.
//
// A task that is stored as running counts. If it is no target, it is just being connected, or its withdrawal has overtaken the news
// of its successor.
func (f replicaIndex) isUpstreamPending(s *object.Service) bool {
	if r := s.Spec.Mode.Replicated; s.Stopped() || r != nil && r.Replicas != nil && *r.Replicas == 0 {
		return false
	}

	return slices.ContainsFunc(f.tasks[s.ID], func(t *object.Task) bool {
		switch {
		case !t.Wanted() || f.down[t.Node]:
			return false
		case t.Ended():
			return t.Unreplaced()
		case t.State() == swarm.TaskStateRunning:
			return t.Status.Down == "" && !t.Deaf()
		case t.Desired == swarm.TaskStateReady && t.Delay >= longDelay:
			return false
		}
		return (t.WaitsFor == "" || t.WaitsFor == object.WaitHold) && failures(t) < crashLoop
	})
}

func failures(t *object.Task) (n int) {
	for _, onHost := range t.Failures {
		n += onHost
	}
	return n
}
