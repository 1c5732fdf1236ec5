package stack

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func withDeclaredVolume(s *api.ReleaseService) {
	withData(s)
	s.Spec.TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions = &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: "shop"}}
}

func TestNameIsTakenWhileVolumesRemain(t *testing.T) {
	req := api.StackDeploy{Spec: releaseOf(want("db", withDeclaredVolume))}
	req.IsOtherProject = true
	s, d := newEmptyStacks(), deploymentOf(stackOf(swarm.TaskStateRunning), req)
	d.History.Rev, d.History.Source = 1, "desk:/acme/shop"

	for name, isFound := range map[string]bool{"shop_uploads": true, "data": true, "shopping_data": false} {
		if d.FindsVolumesOn([]object.Node{{Volumes: []volume.Instance{{Name: name}}}}) != isFound {
			t.Errorf("volume %s counts: %t", name, !isFound)
		}
	}
	if err := s.checkHazards(t.Context(), d, &api.StackPlan{}); err == nil || !strings.Contains(err.Error(), "desk:/acme/shop") {
		t.Errorf("another project's deploy: %v", err)
	}
	if err := checkMayExpire(d, object.Policy{}); err != nil {
		t.Errorf("the record alone refuses a preview: %v", err)
	}

	if err := s.freeNameWithoutVolumes(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	if err := s.checkHazards(t.Context(), d, &api.StackPlan{}); err != nil {
		t.Errorf("without volumes: %v", err)
	}
}
