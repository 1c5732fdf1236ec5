package planning

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestRollbackOfARenameNamesTheData(t *testing.T) {
	writer := func(name, image string) api.ReleaseService {
		container := &swarm.ContainerSpec{Image: image, Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/d"}}}
		names := swarm.Annotations{Name: name, Labels: map[string]string{api.LabelStack: "shop"}}
		return api.ReleaseService{Spec: swarm.ServiceSpec{Annotations: names, TaskTemplate: swarm.TaskSpec{ContainerSpec: container}}}
	}
	later := writer("shop_pg", "postgres:18")
	state := &State{Name: "shop", Services: []swarm.Service{{Spec: later.Spec}}}

	for image, isNamed := range map[string]bool{"postgres:17": true, "postgres:18": false} {
		steps := Plan{{ReleaseService: writer("shop_db", image), Action: create}, {ReleaseService: later, Action: remove}}
		notes := strings.Join(NotesOnData(state, steps, nil), "\n")
		if strings.Contains(notes, "volume data is not rolled back") != isNamed {
			t.Errorf("back to %s: %q", image, notes)
		}
	}
}
