package stack

import (
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestNoDirectChangeEscapesTheLimits(t *testing.T) {
	inside := want("web", func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Labels = s.Spec.Labels })
	unlabelled := want("web")
	ofNoStack := want("web", func(s *api.ReleaseService) { s.Spec.Labels = nil })
	limited := stacksWithPolicy(t, "shop", api.StackPolicy{Limits: api.StackLimits{Pids: 5}}).Direct()

	for name, c := range map[string]struct {
		before, after api.ReleaseService
		isRefused     bool
	}{
		"the label stays":           {inside, inside, false},
		"the label is removed":      {inside, unlabelled, true},
		"a service joins the stack": {ofNoStack, unlabelled, true},
		"the label was missing":     {unlabelled, unlabelled, false},
	} {
		if err := limited.checkUpdate(t.Context(), c.before.Spec, c.after.Spec); errdefs.IsConflict(err) != c.isRefused {
			t.Errorf("%s: %v", name, err)
		}
		if err := newEmptyStacks().Direct().checkUpdate(t.Context(), c.before.Spec, c.after.Spec); err != nil {
			t.Errorf("%s, without limits: %v", name, err)
		}
	}
}
