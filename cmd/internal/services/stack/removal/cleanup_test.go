package removal

import (
	"context"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

func TestWhatOthersUseStays(t *testing.T) {
	serviceOf := func(stack, content string) (service swarm.Service) {
		service.Spec.Labels = map[string]string{api.LabelStack: stack}
		service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Secrets: []*swarm.SecretReference{{SecretName: content + "_key"}},
			Configs: []*swarm.ConfigReference{{ConfigName: content + "_conf"}},
		}
		return service
	}
	state := &planning.State{Name: "shared", Services: []swarm.Service{serviceOf("shared", "own"), serviceOf("shop", "common")}}
	divided := object.Network{Hubs: api.Hubs{"shared"}}
	divided.Spec.Name = "divided"
	state.Networks = append(state.Networks, divided)
	inUse := apierror.With(apierror.Forbidden("has active endpoints"), apierror.Detail{Code: api.CodeNetworkInUse})

	for name, tc := range map[string]struct {
		kind     planning.ObjectKind
		object   string
		refusal  error
		isExpiry bool
		want     string // in the report; empty for a failure
	}{
		"another's secret":       {kind: planning.KindSecret, object: "common_key", want: "Kept: used by shop"},
		"another's config":       {kind: planning.KindConfig, object: "common_conf", want: "Kept: used by shop"},
		"its own secret":         {kind: planning.KindSecret, object: "own_key", want: "Removed"},
		"a secret's namesake":    {kind: planning.KindConfig, object: "common_key", want: "Removed"},
		"a container's network":  {kind: planning.KindNetwork, object: "data", refusal: inUse, want: "Kept: used by a container"},
		"the same, in an expiry": {kind: planning.KindNetwork, object: "data", refusal: inUse, isExpiry: true},
		"a network with hubs":    {kind: planning.KindNetwork, object: "divided", want: "Kept: has hubs"},
		"a preview's with hubs":  {kind: planning.KindNetwork, object: "divided", isExpiry: true, want: "Removed"},
		"another refusal":        {kind: planning.KindNetwork, object: "data", refusal: apierror.Forbidden("no")},
	} {
		c := &cleanup{
			state: state, plan: &planning.RolloutPlan{IsExpiry: tc.isExpiry}, rollout: &api.StackRollout{},
			save: func(context.Context) error { return nil },
		}
		isRemoved := false
		err := c.removeUnlessUsed(t.Context(), "Object", planning.ObjectRef{Kind: tc.kind, Name: tc.object}, func() error {
			isRemoved = tc.refusal == nil
			return tc.refusal
		})

		var got string
		for _, line := range c.rollout.Report {
			got += line.Text
		}
		if got != tc.want || (err != nil) != (tc.want == "") || isRemoved != (tc.want == "Removed") {
			t.Errorf("%s: the report is %q, the error %v, removed: %t", name, got, err, isRemoved)
		}
	}
}
