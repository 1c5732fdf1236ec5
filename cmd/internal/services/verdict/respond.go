package verdict

import (
	"encoding/json"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Respond answers a client's request for verdicts. It restores a Tracker from the request's history, evaluates the cluster's
// state, and returns the new history with the verdicts. show returns a task's form in the API.
func Respond(request api.VerdictRequest, cluster ClusterState, show func(*object.Task) swarm.Task) (api.VerdictResponse, error) {
	if request.CountExits {
		return api.VerdictResponse{Exits: CountExits(cluster.Tasks)}, nil
	}

	var tracker Tracker
	if len(request.History) > 0 {
		if err := json.Unmarshal(request.History, &tracker.histories); err != nil {
			return api.VerdictResponse{}, apierror.Invalid("invalid History: send that of the previous response, or none")
		}
	}

	change := Change{EarlierExits: request.EarlierExits}
	listed := map[string]bool{}
	for _, watched := range request.Services {
		if listed[watched.Service] {
			continue // a second evaluation would find no new failures, and overwrite the verdict that has them
		}
		listed[watched.Service] = true

		target := Target{WatchedService: watched}
		if service := cluster.findService(watched.Service); service != nil {
			// A client does not send the spec that it has written, so only a rollback shows that the spec is lost.
			target.SpecLost = IsRolledBack(service.Update) && !wasAbortedEarlier(service.Update, watched.EarlierUpdate)
		}
		change.Targets = append(change.Targets, target)
	}

	verdicts := map[string]api.Verdict{}
	for name, v := range tracker.Evaluate(change, cluster) {
		verdicts[name] = v.toAPI(cluster, cluster.findService(name), show)
	}
	histories, err := json.Marshal(tracker.histories)
	return api.VerdictResponse{Verdicts: verdicts, History: histories}, err
}

// toAPI converts a verdict on a service, which is nil if it was removed, and adds what only clients show.
func (v Verdict) toAPI(cluster ClusterState, service *Service, show func(*object.Task) swarm.Task) api.Verdict {
	out := api.Verdict{State: v.State, Code: v.Code, Reason: v.Reason, Replicas: v.Replicas, HasSurplus: v.HasSurplus}
	if service == nil {
		return out
	}
	out.UpdateState = updateState(service.Update)

	tasks := object.DockerTasks(cluster.tasksOf(service.ID)...)
	if v.Failure != nil {
		out.FailedTask = new(v.Failure.toAPI(tasks, show))
	}
	for _, failure := range v.NewFailures {
		out.NewFailures = append(out.NewFailures, failure.toAPI(tasks, show))
	}
	for _, task := range tasks {
		switch task.State() {
		case swarm.TaskStatePending, swarm.TaskStatePreparing, swarm.TaskStateStarting:
			if shown := show(task); shown.Status.Err != "" {
				out.Waiting = append(out.Waiting, shown)
			}
		}

		if service.Spec.Mode.Replicated != nil && task.Desired == swarm.TaskStateRemove && isStarted(task) {
			out.Removing = append(out.Removing, show(task))
			if cluster.nodeState(task.Node) == swarm.NodeStateUnknown && !slices.Contains(out.NodesWithoutDaemon, task.Node) {
				out.NodesWithoutDaemon = append(out.NodesWithoutDaemon, task.Node)
			}
		}
	}
	return out
}

// toAPI returns the task as it would be if it had ended with the failure.
func (f Failure) toAPI(tasks []*object.Task, show func(*object.Task) swarm.Task) swarm.Task {
	task := swarm.Task{ID: f.Task, NodeID: f.Node} // the cluster keeps only a few tasks of each replica
	if i := slices.IndexFunc(tasks, func(t *object.Task) bool { return t.DockerID() == f.Task }); i >= 0 {
		task = show(tasks[i])
	}
	if f.Run.Cause == "" {
		return task
	}

	task.Status.State, task.Status.Err, task.Status.Timestamp = f.Run.TaskState(), f.Run.Err(), f.Run.End
	if container := task.Status.ContainerStatus; container != nil {
		task.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: container.ContainerID, ExitCode: f.Run.ExitCode}
	}
	return task
}

// IsRequested reports whether a request asks about the service with this ID and name.
func IsRequested(request api.VerdictRequest, id, name string) bool {
	if request.CountExits && len(request.Services) == 0 {
		return true
	}
	return slices.ContainsFunc(request.Services, func(watched api.WatchedService) bool {
		return watched.Service == id || watched.Service == name
	})
}
