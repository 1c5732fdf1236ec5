package planning

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"
)

func TestOnlyTheSameSpecIsForcedOnAPausedUpdate(t *testing.T) {
	for image, isForced := range map[string]bool{"app:1": false, "app:2": true} {
		state := stackOf(swarm.TaskStateRunning, want("web", imageOf("app:2")))
		state.Service("web").UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}

		desired := want("web", imageOf(image))
		got := NewPlan(state, releaseOf(desired), nil).Step("web").Spec
		if hasCounter := got.TaskTemplate.ForceUpdate > 0; hasCounter != isForced {
			t.Errorf("to %s: the replicas are restarted by a counter: %v, want %v", image, hasCounter, isForced)
		}
	}
}
