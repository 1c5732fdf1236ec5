package stack

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

func TestRollbackWithoutItsUploadIsRefused(t *testing.T) {
	var worker api.ReleaseService
	worker.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
		Image: "nginx", Mounts: []mount.Mount{{Type: mount.TypeImage, Source: "public:upload"}},
	}
	release := &api.ReleaseSpec{Services: []api.ReleaseService{worker}}

	s := &Stacks{IsImageLost: func(context.Context, string) bool { return true }}
	err := s.checkImagesExist(t.Context(), &planning.State{Name: "shop"}, planning.Target{Release: release, ToApply: release, RollbackTo: 2})
	if !strings.Contains(fmt.Sprint(err), "no host has the image public:upload of release 2") {
		t.Errorf("got %v", err)
	}
}
