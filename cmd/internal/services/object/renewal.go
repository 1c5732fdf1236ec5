package object

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// Swarm's clients expect a new task, with an ID and a container of its own, at each restart. The stored task stays the same: its host
// renews the container, and Docker's API shows each container as a task. This file has that view.

// Renewal says when a task's host has replaced the task's container. It is zero for the first container.
type Renewal struct {
	Run  int       `json:"run"`  // the first in the new container
	Time time.Time `json:"time"` // by the host's clock
}

// EarlierContainer is one that a Renewal has replaced. It is kept for its log.
type EarlierContainer struct {
	ID       string      `json:"id"`
	Renewal  Renewal     `json:"renewal,omitzero"`
	Exit     replica.Run `json:"exit"`
	Networks []Attached  `json:"networks,omitempty"`
}

// DockerID returns the ID under which Docker's API, labels and templates show the task with its present container.
func (t *Task) DockerID() string { return t.dockerID(t.Status.Renewal) }

func (t *Task) dockerID(renewal Renewal) string {
	if renewal.Run == 0 {
		return t.ID
	}
	hash := sha256.Sum256(fmt.Appendf(nil, "%s/%d", t.ID, renewal.Run))
	return formatID([16]byte(hash[:16]))
}

// DockerIDOfRun returns the DockerID that the task had during a run. If that run's container has left the history, it returns that of
// the next one.
func (t *Task) DockerIDOfRun(number int) string {
	for _, earlier := range t.History() {
		if number <= earlier.Exit.Number {
			return t.dockerID(earlier.Renewal)
		}
	}
	return t.DockerID()
}

// History returns the earlier containers that the leader keeps in the history, oldest first.
func (t *Task) History() []EarlierContainer {
	return slices.DeleteFunc(slices.Clone(t.Status.Earlier), t.HasForgotten)
}

// HasForgotten reports whether an earlier container has left the history, and is to be removed.
func (t *Task) HasForgotten(earlier EarlierContainer) bool {
	return earlier.Renewal.Run < t.HistoryFrom
}

// DockerTasks returns the tasks as Swarm would have them: one for each container. They differ by DockerID, and must not be stored.
func DockerTasks(tasks ...*Task) []*Task {
	out := make([]*Task, 0, len(tasks))
	for _, t := range tasks {
		for _, earlier := range t.History() {
			out = append(out, t.endedIn(earlier))
		}
		out = append(out, t.inPresentContainer())
	}
	return out
}

// endedIn returns the task as it would be if it had ended with an earlier container.
func (t *Task) endedIn(earlier EarlierContainer) *Task {
	ended := t.createdAt(earlier.Renewal)
	ended.Why, ended.Waiting, ended.WaitsFor, ended.Lost = "", "", "", false
	if t.Desired != swarm.TaskStateRemove {
		ended.Desired = swarm.TaskStateShutdown
	}

	ended.Status = EndStatus(earlier.Exit)
	st := &ended.Status
	st.Node, st.Rev = t.Node, t.Status.Rev
	st.Container, st.Renewal, st.Networks = earlier.ID, earlier.Renewal, earlier.Networks
	st.Run, st.Started, st.ExitCode = earlier.Exit.Number, earlier.Exit.Ready, earlier.Exit.ExitCode
	st.Exits, st.ExitCount = []replica.Run{earlier.Exit}, 1
	return ended
}

// inPresentContainer returns the task without what has happened in its earlier containers.
func (t *Task) inPresentContainer() *Task {
	renewal := t.Status.Renewal
	if renewal.Run == 0 {
		return t
	}

	present := t.createdAt(renewal)
	present.Status.Earlier = nil
	present.Status.Exits = t.Life().ExitsSince(renewal.Run)
	present.Status.ExitCount = len(present.Status.Exits)
	if t.AwaitsRestart() && t.Status.Run == renewal.Run { // as Swarm's next task is during the restart's delay
		present.Desired = swarm.TaskStateReady
		present.Status.State, present.Status.Message = swarm.TaskStateReady, "prepared"
	}
	return present
}

// createdAt returns a copy of the task that dates from a renewal. Clients sort tasks by that date, and a host's clock may be behind.
func (t *Task) createdAt(renewal Renewal) *Task {
	out := *t
	out.Created = t.Created.Add(time.Duration(renewal.Run))
	if renewal.Time.After(out.Created) {
		out.Created = renewal.Time
	}
	return &out
}

// EndStatus returns docker's status for a task that ends with a run.
func EndStatus(run replica.Run) Status {
	st := Status{State: run.TaskState(), Message: "started", Cause: run.Cause, Err: run.Err(), Time: run.End}
	switch st.State {
	case swarm.TaskStateComplete:
		st.Message = "finished"
	case swarm.TaskStateShutdown:
		st.Message = "shutdown"
	}
	return st
}

// DockerTask returns the one of DockerTasks that has a DockerID, or nil. A container's LabelTaskID is such an ID.
func (v *View) DockerTask(id string) *Task {
	if t := v.Tasks[id]; t != nil && t.Status.Renewal.Run == 0 {
		return t
	}
	for _, stored := range v.Tasks {
		if stored.Status.Renewal.Run == 0 {
			continue
		}
		for _, t := range DockerTasks(stored) {
			if t.DockerID() == id {
				return t
			}
		}
	}
	return nil
}
