package compose

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func TestAbortRules(t *testing.T) {
	exit := func(service string, state swarm.TaskState, code int) swarm.Task {
		ended := task(fmt.Sprint(service, state, code), 1, "up", state)
		ended.ServiceID = service
		ended.Status.ContainerStatus.ExitCode = code
		return ended
	}
	const complete, failed, shutdown = swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateShutdown
	onExit, onFailure, fromTests := abortRule{onExit: true}, abortRule{onFailure: true}, abortRule{codeFrom: "tests"}
	migrate := named("migrate")
	migrate.Service.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}

	for name, tt := range map[string]struct {
		rule    abortRule
		exits   []swarm.Task
		trigger string
		code    int
	}{
		"first exit":           {onExit, []swarm.Task{exit("tests", complete, 0), exit("db", shutdown, 143)}, "tests", 0},
		"first failure":        {onFailure, []swarm.Task{exit("db", complete, 0), exit("tests", failed, 3)}, "tests", 3},
		"no failure":           {onFailure, []swarm.Task{exit("tests", complete, 0)}, "", 0},
		"not watched":          {onExit, []swarm.Task{exit("other", failed, 2)}, "", 0},
		"could not start":      {onExit, []swarm.Task{exit("tests", swarm.TaskStateRejected, 0)}, "tests", 1},
		"after a migration":    {fromTests, []swarm.Task{exit("migrate", complete, 0), exit("tests", failed, 7)}, "tests", 7},
		"failed migration":     {fromTests, []swarm.Task{exit("migrate", failed, 4)}, "migrate", 4},
		"stopped by the abort": {fromTests, []swarm.Task{exit("db", failed, 2), exit("tests", shutdown, 143)}, "db", 143},
		"never ran":            {fromTests, []swarm.Task{exit("db", complete, 0), exit("tests", shutdown, 0)}, "db", 1},
	} {
		earlier := []swarm.Task{exit("tests", failed, 99)}
		tracker := newExitTracker(tt.rule, []service{named("db"), migrate, named("tests")}, earlier)
		trigger := ""
		for i := range tt.exits {
			if tracker.observe(append(earlier, tt.exits[:i+1]...)) {
				trigger = tracker.trigger.service.name
			}
		}

		code := 0
		if result, ok := errors.AsType[*console.ExitError](tracker.result()); ok {
			code = result.Code
		}
		if trigger != tt.trigger || code != tt.code {
			t.Errorf("%s: ended by %q with %d, want %q and %d", name, trigger, code, tt.trigger, tt.code)
		}
	}
}

func TestLostServiceIsNoSuccess(t *testing.T) {
	tests := named("tests")
	tracker := newExitTracker(abortRule{onExit: true}, []service{tests}, nil)
	onDeadHost := tests
	onDeadHost.Stopped = true
	if tracker.lostService([]service{tests}) != "" || tracker.lostService(nil) != "tests" || tracker.lostService([]service{onDeadHost}) != "tests" {
		t.Error("want only a removed service, and one that has stopped without an exit, to be lost")
	}
}

func TestAbortFollowsATaskThatKeepsItsContainer(t *testing.T) {
	const running, failed, shutdown = swarm.TaskStateRunning, swarm.TaskStateFailed, swarm.TaskStateShutdown
	at := func(created int64, state swarm.TaskState, code, exits int) []swarm.Task {
		web := task("t", 1, "up", state)
		web.CreatedAt = time.Unix(created, 0)
		web.Status.ContainerStatus.ExitCode = code
		web.Labels = map[string]string{api.LabelExits: api.TaskExits{Count: exits, Code: 7, Err: "task: non-zero exit (7)"}.Label()}
		return []swarm.Task{web}
	}

	for name, tt := range map[string]struct {
		before, after []swarm.Task
		code          int // 0 if nothing has exited
	}{
		"an earlier crash":       {at(1, running, 0, 1), at(1, running, 0, 1), 0},
		"a crash and a restart":  {at(1, running, 0, 1), at(1, running, 0, 2), 7},
		"a crash and a stop":     {nil, at(1, shutdown, 143, 1), 7},
		"an earlier end":         {at(1, failed, 7, 1), at(1, failed, 7, 1), 0},
		"a second start":         {at(1, failed, 7, 1), at(2, running, 0, 1), 0},
		"a second start and end": {at(1, shutdown, 0, 0), at(2, shutdown, 143, 0), 143},
	} {
		tracker := newExitTracker(abortRule{codeFrom: "web"}, []service{named("web")}, tt.before)
		code := 0
		if tracker.observe(tt.after) {
			code = tracker.selected.resultCode()
		}
		if code != tt.code {
			t.Errorf("%s: got %d, want %d", name, code, tt.code)
		}
	}
}
