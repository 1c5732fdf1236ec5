package planning

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestPlanShowsSchedules(t *testing.T) {
	hourly := func(s *api.ReleaseService) { s.Spec.Labels[api.LabelSchedule] = "@hourly" }
	state := stackOf(swarm.TaskStateComplete, want("dump", nightly))
	p := NewPlan(state, releaseOf(want("dump", nightly, hourly), want("mail", nightly)), nil)

	for name, reason := range map[string]string{"dump": "~ schedule: @daily → @hourly", "mail": "+ schedule @daily"} {
		if got := p.Step(name).Reasons; !slices.Equal(got, []string{reason}) {
			t.Errorf("%s: got %q, want %q", name, got, reason)
		}
	}
}
