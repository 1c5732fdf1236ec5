package agent

import (
	"maps"
	"testing"
	"testing/synctest"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	runtime "github.com/minictl/minictl/runtime/container"
)

func TestInheritsAnonymousVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		task := object.Task{
			ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: swarm.TaskStateReady,
			Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1", Mounts: []mount.Mount{
				{Type: mount.TypeVolume, Target: "/data"}, {Type: mount.TypeVolume, Source: "named", Target: "/files"},
			}}},
			Inherits: object.Inheritance{Node: "host1", Volumes: map[string]string{"/data": "old1", "/files": "old2", "/gone": "old3"}},
		}
		r.put(object.KeyTask+"t", task)

		r.mu.Lock()
		created := r.containers[it]
		mounts, err := runtime.Mounts(created.HostConfig)
		for _, m := range mounts {
			created.Mounts = append(created.Mounts, container.MountPoint{Type: m.Type, Name: m.Name, Destination: m.Target})
		}
		r.mu.Unlock()
		if err != nil || len(mounts) != 2 || mounts[0].Name != "old1" || !mounts[0].Anonymous || mounts[1].Name != "named" {
			t.Fatalf("%+v, %v", mounts, err)
		}

		task.Desired = swarm.TaskStateRunning
		r.put(object.KeyTask+"t", task)
		got := r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it).Anonymous
		if !maps.Equal(got, map[string]string{"/data": "old1"}) {
			t.Errorf("reports %v", got)
		}
	})
}
