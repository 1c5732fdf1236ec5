package servicestatus

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestStoppedLacksNothing(t *testing.T) {
	for _, spec := range []swarm.ServiceSpec{twoReplicas(), {Mode: swarm.ServiceMode{Global: &swarm.GlobalService{}}}} {
		f, services := facts(), []*object.Service{{Spec: spec, Stopped: true}}
		tasks := parse(f, "1 up shutdown shutdown, 2 dead shutdown running")

		if c, p := f.Services(services, tasks)[0], f.Progress(services, tasks)[0]; !c.HasAllReplicas() || len(c.Replicas) > 0 || !p.HasAllReplicas() || p.Stopped {
			t.Errorf("%+v, %+v", c.Count, p)
		}
	}
}
