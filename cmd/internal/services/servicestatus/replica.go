package servicestatus

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// State is what a replica does, in a word for users.
type State string

// The states of a replica.
const (
	Serving   State = "serving"
	Completed State = "completed" // its work is done, for good or until its next turn
	Starting  State = "starting"
	Waiting   State = "waiting" // for a host, its data or its predecessor
	Failing   State = "failing" // it has exited, and will be tried again
	Stopped   State = "stopped" // it has no successor
	Down      State = "down"    // its host is gone, or could not report its end
)

// Replica is one slot of a service, or one host of a global service. Each update gives it a new task.
type Replica struct {
	Name, Host string
	State      State
	// Reason says why the replica is missing. For a serving replica, it explains CrashLooping or NotListening, or else why
	// the replica's next task does not take over.
	Reason       string
	Task         string // DockerID of the task whose output may explain Reason
	CrashLooping bool   // the replica keeps failing, whether or not it serves at the moment
	OutOfMemory  bool   // the kernel keeps killing its processes
	NotListening bool   // the replica serves, but not all of the service's HTTP routes
	// ClosedPorts are the routes' ports on which a serving replica does not listen.
	ClosedPorts []uint16
	// LastOOMKill is when the kernel last killed one of the replica's processes, or zero.
	LastOOMKill time.Time
	// HostOutOfMemory names the host of that kill, if the kill is recent and no limit explains it.
	HostOutOfMemory string
	// StackLimit is the memory limit of the replica's stack, in bytes, if that kill is recent and the limit has caused it.
	StackLimit int64
	// UnpauseCommand is set if the replica is missing because a user has paused it.
	UnpauseCommand string
	// StartCommand is set if the replica is missing because a user has stopped its container.
	StartCommand string
	// Unhealthy is set if the replica is missing because it fails its health check. Its container runs on.
	Unhealthy bool

	nodeID string         // only in a global service
	tasks  []*object.Task // newest first
}

// Missing reports whether the replica neither serves nor has completed.
func (r Replica) Missing() bool { return r.State != Serving && r.State != Completed }

// describeReplica derives a replica's state from its tasks, which are ordered newest first.
func (f Facts) describeReplica(name string, tasks []*object.Task) Replica {
	completed := slices.IndexFunc(tasks, isCompletedJobTask)
	serving := slices.IndexFunc(tasks, f.Serves)

	var r Replica
	switch {
	case len(tasks) == 0:
		r.State = Starting
	case completed >= 0:
		r = f.newReplica(tasks[completed], Completed, "")
	case serving >= 0:
		r = f.describeServing(tasks[:serving], tasks[serving])
	case tasks[0].Finished() || f.isBetweenRuns(tasks):
		r = f.newReplica(tasks[0], Completed, "")
	default:
		r = f.describeMissing(tasks[0], tasks[1:])
	}

	f.addRepeatedFailures(&r, tasks)
	r.Name = name
	r.Unhealthy = r.Missing() && len(tasks) > 0 && tasks[0].Unhealthy() && tasks[0].Wanted() && !f.isHostDown(tasks[0])
	r.Reason = api.PlainTaskError(r.Reason)
	r.tasks = tasks
	return r
}

// isBetweenRuns reports whether a periodic replica, which uses a long restart delay as a timer, has exited with 0 and only
// waits for that delay.
func (f Facts) isBetweenRuns(tasks []*object.Task) bool {
	newest := tasks[0]
	if newest.Rests() {
		return true // the task awaits its restart, or the leader has yet to create the next run's task
	}

	followsCompletedRun := len(tasks) > 1 && tasks[1].Rests()
	awaitsDelay := newest.Delay > 0 && newest.Desired == swarm.TaskStateReady
	hasObstacle := newest.Waiting != "" || newest.Status.Err != ""
	return followsCompletedRun && awaitsDelay && !hasObstacle && f.isUnderWay(newest)
}

// describeServing describes a replica that has a serving task. newer are the replica's tasks after that one.
func (f Facts) describeServing(newer []*object.Task, serving *object.Task) Replica {
	r := f.newReplica(serving, Serving, "")
	r.ClosedPorts = serving.Status.Closed

	hasFailed := func(t *object.Task) bool { return t.Exited() || followsExit(t) || t.Unhealthy() }
	successorIsStuck := len(newer) > 0 && (newer[0].Node == "" || slices.ContainsFunc(newer, hasFailed))
	switch {
	case successorIsStuck:
		successor := f.describeMissing(newer[0], newer[1:])
		r.Reason = successor.Reason
		r.Task = successor.Task
	case serving.Status.Err != "":
		r.NotListening = true
		r.Reason = serving.Status.Err
	}
	return r
}

// describeMissing describes a replica that has no serving task.
func (f Facts) describeMissing(newest *object.Task, older []*object.Task) Replica {
	followsCrash := len(older) > 0 && older[0].Exited() && !older[0].Rests()
	switch {
	case newest.Exited():
		return f.describeExit(newest, Stopped)
	case f.Outage(newest) != "":
		r := f.newReplica(newest, Down, f.Outage(newest))
		if !f.isHostDown(newest) { // otherwise the task's output is out of reach
			r.Task = newest.DockerID()
		}
		return r
	case newest.Ended() || !newest.Wanted():
		return f.newReplica(newest, Stopped, cmp.Or(newest.Status.Err, newest.Why))
	case f.isDaemonDown(newest):
		return f.newReplica(newest, Waiting, "the daemon on "+f.hostName(newest.Node)+" is down")
	case newest.Status.Err != "": // the host's storage does not admit the task yet
		return f.newReplica(newest, Waiting, newest.Status.Err)
	case followsExit(newest):
		return f.describeExit(newest, Failing)
	case len(older) > 0 && f.Outage(older[0]) != "":
		return f.describeAfterOutage(newest, older[0])
	case followsCrash && newest.Node != "" && newest.Status.Run == 0:
		return f.describeExit(older[0], Failing)
	case newest.Waiting != "":
		return f.newReplica(newest, Waiting, newest.Waiting)
	}

	r := f.newReplica(newest, Starting, newest.Status.Down)
	if newest.Status.Run == newest.Run {
		r.Reason = cmp.Or(r.Reason, replica.Run{Cause: newest.RestartCause}.Err())
	}
	if len(older) > 0 && newest.Status.Run == 0 { // a reboot may have ended the previous task
		r.Reason = cmp.Or(r.Reason, older[0].Status.Err)
	}
	if newest.State() == swarm.TaskStateStarting {
		r.Reason = cmp.Or(r.Reason, "its container has started, but is not ready yet")
		r.Task = newest.DockerID()
	}
	return r
}

// describeAfterOutage describes a replica whose newest task is to replace a task that went out of service, as on a dead host.
func (f Facts) describeAfterOutage(newest, lost *object.Task) Replica {
	if newest.Waiting == "" {
		return f.newReplica(newest, Starting, f.Outage(lost))
	}
	switch newest.WaitsFor {
	case object.WaitData, object.WaitHold, object.WaitPredecessor:
		return f.newReplica(newest, Waiting, newest.Waiting) // the leader's reason already names the host that matters
	}
	return f.newReplica(newest, Waiting, f.Outage(lost)+"; "+newest.Waiting)
}

// followsExit reports whether a task's present run is the restart after a crash.
func followsExit(task *object.Task) bool {
	exit, hasExited := task.Life().ExitBeforeRun()
	return hasExited && task.Rules().IsFailure(exit) && !task.Resumes()
}

// describeExit describes a replica by a task that has exited, or by the last exit of one that runs again.
func (f Facts) describeExit(task *object.Task, state State) Replica {
	why, dockerID := task.Status.Err, task.DockerID()
	if exit, exists := task.Life().LastExit(); exists && !task.Exited() {
		why, dockerID = exit.Err(), task.DockerIDOfRun(exit.Number)
	}
	r := f.newReplica(task, state, cmp.Or(why, "its program exited with code 0"))
	r.Task = dockerID
	return r
}

// unpauseCommand returns the command that resumes a paused replica, or "" if the replica is not paused.
func (f Facts) unpauseCommand(service *object.Service, r Replica) string {
	if !r.Missing() || len(r.tasks) == 0 {
		return ""
	}
	task := r.tasks[0]
	if !task.Status.Paused || !task.Wanted() || f.isHostDown(task) {
		return ""
	}

	stack := service.Spec.Labels[api.LabelStack]
	if stack != "" && task.Rules().InProject {
		return fmt.Sprintf("minictl compose -p %s unpause %s", untrusted.Word(stack), strings.TrimPrefix(service.Spec.Name, stack+"_"))
	}
	return fmt.Sprintf("minictl --node %s unpause %.12s", untrusted.Word(f.hostName(task.Node)), untrusted.Word(task.Status.Container))
}

// startCommand returns the command that starts a replica whose container a user has stopped, or "" for any other replica.
func startCommand(service *object.Service, r Replica) string {
	if r.State != Stopped || len(r.tasks) == 0 || !r.tasks[0].StoppedByUser() {
		return ""
	}
	stack := service.Spec.Labels[api.LabelStack]
	return fmt.Sprintf("minictl compose -p %s start %s", untrusted.Word(stack), strings.TrimPrefix(service.Spec.Name, stack+"_"))
}

// newReplica returns a replica on the task's host.
func (f Facts) newReplica(task *object.Task, state State, reason string) Replica {
	return Replica{Host: f.hostName(task.Host()), State: state, Reason: reason}
}

func isCompletedJobTask(task *object.Task) bool {
	return task.Iteration != nil && task.State() == swarm.TaskStateComplete
}
