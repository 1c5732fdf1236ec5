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
	Wanted    uint64 // for a job: the replicas that should serve or have completed by now
	Replicas  []Replica
	Schedule  *api.ScheduledJob // nil without a schedule
}

// HasAllReplicas reports whether no replica is missing.
func (count Count) HasAllReplicas() bool { return count.Serving+count.Completed >= count.Wanted }

// Service is a stored service with the state of its replicas.
type Service struct {
	*object.Service
	Count
	Pinned bool // it serves from one host, and no other host would take over
}

// Services counts the replicas of each service.
func (f Facts) Services(services []*object.Service, tasks []*object.Task) []Service {
	tasksByService := groupByService(tasks)
	out := make([]Service, len(services))
	for i, service := range services {
		count := f.count(service, tasksByService[service.ID])
		out[i] = Service{Service: service, Count: count, Pinned: f.isPinned(service, count)}
	}
	return out
}

// groupByService groups tasks by their service's ID. Each group is ordered newest first, which the whole package relies on.
func groupByService(tasks []*object.Task) map[string][]*object.Task {
	tasksByService := map[string][]*object.Task{}
	for _, task := range slices.Backward(slices.SortedFunc(slices.Values(tasks), object.Older)) {
		tasksByService[task.Service] = append(tasksByService[task.Service], task)
	}
	return tasksByService
}

// count counts one service's replicas. It ignores the tasks of a job's earlier runs and of replicas that were scaled away.
func (f Facts) count(service *object.Service, tasks []*object.Task) (count Count) {
	tasks = slices.DeleteFunc(tasks, func(task *object.Task) bool {
		earlierRun := service.Job != nil && (task.Iteration == nil || *task.Iteration != service.Job.JobIteration)
		return earlierRun || task.Desired == swarm.TaskStateRemove
	})

	mode := service.Spec.Mode
	if mode.Global != nil || mode.GlobalJob != nil {
		count.Replicas = f.replicasByHost(service, tasks)
	} else {
		count.Replicas = f.replicasBySlot(service, tasks)
	}

	for i, r := range count.Replicas {
		count.Replicas[i].UnpauseCommand = f.unpauseCommand(service, r)
		count.Replicas[i].StartCommand = startCommand(service, r)
		switch r.State {
		case Serving:
			count.Serving++
		case Completed:
			count.Completed++
		}
	}

	switch {
	case service.Stopped: // the user has stopped the service, so no replica is missing
		count.Wanted = count.Serving + count.Completed
		count.Replicas = slices.DeleteFunc(count.Replicas, Replica.Missing)
	case mode.Replicated != nil:
		count.Wanted = *mode.Replicated.Replicas
	case mode.ReplicatedJob != nil:
		job := mode.ReplicatedJob
		count.Wanted = min(count.Completed+*job.MaxConcurrent, *cmp.Or(job.TotalCompletions, job.MaxConcurrent))
	default:
		count.Wanted = uint64(len(count.Replicas))
	}

	if service.Scheduled() {
		return f.countScheduledJob(service, count)
	}
	return count
}

// replicasBySlot returns the replicas of a replicated service, sorted by slot.
func (f Facts) replicasBySlot(service *object.Service, tasks []*object.Task) (out []Replica) {
	tasksBySlot := map[int][]*object.Task{}
	for _, task := range tasks {
		tasksBySlot[task.Slot] = append(tasksBySlot[task.Slot], task)
	}

	for _, slot := range slices.Sorted(maps.Keys(tasksBySlot)) {
		out = append(out, f.describeReplica(service.Spec.Name+"."+strconv.Itoa(slot), tasksBySlot[slot]))
	}
	return out
}

// replicasByHost returns the replicas of a global service, sorted by name.
func (f Facts) replicasByHost(service *object.Service, tasks []*object.Task) (out []Replica) {
	tasksByHost := map[string][]*object.Task{}
	for _, task := range tasks {
		tasksByHost[task.Host()] = append(tasksByHost[task.Host()], task)
	}

	for id, node := range f.Nodes {
		host := f.hostName(id)
		r := f.describeReplica(service.Spec.Name+"."+host, tasksByHost[id])
		r.nodeID = id
		if r.Missing() && r.Reason == "" && node.Status.State != swarm.NodeStateReady {
			r.State = Down
			r.Reason = "host " + host + " is down"
		}
		if !r.Missing() || belongsOn(service, node, tasksByHost[id]) {
			out = append(out, r)
		}
	}

	slices.SortFunc(out, func(a, b Replica) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// belongsOn reports whether a global service should have a replica on a node, where it has the given tasks. A host that is
// down counts: otherwise a service whose only host died would be whole, with 0 of 0.
func belongsOn(service *object.Service, node object.Node, tasks []*object.Task) bool {
	if !schedule.AllowsGlobal(service, node, tasks) {
		return false
	}

	switch node.Spec.Availability {
	case swarm.NodeAvailabilityDrain:
		return false
	case swarm.NodeAvailabilityPause: // the host keeps its replica, but gets no new one
		return len(tasks) > 0 && (tasks[0].Wanted() || tasks[0].Exited() || tasks[0].StoppedByUser())
	}
	return true
}
