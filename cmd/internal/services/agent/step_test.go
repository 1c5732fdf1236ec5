package agent

import (
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestNext(t *testing.T) {
	t.Parallel()
	const created, running, exited = container.StateCreated, container.StateRunning, container.StateExited
	task := func(desired, told swarm.TaskState, c string) *object.Task {
		return &object.Task{Node: "n", Desired: desired, Status: object.Status{State: told, Container: c}}
	}

	const ready, run, shut = swarm.TaskStateReady, swarm.TaskStateRunning, swarm.TaskStateShutdown
	for what, c := range map[string]struct {
		task  *object.Task
		f     facts
		deed  deed
		state swarm.TaskState
		err   string
	}{
		"new":                    {task(run, "", ""), facts{}, prepare, swarm.TaskStatePreparing, ""},
		"prepared in advance":    {task(ready, swarm.TaskStatePreparing, ""), facts{id: "c", state: created}, rest, ready, ""},
		"its time has come":      {task(run, ready, "c"), facts{id: "c", state: created}, start, swarm.TaskStateStarting, ""},
		"not healthy yet":        {task(run, swarm.TaskStateStarting, "c"), facts{id: "c", state: running, health: container.Starting}, rest, swarm.TaskStateStarting, ""},
		"healthy":                {task(run, swarm.TaskStateStarting, "c"), facts{id: "c", state: running, health: container.Healthy}, serve, swarm.TaskStateStarting, ""},
		"served":                 {task(run, swarm.TaskStateStarting, "c"), facts{id: "c", state: running, served: true}, rest, run, ""},
		"unhealthy":              {task(run, run, "c"), facts{id: "c", state: running, served: true, health: container.Unhealthy}, stop, "", ""},
		"ended for its health":   {task(run, run, "c"), facts{id: "c", state: exited, exit: 137, why: "dockerexec: unhealthy container"}, rest, swarm.TaskStateFailed, "task: non-zero exit (137): dockerexec: unhealthy container"},
		"ended well":             {task(run, run, "c"), facts{id: "c", state: exited}, rest, swarm.TaskStateComplete, ""},
		"ended badly":            {task(run, run, "c"), facts{id: "c", state: exited, exit: 1}, rest, swarm.TaskStateFailed, "task: non-zero exit (1)"},
		"removed by hand":        {task(run, run, "c"), facts{}, rest, swarm.TaskStateFailed, "the container was removed"},
		"paused by hand":         {task(run, run, "c"), facts{id: "c", state: container.StatePaused, served: true}, rest, run, ""},
		"to end":                 {task(shut, run, "c"), facts{id: "c", state: running, served: true}, stop, "", ""},
		"ended as told":          {task(shut, run, "c"), facts{id: "c", state: exited, exit: 143}, rest, shut, ""},
		"to go before it began":  {task(swarm.TaskStateRemove, "", ""), facts{}, rest, shut, ""},
		"over and done with":     {task(run, swarm.TaskStateFailed, "c"), facts{id: "c", state: exited}, rest, "", ""},
		"a job runs to its end":  {task(swarm.TaskStateComplete, swarm.TaskStateStarting, "c"), facts{id: "c", state: running, served: true}, rest, run, ""},
		"over, though it is led": {task(shut, swarm.TaskStateFailed, "c"), facts{id: "c", state: exited}, rest, "", ""},
	} {
		deed, st := next(c.task, c.f)
		if deed != c.deed || st.State != c.state || st.Err != c.err {
			t.Errorf("%s: deed %d, %+v; want %d, %s, %q", what, deed, st, c.deed, c.state, c.err)
		}
	}
}
