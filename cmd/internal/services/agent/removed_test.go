package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func taskWithData(readOnly bool) object.Task {
	data := mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/d", ReadOnly: readOnly}
	return object.Task{
		ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: swarm.TaskStateRunning, SoleWriter: true,
		Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1", Mounts: []mount.Mount{data}}},
	}
}

func TestRemovedHostStopsItsWriters(t *testing.T) {
	for readOnly, want := range map[bool][]string{false: {"withdraw " + it, "stop " + it}, true: nil} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.put(object.KeyTask+"t", taskWithData(readOnly))
			r.led.Store(false)
			r.pass(time.Minute)
			r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

			r.removed.Store(true)
			r.pass(compareEvery)
			r.is(swarm.TaskStateRunning, want...)

			r.removed.Store(false) // it is cut off again
			r.pass(time.Minute)
			r.is(swarm.TaskStateRunning)
		})
	}
}
