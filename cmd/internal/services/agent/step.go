package agent

import (
	"cmp"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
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

// observed is the state of a task's container.
type observed struct {
	id     string // empty: there is none
	state  container.ContainerState
	health container.HealthStatus
	pid    int
	exit   int
	why    string // why the runner stopped the container
	served bool

	started, finished time.Time
	restartCount      int
	mounts            []container.MountPoint

	// These are set while the container is unhealthy.
	check      *runtime.Check
	healthLine string // for its log

	oom         bool // the kernel killed a process for lack of memory
	stopped     bool // it was told to stop
	interrupted bool // its host went down under it
	hostLeaves  bool // its host is leaving the cluster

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
	case t.Ended() && t.Retired && o.id != "":
		return remove, object.Status{}
	case t.Ended():
		return idle, object.Status{}
	case !t.Wanted():
		return end(o)
	case o.id == "" && object.Rank(t.Status.State) > object.Rank(swarm.TaskStateReady): // one that never ran is made again
		return idle, failed("", "the container was removed")
	case o.id == "", o.state == container.StateExited && isRevived(t):
		return prepare, newStatus(swarm.TaskStatePreparing, "preparing")
	case o.alive():
		return keep(o, t.Lasting)
	case o.state == container.StateExited:
		return idle, exited(o)
	case t.Desired == swarm.TaskStateReady:
		return idle, newStatus(swarm.TaskStateReady, "prepared")
	}
	return start, newStatus(swarm.TaskStateStarting, "starting")
}

// isRevived reports whether the leader has revived a task, and its host has yet to prepare for that.
func isRevived(t *object.Task) bool {
	return t.Run > 0 && object.Rank(t.Status.State) < object.Rank(swarm.TaskStateReady)
}

// end handles a task that is no longer wanted.
func end(o observed) (action, object.Status) {
	if o.active() {
		return stop, object.Status{}
	}
	return idle, newStatus(swarm.TaskStateShutdown, "shutdown")
}

// keep handles a live container. The task is running once the container is healthy and load-balanced.
func keep(o observed, isLasting bool) (action, object.Status) {
	switch {
	case o.why != "":
		return stop, object.Status{}
	case o.health == container.Unhealthy && isLasting:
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
		return cmp.Or(o.why, "it is being stopped")
	case o.state == container.StatePaused:
		return object.DownPaused
	case next == balanceUnhealthy:
		return api.TaskFailsHealthCheck
	case o.alive() && o.served:
		return ""
	}
	return was
}

// exited returns docker's status for an exited container. Only a program that ends by itself has completed, and one that
// its host took down has not failed.
func exited(o observed) object.Status {
	why := o.why
	switch {
	case o.interrupted:
		return object.Status{State: swarm.TaskStateShutdown, Message: "shutdown", Err: "its host went down"}
	case o.hostLeaves:
		return object.Status{State: swarm.TaskStateShutdown, Message: "shutdown", Err: "its host is leaving the cluster"}
	case why != "" && o.exit == 0: // it has obeyed the stop signal
		return failed("started", why)
	case why != "":
	case o.oom && o.exit != 0:
		why = api.TaskOutOfMemory
	case o.exit == 0 && o.stopped:
		return failed("started", "the container was stopped")
	case o.exit == 0:
		return newStatus(swarm.TaskStateComplete, "finished")
	}

	text := fmt.Sprintf("task: non-zero exit (%d)", o.exit)
	if why != "" {
		text += ": " + why
	}
	return failed("started", text)
}

func newStatus(state swarm.TaskState, message string) object.Status {
	return object.Status{State: state, Message: message}
}

func failed(message, why string) object.Status {
	return object.Status{State: swarm.TaskStateFailed, Message: message, Err: why}
}
