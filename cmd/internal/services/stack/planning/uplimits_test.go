package planning

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func describeStarts(p Plan) string {
	var steps []string
	for _, st := range p {
		text := fmt.Sprint(st.Action, " ", st.Spec.Name, " ", st.Image())
		if st.Spec.Labels[api.LabelStopped] != "" {
			text += " stopped"
		}
		steps = append(steps, text)
	}
	return strings.Join(steps, ", ")
}

func TestNoStartStopsOnlyWhatWouldStart(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("same"), want("changed"), asStopped(want("off")), asStopped(want("again")))
	release := releaseOf(want("same"), want("changed", imageOf("app:2")), want("off"), want("again"), want("new"))
	p := NewPlan(state, release, nil, "again")
	p.LeaveStopped(state)

	const expected = "keep same app:1, update changed app:2 stopped, keep off app:1 stopped, update again app:1 stopped, create new app:1 stopped"
	if got := describeStarts(p); got != expected {
		t.Errorf("got %s\nwant %s", got, expected)
	}
	for _, service := range release.Services {
		if service.Spec.Labels[api.LabelStopped] != "" {
			t.Errorf("a rollback to the release would stop %s", service.Spec.Name)
		}
	}
}

func TestNoRecreateOnlyCreatesStartsAndScales(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("changed"), want("more"), asStopped(want("off")))
	next := imageOf("app:2")
	release := releaseOf(want("changed", next), want("more", next, scaled(3)), want("off", next), want("new", next))
	p := NewPlan(state, WithExistingSpecs(state, *release, nil), nil)

	const expected = "keep changed app:1, update more app:1, update off app:1, create new app:2"
	if got := describeStarts(p); got != expected || ReplicasOf(p.Step("more").Spec) != 3 {
		t.Errorf("got %s\nwant %s", got, expected)
	}
}
