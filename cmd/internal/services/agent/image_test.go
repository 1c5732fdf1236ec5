package agent

import (
	"context"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// registryOnly is a cluster without images, which records what it pulls.
type registryOnly struct{ pulled string }

func (*registryOnly) ImageInspect(context.Context, string) (image.InspectResponse, error) {
	return image.InspectResponse{}, errdefs.ErrNotFound
}

func (*registryOnly) PullFromMembers(context.Context, string, api.Progress) (bool, error) {
	return false, nil
}

func (r *registryOnly) ImagePull(_ context.Context, ref, _, _ string, _ api.Progress) error {
	r.pulled = ref
	return nil
}

func TestBareNamePullsOnlyLatest(t *testing.T) {
	r := &registryOnly{}
	a := &Agent{cfg: Config{Store: memstore.New(), Images: r}}
	err := a.fetch(t.Context(), &object.Task{Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "reg.example/app"}}})
	if err != nil || r.pulled != "reg.example/app:latest" {
		t.Errorf("pulled %q, %v", r.pulled, err)
	}
}
