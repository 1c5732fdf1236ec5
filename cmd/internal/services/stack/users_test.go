package stack

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

func TestPreviewJudgesNoRelease(t *testing.T) {
	data := object.Network{Network: swarm.Network{ID: "data"}}
	data.Spec.Labels = map[string]string{api.LabelStack: "shared"}
	state := &planning.State{Name: "shared", Networks: []object.Network{data}}
	for stack, isTemporary := range map[string]string{"shared": "", "shop": "", "pr-12": "true"} {
		service := swarm.Service{ID: stack}
		service.Spec.Name = stack + "_app"
		service.Spec.Labels = map[string]string{api.LabelStack: stack, api.LabelTemporary: isTemporary}
		service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
		service.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: data.ID}}
		state.Services = append(state.Services, service)
	}

	if specs := specsOfUsers(t.Context(), state); len(specs) != 1 || specs[0].Name != "shop_app" {
		t.Errorf("the release is judged by %+v", specs)
	}
}
