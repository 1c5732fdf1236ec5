package servicestatus

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// Count is the state of a service's replicas. A replica counts once however many of its tasks serve, so that a duplicate
// cannot hide a missing one.
type Count struct {
	Serving   uint64
	Completed uint64 // of a job, or of a service whose replicas are not restarted
	Wanted    uint64 // for a job: those that should serve or have completed by now
	Replicas  []Replica
	Schedule  *api.ScheduledJob // nil without a schedule
}

// Whole reports whether no replica is missing.
func (c Count) Whole() bool { return c.Serving+c.Completed >= c.Wanted }

// Service is a service with its count.
type Service struct {
	*object.Service
	Count
}

// Services counts the replicas of each service.
func (f Facts) Services(services []*object.Service, tasks []*object.Task) []Service {
	of := byService(tasks)
	out := make([]Service, len(services))
	for i, s := range services {
		out[i] = Service{s, f.count(s, of[s.ID])}
	}
	return out
}

// byService groups tasks by their service's ID. There and below, they are ordered newest first.
func byService(tasks []*object.Task) map[string][]*object.Task {
	of := map[string][]*object.Task{}
	for _, t := range slices.Backward(slices.SortedFunc(slices.Values(tasks), object.Older)) {
		of[t.Service] = append(of[t.Service], t)
	}
	return of
}

// count counts one service.
func (f Facts) count(s *object.Service, tasks []*object.Task) (c Count) {
	tasks = slices.DeleteFunc(tasks, func(t *object.Task) bool {
		earlierRun := s.Job != nil && (t.Iteration == nil || *t.Iteration != s.Job.JobIteration)
		return earlierRun || t.Desired == swarm.TaskStateRemove
	})

	mode := s.Spec.Mode
	if mode.Global != nil || mode.GlobalJob != nil {
		c.Replicas = f.perHost(s, tasks)
	} else {
		c.Replicas = f.perSlot(s, tasks)
	}

	for _, r := range c.Replicas {
		switch r.State {
		case Serving:
			c.Serving++
		case Completed:
			c.Completed++
		}
	}

	switch {
	case s.Stopped(): // nothing is missing
		c.Wanted, c.Replicas = c.Serving+c.Completed, slices.DeleteFunc(c.Replicas, Replica.Missing)
	case mode.Replicated != nil:
		c.Wanted = *mode.Replicated.Replicas
	case mode.ReplicatedJob != nil:
		job := mode.ReplicatedJob
		c.Wanted = min(c.Completed+*job.MaxConcurrent, *cmp.Or(job.TotalCompletions, job.MaxConcurrent))
	default:
		c.Wanted = uint64(len(c.Replicas))
	}

	if s.Scheduled() {
		return f.countRun(s, c)
	}
	return c
}

// perSlot returns the replicas of a replicated service, by number.
func (f Facts) perSlot(s *object.Service, tasks []*object.Task) (out []Replica) {
	in := map[int][]*object.Task{}
	for _, t := range tasks {
		in[t.Slot] = append(in[t.Slot], t)
	}

	for _, slot := range slices.Sorted(maps.Keys(in)) {
		out = append(out, f.replica(s.Spec.Name+"."+strconv.Itoa(slot), in[slot]))
	}
	return out
}

// perHost returns the replicas of a global service, by name.
func (f Facts) perHost(s *object.Service, tasks []*object.Task) (out []Replica) {
	on := map[string][]*object.Task{}
	for _, t := range tasks {
		on[t.Host()] = append(on[t.Host()], t)
	}

	for id, n := range f.Nodes {
		host := f.hostName(id)
		r := f.replica(s.Spec.Name+"."+host, on[id])
		r.node = id
		if r.Missing() && r.Reason == "" && n.Status.State != swarm.NodeStateReady {
			r.State, r.Reason = Down, "host "+host+" is down"
		}
		if !r.Missing() || belongsOn(s, n, on[id]) {
			out = append(out, r)
		}
	}

	slices.SortFunc(out, func(a, b Replica) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// belongsOn reports whether a global service should have a replica on a node, where it has the given tasks. A host that is
// down counts: otherwise a service whose only host died would be whole, with 0 of 0.
func belongsOn(s *object.Service, n swarm.Node, tasks []*object.Task) bool {
	if !schedule.Allows(s.Spec.TaskTemplate.Placement, object.Node{Node: n}) {
		return false
	}

	switch n.Spec.Availability {
	case swarm.NodeAvailabilityDrain:
		return false
	case swarm.NodeAvailabilityPause: // it keeps its replica, but gets no new one
		return len(tasks) > 0 && (tasks[0].Wanted() || Exited(tasks[0]))
	}
	return true
}
