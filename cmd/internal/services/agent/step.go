package agent

import (
	"cmp"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	runtime "github.com/minictl/minictl/runtime/container"
)

// action is a runner's next step.
type action int

const (
	idle    action = iota // wait until the task or the container changes
	prepare               // pull the image, create the container
	start
	serve            // add it to load balancing
	balanceUnhealthy // withdraw it from load balancing, unless it is the last replica
	stop             // withdraw it from load balancing, drain it, stop it
	remove
)

// fault is a reason for which a runner stops a container, although its task may be wanted. It is zero if there is none.
type fault struct {
	cause replica.Cause
	why   string
}

func (f fault) exists() bool { return f.cause != "" }

// observed is the state of a task's container.
type observed struct {
	id     string // empty: there is none
	state  container.ContainerState
	health container.HealthStatus
	pid    int
	exit   int
	fault  fault // for which the runner stops the container
	served bool

	started, finished time.Time
	mounts            []container.MountPoint

	// These are set while the container is unhealthy.
	check      *runtime.Check
	healthLine string // for its log

	oom         bool  // the kernel killed a process for lack of memory
	stackLimit  int64 // the stack's memory limit, if that was the cause
	stopped     bool  // it was told to stop
	interrupted bool  // its host went down under it
	hostLeaves  bool  // its host is leaving the cluster

	stoppedByUser  bool
	startRequested bool
	inCommand      bool // a user's restart or removal is at work on it
}

// alive reports whether there is a process.
func (o observed) alive() bool {
	return o.state == container.StateRunning || o.state == container.StatePaused
}

// active reports whether there is a process, or the runner has announced the next.
func (o observed) active() bool { return o.alive() || o.state == container.StateRestarting }

// next compares a task's desired state with its container. It returns the action to take, and the status to report
// before taking it, if any.
func next(t *object.Task, o observed) (action, object.Status) {
	switch {
	case t.Ended() && o.active(): // given up while this host was away, or started by hand: it may have a successor
		return stop, object.Status{}
	case t.Ended() && t.Retired && (o.id != "" || len(t.Status.Earlier) > 0):
		return remove, object.Status{}
	case t.Ended():
		return idle, object.Status{}
	case !t.Wanted():
		return end(o)
	case o.id == "" && t.AwaitsRestart() && !t.Rules().KeepsContainer:
		return prepare, object.Status{}
	case o.id == "" && object.Rank(t.Status.State) > object.Rank(swarm.TaskStateReady): // one that never ran is made again
		return idle, object.EndStatus(o.run())
	case o.id == "", o.state == container.StateExited && isNewRun(t):
		return prepare, newStatus(swarm.TaskStatePreparing, "preparing")
	case o.alive():
		return keep(o, t.Rules())
	case o.state == container.StateExited:
		return idle, object.EndStatus(o.run())
	case t.Desired == swarm.TaskStateReady:
		return idle, newStatus(swarm.TaskStateReady, "prepared")
	}
	return start, newStatus(swarm.TaskStateStarting, "starting")
}

// isNewRun reports whether the leader has permitted a task another run, and its host has yet to prepare for that.
func isNewRun(t *object.Task) bool {
	return t.Run > 0 && object.Rank(t.Status.State) < object.Rank(swarm.TaskStateReady)
}

// end handles a task that is no longer wanted.
func end(o observed) (action, object.Status) {
	if o.active() {
		return stop, object.Status{}
	}
	return idle, object.EndStatus(replica.Run{Cause: replica.Shutdown})
}

// keep handles a live container. The task is running once the container is healthy and load-balanced.
func keep(o observed, rules replica.Rules) (action, object.Status) {
	switch {
	case o.fault.exists():
		return stop, object.Status{}
	case o.health == container.Unhealthy && rules.RunsOnWhenUnhealthy:
		return balanceUnhealthy, newStatus(swarm.TaskStateStarting, "starting")
	case o.health == container.Starting, o.health == container.Unhealthy:
		return idle, newStatus(swarm.TaskStateStarting, "starting")
	case !o.served:
		return serve, newStatus(swarm.TaskStateStarting, "starting")
	}
	return idle, newStatus(swarm.TaskStateRunning, "started")
}

// down returns why a task does not serve when the runner is about to take an action. was is the last answer.
func down(next action, o observed, was string) string {
	switch {
	case next == stop:
		return cmp.Or(o.fault.why, "it is being stopped")
	case o.state == container.StatePaused:
		return "its container is paused"
	case next == balanceUnhealthy:
		return api.TaskFailsHealthCheck
	case o.alive() && o.served:
		return ""
	}
	return was
}

// run returns how a container has ended. Only a program that ends by itself has completed, and one that its host took
// down has not failed.
func (o observed) run() replica.Run {
	run := replica.Run{Start: o.started, ExitCode: o.exit}
	switch {
	case o.id == "":
		run.Cause = replica.Removed
	case o.interrupted:
		run.Cause = replica.HostDown
	case o.hostLeaves:
		run.Cause = replica.HostLeft
	case o.fault.exists():
		run.Cause, run.Detail = o.fault.cause, o.fault.why
	case o.exit != 0 && o.oom:
		run.Cause = replica.OutOfMemory
	case o.exit != 0:
		run.Cause = replica.Crashed
	case o.stopped:
		run.Cause = replica.Signalled
	default:
		run.Cause = replica.Completed
	}
	return run
}

func newStatus(state swarm.TaskState, message string) object.Status {
	return object.Status{State: state, Message: message}
}
