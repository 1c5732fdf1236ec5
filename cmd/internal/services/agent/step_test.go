package agent

import (
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

func TestNext(t *testing.T) {
	t.Parallel()
	const created, running, exited = container.StateCreated, container.StateRunning, container.StateExited
	task := func(desired, reported swarm.TaskState, c string) *object.Task {
		return &object.Task{Node: "n", Desired: desired, Status: object.Status{State: reported, Container: c}}
	}

	const ready, run, shut = swarm.TaskStateReady, swarm.TaskStateRunning, swarm.TaskStateShutdown
	for what, c := range map[string]struct {
		task   *object.Task
		f      observed
		action action
		state  swarm.TaskState
		err    string
	}{
		"new":                       {task(run, "", ""), observed{}, prepare, swarm.TaskStatePreparing, ""},
		"prepared in advance":       {task(ready, swarm.TaskStatePreparing, ""), observed{id: "c", state: created}, idle, ready, ""},
		"its time has come":         {task(run, ready, "c"), observed{id: "c", state: created}, start, swarm.TaskStateStarting, ""},
		"not healthy yet":           {task(run, swarm.TaskStateStarting, "c"), observed{id: "c", state: running, health: container.Starting}, idle, swarm.TaskStateStarting, ""},
		"healthy":                   {task(run, swarm.TaskStateStarting, "c"), observed{id: "c", state: running, health: container.Healthy}, serve, swarm.TaskStateStarting, ""},
		"served":                    {task(run, swarm.TaskStateStarting, "c"), observed{id: "c", state: running, served: true}, idle, run, ""},
		"unhealthy":                 {task(run, run, "c"), observed{id: "c", state: running, served: true, health: container.Unhealthy, fault: fault{cause: replica.Unhealthy}}, stop, "", ""},
		"ended well for its health": {task(run, run, "c"), observed{id: "c", state: exited, fault: fault{cause: replica.Unhealthy}}, idle, swarm.TaskStateFailed, "dockerexec: unhealthy container"},
		"ended for its health":      {task(run, run, "c"), observed{id: "c", state: exited, exit: 137, fault: fault{cause: replica.Unhealthy}}, idle, swarm.TaskStateFailed, "task: non-zero exit (137): dockerexec: unhealthy container"},
		"ended well":                {task(run, run, "c"), observed{id: "c", state: exited}, idle, swarm.TaskStateComplete, ""},
		"ended badly":               {task(run, run, "c"), observed{id: "c", state: exited, exit: 1}, idle, swarm.TaskStateFailed, "task: non-zero exit (1)"},
		"ended by a reboot":         {task(run, run, "c"), observed{id: "c", state: exited, interrupted: true}, idle, shut, "its host went down"},
		"stopped by hand":           {task(run, run, "c"), observed{id: "c", state: exited, stopped: true}, idle, swarm.TaskStateFailed, "the container was stopped"},
		"out of memory":             {task(run, run, "c"), observed{id: "c", state: exited, exit: 137, oom: true}, idle, swarm.TaskStateFailed, "task: non-zero exit (137): out of memory"},
		"over, but it runs":         {task(shut, swarm.TaskStateOrphaned, "c"), observed{id: "c", state: running}, stop, "", ""},
		"removed by hand":           {task(run, run, "c"), observed{}, idle, swarm.TaskStateFailed, "the container was removed"},
		"paused by hand":            {task(run, run, "c"), observed{id: "c", state: container.StatePaused, served: true}, idle, run, ""},
		"to end":                    {task(shut, run, "c"), observed{id: "c", state: running, served: true}, stop, "", ""},
		"ended as told":             {task(shut, run, "c"), observed{id: "c", state: exited, exit: 143}, idle, shut, ""},
		"to go before it began":     {task(swarm.TaskStateRemove, "", ""), observed{}, idle, shut, ""},
		"over and done with":        {task(run, swarm.TaskStateFailed, "c"), observed{id: "c", state: exited}, idle, "", ""},
		"a job runs to its end":     {task(swarm.TaskStateComplete, swarm.TaskStateStarting, "c"), observed{id: "c", state: running, served: true}, idle, run, ""},
		"over, though it is led":    {task(shut, swarm.TaskStateFailed, "c"), observed{id: "c", state: exited}, idle, "", ""},
	} {
		action, st := next(c.task, c.f)
		if action != c.action || st.State != c.state || st.Err != c.err {
			t.Errorf("%s: deed %d, %+v; want %d, %s, %q", what, action, st, c.action, c.state, c.err)
		}
	}
}
