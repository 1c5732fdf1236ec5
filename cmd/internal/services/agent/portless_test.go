package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func (h *host) openPorts(int) (map[port]bool, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.portLooks++
	return h.ports, nil
}

func TestPortless(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		open := func(ports map[port]bool) (looks int) {
			r.mu.Lock()
			r.ports, r.portLooks = ports, 0
			r.mu.Unlock()
			r.pass(time.Hour)

			r.mu.Lock()
			defer r.mu.Unlock()
			return r.portLooks
		}

		// An earlier release has started the replica.
		task := object.Task{
			ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: swarm.TaskStateRunning,
			Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}},
		}
		r.put(object.KeyTask+"t", task)
		if r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it).Portless {
			t.Error("a Swarm task is portless")
		}
		task.Spec.ContainerSpec.Labels = map[string]string{api.LabelOwnNames: "true"}
		r.put(object.KeyTask+"t", task)
		if !r.is(swarm.TaskStateRunning).Portless {
			t.Error("a replica without sockets is not portless")
		}

		open(nil)
		if looks := open(map[port]bool{{network.UDP, 40000}: true}); looks > 61 || !r.is(swarm.TaskStateRunning).Portless {
			t.Errorf("with a client's socket: %d looks in an hour, and the status %+v", looks, r.is(swarm.TaskStateRunning))
		}
		if looks := open(map[port]bool{{network.TCP, 8000}: true}); looks != 1 || r.is(swarm.TaskStateRunning).Portless {
			t.Errorf("with a port that opens late: %d looks in an hour, and the status %+v", looks, r.is(swarm.TaskStateRunning))
		}
	})
}
