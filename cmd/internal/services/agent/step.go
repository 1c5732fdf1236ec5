package agent

import (
	"fmt"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// action is a runner's next step.
type action int

const (
	idle    action = iota // wait until the task or the container changes
	prepare               // pull the image, create the container
	start
	serve // add it to load balancing
	stop  // withdraw it from load balancing, drain it, stop it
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
}

// alive reports whether there is a process.
func (o observed) alive() bool {
	return o.state == container.StateRunning || o.state == container.StatePaused
}

// next compares a task's desired state with its container. It returns the action to take, and the status to report
// before taking it, if any.
func next(t *object.Task, o observed) (action, object.Status) {
	switch {
	case t.Ended():
		return idle, object.Status{}
	case !t.Wanted():
		return end(o)
	case o.id == "" && t.Status.Container != "":
		return idle, failed("", "the container was removed")
	case o.id == "":
		return prepare, newStatus(swarm.TaskStatePreparing, "preparing")
	case o.alive():
		return keep(o)
	case o.state == container.StateExited:
		return idle, exited(o)
	case t.Desired == swarm.TaskStateReady:
		return idle, newStatus(swarm.TaskStateReady, "prepared")
	}
	return start, newStatus(swarm.TaskStateStarting, "starting")
}

// end handles a task that is no longer wanted.
func end(o observed) (action, object.Status) {
	if o.alive() {
		return stop, object.Status{}
	}
	return idle, newStatus(swarm.TaskStateShutdown, "shutdown")
}

// keep handles a live container. The task is running once the container is healthy and load-balanced.
func keep(o observed) (action, object.Status) {
	switch {
	case o.health == container.Unhealthy:
		return stop, object.Status{}
	case o.health == container.Starting:
		return idle, newStatus(swarm.TaskStateStarting, "starting")
	case !o.served:
		return serve, newStatus(swarm.TaskStateStarting, "starting")
	}
	return idle, newStatus(swarm.TaskStateRunning, "started")
}

// exited returns docker's status for an exited container.
func exited(o observed) object.Status {
	if o.exit == 0 && o.why == "" {
		return newStatus(swarm.TaskStateComplete, "finished")
	}
	text := fmt.Sprintf("task: non-zero exit (%d)", o.exit)
	if o.why != "" {
		text += ": " + o.why
	}
	return failed("started", text)
}

func newStatus(state swarm.TaskState, message string) object.Status {
	return object.Status{State: state, Message: message}
}

func failed(message, why string) object.Status {
	return object.Status{State: swarm.TaskStateFailed, Message: message, Err: why}
}
