package servicestatus

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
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

// A replica is in a crash loop if it failed loopFailures times within loopWindow, and last within loopCalm.
const (
	loopFailures = 3
	loopWindow   = 15 * time.Minute
	loopCalm     = 2 * time.Minute
)

// Replica is one slot of a service, or one host of a global service.
type Replica struct {
	Name, Host string
	State      State
	// Reason says why the replica is missing. For one that serves, it says why it is Looping or Deaf, or else why its successor does
	// not take over.
	Reason       string
	Task         string // ID of the task whose output may explain Why
	CrashLooping bool   // it serves at the moment, but keeps failing
	NotListening bool   // it serves, but not all of its routes
	// ClosedPorts are the routed ports on which it does not listen, although it serves.
	ClosedPorts []uint16

	node  string // ID, in a global service
	tasks []*object.Task
}

// Missing reports whether the replica neither serves nor has completed.
func (r Replica) Missing() bool { return r.State != Serving && r.State != Completed }

// replica describes a replica by its tasks.
func (f Facts) replica(name string, tasks []*object.Task) Replica {
	r := Replica{State: Starting}
	if i := slices.IndexFunc(tasks, done); i >= 0 {
		r = f.at(tasks[i], Completed, "")
	} else if i := slices.IndexFunc(tasks, f.Serves); i >= 0 {
		r = f.serving(tasks[:i], tasks[i], tasks[i+1:])
	} else if len(tasks) > 0 && (tasks[0].Finished() || f.resting(tasks)) {
		r = f.at(tasks[0], Completed, "")
	} else if len(tasks) > 0 {
		r = f.missing(tasks[0], tasks[1:])
	}

	r.Name, r.tasks = name, tasks
	return r
}

// resting reports whether a replica has done its work, and only waits for its restart delay.
func (f Facts) resting(tasks []*object.Task) bool {
	t := tasks[0]
	return t.Rests() || len(tasks) > 1 && tasks[1].Rests() &&
		t.Delay > 0 && t.Desired == swarm.TaskStateReady && t.Waiting == "" && t.Status.Err == "" && f.underway(t)
}

// serving describes a replica whose task t serves.
func (f Facts) serving(newer []*object.Task, t *object.Task, older []*object.Task) Replica {
	r := f.at(t, Serving, "")
	r.ClosedPorts = t.Status.Closed

	switch {
	case f.looping(t, older):
		r.Reason, r.Task, r.CrashLooping = older[0].Status.Err, older[0].ID, true
	case len(newer) > 0 && (newer[0].Node == "" || slices.ContainsFunc(newer, Exited)):
		next := f.missing(newer[0], newer[1:])
		r.Reason, r.Task = next.Reason, next.Task
	case t.Status.Err != "":
		r.Reason, r.NotListening = t.Status.Err, true
	}
	return r
}

// looping reports whether t follows a run of recent failures. Those of an earlier spec do not count, since the update may
// have cured them.
func (f Facts) looping(t *object.Task, older []*object.Task) bool {
	if len(older) < loopFailures || f.Now.Sub(older[0].Status.Time).Abs() > loopCalm {
		return false
	}
	return !slices.ContainsFunc(older[:loopFailures], func(o *object.Task) bool {
		return o.State() != swarm.TaskStateFailed || o.Version != t.Version || f.Now.Sub(o.Status.Time).Abs() > loopWindow
	})
}

// missing describes a replica without a serving task. t is its newest.
func (f Facts) missing(t *object.Task, older []*object.Task) Replica {
	switch {
	case Exited(t):
		return f.exit(t, Stopped)
	case f.Outage(t) != "":
		r := f.at(t, Down, f.Outage(t))
		if !f.hostDown(t) {
			r.Task = t.ID
		}
		return r
	case t.Ended() || !t.Wanted():
		return f.at(t, Stopped, cmp.Or(t.Status.Err, t.Why))
	case f.daemonDown(t):
		return f.at(t, Waiting, "the daemon on "+f.hostName(t.Node)+" is down")
	case t.Status.Err != "": // its host's storage does not admit it yet
		return f.at(t, Waiting, t.Status.Err)
	case len(older) > 0 && f.Outage(older[0]) != "":
		return f.afterOutage(t, older[0])
	case len(older) > 0 && Exited(older[0]) && !older[0].Rests() && t.Node != "":
		return f.exit(older[0], Failing)
	case t.Waiting != "":
		return f.at(t, Waiting, t.Waiting)
	}

	r := f.at(t, Starting, t.Status.Down)
	if len(older) > 0 { // a reboot may have ended it
		r.Reason = cmp.Or(r.Reason, older[0].Status.Err)
	}
	if t.State() == swarm.TaskStateStarting {
		r.Reason, r.Task = cmp.Or(r.Reason, "its container has started, but is not ready yet"), t.ID
	}
	return r
}

// afterOutage describes a replica whose task t is to replace one that went out of service.
func (f Facts) afterOutage(t, before *object.Task) Replica {
	switch {
	case t.Waiting == "":
		return f.at(t, Starting, f.Outage(before))
	case t.WaitsFor == object.WaitData, t.WaitsFor == object.WaitHold, t.WaitsFor == object.WaitPredecessor:
		return f.at(t, Waiting, t.Waiting) // the leader's reason names the host that matters
	}
	return f.at(t, Waiting, f.Outage(before)+"; "+t.Waiting)
}

// exit describes a replica by a task that has exited.
func (f Facts) exit(t *object.Task, state State) Replica {
	r := f.at(t, state, cmp.Or(t.Status.Err, "its program exited with code 0"))
	r.Task = t.ID
	return r
}

func (f Facts) at(t *object.Task, state State, why string) Replica {
	return Replica{Host: f.hostName(t.Host()), State: state, Reason: why}
}

// done reports whether a job's task has completed.
func done(t *object.Task) bool { return t.Iteration != nil && t.State() == swarm.TaskStateComplete }
