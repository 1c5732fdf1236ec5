package departures

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestIsIrreplaceable(t *testing.T) {
	service := func(name, image string) *object.Service {
		s := &object.Service{}
		s.Spec.Name = name
		s.Spec.Labels = map[string]string{api.LabelStack: "shop"}
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
			Image: image, Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: name, Target: "/data"}},
		}
		return s
	}

	for name, c := range map[string]struct {
		change func(db, other *object.Service)
		want   bool
	}{
		"alone":           {func(_, _ *object.Service) {}, true},
		"a fellow member": {func(_, other *object.Service) { other.Spec.TaskTemplate.ContainerSpec.Image = "postgres" }, false},
		"no volume":       {func(db, _ *object.Service) { db.Spec.TaskTemplate.ContainerSpec.Mounts = nil }, false},
		"disposable data": {func(db, _ *object.Service) { db.Spec.Labels["io.minictl.volumes"] = "anywhere" }, false},
		"two replicas":    {func(db, _ *object.Service) { *db.Spec.Mode.Replicated.Replicas = 2 }, false},
		"no replica":      {func(db, _ *object.Service) { *db.Spec.Mode.Replicated.Replicas = 0 }, false},
		"global":          {func(db, _ *object.Service) { db.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} }, false},
	} {
		db, other := service("db", "postgres"), service("cache", "redis")
		if c.change(db, other); isIrreplaceable(db, []*object.Service{db, other}) != c.want {
			t.Errorf("%s: want %t", name, c.want)
		}
	}
}
