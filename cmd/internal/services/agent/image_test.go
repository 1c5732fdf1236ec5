package agent

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// registryOnly is a cluster without images, which records what it pulls.
type registryOnly struct{ pulled, auth string }

func (*registryOnly) ImageInspect(context.Context, string) (image.InspectResponse, error) {
	return image.InspectResponse{}, errdefs.ErrNotFound
}

func (*registryOnly) PullFromMembers(context.Context, string, api.Progress) (bool, error) {
	return false, nil
}

func (r *registryOnly) ImagePull(_ context.Context, ref, _, auth string, _ api.Progress) error {
	r.pulled, r.auth = ref, auth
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

func TestPullsWithCredentialsOfEitherForm(t *testing.T) {
	for _, stored := range []string{"joe", object.AuthOf([]byte("JOE"))} {
		r := &registryOnly{}
		a := &Agent{cfg: Config{Store: memstore.New(), Images: r}}
		a.cfg.Files.Source.Open = func(sealed []byte) ([]byte, error) { return bytes.ToLower(sealed), nil }

		task := &object.Task{Service: "web", Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "reg.example/app"}}}
		err := store.PutJSON(t.Context(), a.cfg.Store, nil, map[string]any{object.KeyService + "web": object.Service{Auth: stored}})
		if err := errors.Join(err, a.fetch(t.Context(), task)); err != nil || r.auth != "joe" {
			t.Errorf("%s: pulled as %q, %v", stored, r.auth, err)
		}
	}
}
