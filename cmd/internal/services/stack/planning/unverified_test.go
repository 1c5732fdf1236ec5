package planning

import (
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// planWeb plans a deploy of the service web with an image.
func planWeb(state *State, h *records.History, image string) *Deployment {
	UpdateUnverified(h, state)
	release := releaseOf(want("web", imageOf(image)))
	return &Deployment{History: h, State: state, Target: Target{Release: release}, Steps: NewPlan(state, release, nil)}
}

// createWeb does what compose create does.
func createWeb(state *State, h *records.History, image string) {
	d := planWeb(state, h, image)
	d.Req.Limits.NoStart = true
	d.Steps.LeaveStopped(state)
	number, _ := d.RecordRelease(time.Unix(0, 1)) // after the first task, and before the second
	state.storeService(d.Steps[0].ReleaseService)
	h.Rollout = &api.StackRollout{Release: number}
	h.SetRolloutState(api.ReleaseDeployed)
}

func TestRollbacksSkipWhatHasNeverWorked(t *testing.T) {
	for outcome, expected := range map[swarm.TaskState]string{
		"":                      "app:1", // never started
		swarm.TaskStateFailed:   "app:1",
		swarm.TaskStateStarting: "app:1",
		swarm.TaskStateRunning:  "app:2",
		swarm.TaskStateShutdown: "app:2",
	} {
		state := stackOf(swarm.TaskStateRunning, want("web"))
		h := records.NewHistory("shop")
		h.AddRelease(api.Release{State: api.ReleaseDeployed}, releaseOf(want("web")))
		for i := range api.ReleasesKept {
			createWeb(state, h, fmt.Sprint("broken:", i))
		}
		createWeb(state, h, "app:2")
		if outcome != "" {
			state.storeService(want("web", imageOf("app:2")))
			state.addTask("web", outcome)
		}

		restore := Plan{{Action: update, ReleaseService: planWeb(state, h, "app:3").PlanRollback().Restore[0]}}
		if got := describeStarts(restore); got != "update web "+expected {
			t.Errorf("after a task in state %q, a failed deploy does %s, want %s", outcome, got, expected)
		}

		createWeb(state, h, "app:3")
		if got := h.Specs[h.RollbackTarget().Number].Service("web").Image(); got != expected {
			t.Errorf("after a task in state %q, stack rollback goes to %s, want %s", outcome, got, expected)
		}
	}
}
