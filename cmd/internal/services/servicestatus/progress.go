package servicestatus

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Progress counts, for each service, the replicas that already have the service's present spec. Package verdict decides from
// these counts whether a change to the service has succeeded.
func (f Facts) Progress(services []*object.Service, tasks []*object.Task) []api.ReplicaCount {
	tasksByService := groupByService(tasks)
	comparisons := orchestrate.Comparisons{}
	counts := make([]api.ReplicaCount, len(services))
	for i, service := range services {
		var upToDate []*object.Task
		// By replica. The tasks are ordered newest first.
		hasNewerOutdatedTask := map[string]bool{}
		servesOutdated := false
		for _, task := range tasksByService[service.ID] {
			switch {
			case service.Job != nil:
				// A job's tasks go by their iteration alone. `secret update` and `volume move` change the spec without starting one.
				upToDate = append(upToDate, task)
			case comparisons.Outdated(service, task, f.Nodes):
				hasNewerOutdatedTask[task.Place()] = true
				servesOutdated = servesOutdated || f.getsVisitors(task)
			case hasNewerOutdatedTask[task.Place()] && task.Ended():
				// The service has returned to an earlier spec. This task is from the first time with that spec.
			default:
				upToDate = append(upToDate, task)
			}
		}
		isStartingOnData := slices.ContainsFunc(upToDate, func(task *object.Task) bool {
			return volumebinding.IsStartingOnData(task, tasksByService[service.ID]) && !followsExit(task) && !f.isHostDown(task)
		})
		counts[i] = f.serviceProgress(service, upToDate)
		counts[i].StartingOnData = isStartingOnData
		counts[i].ServesOutdated = servesOutdated
		if service.Stopped {
			counts[i].StartDeferred = service.StartDeferred
			counts[i].HasFinished = hasFinished(service, tasksByService[service.ID])
		}
	}
	return counts
}

// getsVisitors reports whether new visitors reach a task. One that is told to stop gets them until its host has acted on that.
func (f Facts) getsVisitors(task *object.Task) bool {
	isSwitchedOff := task.OnStandby() && len(task.Endpoint.Ports) == 0 // published ports ignore the standby
	return task.State() == swarm.TaskStateRunning && task.Status.Down == "" && !isSwitchedOff && !f.isHostDown(task)
}

// hasFinished reports whether each replica of a stopped service has done its work, with any spec. A failure after that does not
// count: it is what a failed deploy leaves of a migration. The tasks are ordered newest first.
func hasFinished(service *object.Service, tasks []*object.Task) bool {
	if len(tasks) == 0 {
		return service.RestoredAsFinished
	}

	isFinished := map[string]bool{} // by replica
	for _, task := range slices.Backward(tasks) {
		hasFailed := task.Life().Latest.IsError()
		isFinished[task.Place()] = task.Finished() || (hasFailed && isFinished[task.Place()])
	}
	return !slices.Contains(slices.Collect(maps.Values(isFinished)), false)
}

// serviceProgress counts one service's replicas, given the tasks of its present spec.
func (f Facts) serviceProgress(service *object.Service, tasks []*object.Task) (progress api.ReplicaCount) {
	if service.Scheduled() {
		return progress // nobody waits for a scheduled job's runs
	}

	mode := service.Spec.Mode
	isGlobal := mode.Global != nil || mode.GlobalJob != nil
	isJob := mode.ReplicatedJob != nil || mode.GlobalJob != nil
	count := f.count(service, tasks)

	var unfinished []*object.Task
	stopConfirmed := false
	for _, r := range count.Replicas {
		if isGlobal && r.Missing() && !schedule.Available(f.Nodes[r.nodeID]) {
			continue // the host takes no new tasks, so there is nothing to wait for
		}

		progress.Wanted++
		progress.UnpauseCommand = cmp.Or(progress.UnpauseCommand, r.UnpauseCommand)
		if r.Unhealthy {
			progress.Unhealthy = api.TaskFailsHealthCheck
		}
		if slices.ContainsFunc(r.tasks, f.hasStarted) {
			progress.Started++
		}

		switch {
		case r.State == Completed:
			progress.Completed++
		case r.State == Serving && !isJob:
			progress.Running++
		case slices.ContainsFunc(r.tasks, f.isUnderWay):
			unfinished = append(unfinished, r.tasks...)
		case f.hasStoppedForGood(r.tasks) && !orchestrate.MayGetSecondChance(service, r.tasks[0]):
			progress.Stopped = true
			stopConfirmed = stopConfirmed || r.tasks[0].Ended() || !r.tasks[0].Wanted()
		}

		if !r.LastOOMKill.IsZero() {
			if progress.OOMKills == nil {
				progress.OOMKills = map[string]time.Time{}
			}
			progress.OOMKills[r.tasks[0].DockerID()] = r.LastOOMKill
		}
		if r.State == Failing {
			if progress.Restarts == nil {
				progress.Restarts = map[string]string{}
			}
			progress.Restarts[r.tasks[0].DockerID()] = r.Reason
		}
	}

	progress.StopUnconfirmed = progress.Stopped && !stopConfirmed
	progress.KeepsContainers = keepsContainers(count.Replicas)

	// So far, Wanted counts only the replicas that exist.
	switch {
	case service.Stopped: // it wants no others
	case isGlobal:
		progress.Wanted = max(progress.Wanted, 1) // a service that no host can take must not be ready with 0 of 0
	case isJob:
		progress.Wanted = int(*cmp.Or(mode.ReplicatedJob.TotalCompletions, mode.ReplicatedJob.MaxConcurrent))
	default:
		progress.Wanted = int(count.Wanted)
	}

	for _, task := range unfinished {
		if task.Status.SecondServer && f.isUnderWay(task) {
			progress.Refusal = task.Status.Err
		}
	}
	for _, r := range count.Replicas {
		progress.Portless = progress.Portless || (len(r.tasks) > 0 && r.tasks[0].Status.Portless)
		if len(r.tasks) > 0 && r.tasks[0].Version == service.Version {
			progress.StopsFirst = cmp.Or(progress.StopsFirst, untrusted.Line(r.tasks[0].Status.StopsFirst))
		}
	}
	progress.Awaited = f.awaitedTaskID(unfinished)
	return progress
}

// keepsContainers reports whether some replicas have ended, and the leader could let each one's task run again. A replica whose host is
// down needs an update instead.
func keepsContainers(replicas []Replica) (hasEnded bool) {
	for _, r := range replicas {
		if len(r.tasks) == 0 {
			continue
		}
		newest := r.tasks[0]
		if r.State == Down && !r.Unhealthy && r.UnpauseCommand == "" || newest.Ended() && !newest.Rules().KeepsContainer {
			return false
		}
		hasEnded = hasEnded || newest.Ended()
	}
	return hasEnded
}

// awaitedTaskID picks the task that best explains a wait: a task that finds no host, or else the oldest task that is under way.
// It returns "" if no task is under way.
func (f Facts) awaitedTaskID(tasks []*object.Task) string {
	tasks = slices.DeleteFunc(tasks, func(task *object.Task) bool { return !f.isUnderWay(task) })
	if len(tasks) == 0 {
		return ""
	}

	slices.SortFunc(tasks, object.Older)
	for _, task := range tasks {
		if task.Node == "" && task.Waiting != "" {
			return task.ID
		}
	}
	return tasks[0].ID
}

// isUnderWay reports whether a task may yet serve or complete.
func (f Facts) isUnderWay(task *object.Task) bool {
	return task.Wanted() && !task.Ended() && f.Outage(task) == ""
}

// hasStoppedForGood reports whether a replica's newest task has ended or is lost with its host, and the restart policy gives
// that task no successor.
func (f Facts) hasStoppedForGood(tasks []*object.Task) bool {
	if len(tasks) == 0 {
		return false
	}
	isLost := f.isHostDown(tasks[0]) && !f.Nodes[tasks[0].Node].Awaited
	isGone := tasks[0].Ended() || isLost
	return isGone && orchestrate.Finished(slices.SortedFunc(slices.Values(tasks), object.Older))
}

// hasStarted reports whether a task meets the condition service_started of depends_on.
func (f Facts) hasStarted(task *object.Task) bool {
	switch task.State() {
	case swarm.TaskStateComplete:
		return true
	case swarm.TaskStateFailed:
		// As in compose, a container that has crashed counts: it may crash until its dependent is up.
		return task.Status.Container != ""
	case swarm.TaskStateStarting:
		// A task enters this state before its container has a process.
		return f.isUnderWay(task) && (task.Status.PID > 0 || followsExit(task))
	}
	return f.Serves(task) || task.Unhealthy() && task.Wanted() && !f.isHostDown(task)
}
