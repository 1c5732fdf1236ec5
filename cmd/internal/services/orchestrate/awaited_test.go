package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// stall takes a host down, but not yet for the failover delay.
func (w *sim) stall(i int) {
	w.node(i).Status.State = swarm.NodeStateDown
	w.node(i).Awaited = true
}

func TestReplicasWaitForAStalledHost(t *testing.T) {
	for name, c := range map[string]struct {
		replicas  uint64
		published bool
		want      string
	}{
		"a worker":                 {1, false, "1:n1:v1:running"},
		"one of two behind a port": {2, true, "1:n1:v1:running 2:n2:v1:running"},
		"the last behind a port":   {1, true, "1:n1:v1:running 1:n2:v1:running"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 2)
			w.create("web", c.replicas)
			if c.published {
				w.services["web"].Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{PublishedPort: 80, PublishMode: swarm.PortConfigPublishModeIngress}}}
			}
			w.run(10 * time.Second)

			w.stall(1)
			w.run(time.Minute)
			wantLive(t, w, "web", c.want)

			w.node(1).Awaited = false // the delay has passed
			w.run(10 * time.Second)
			if got := w.running("web"); got != int(c.replicas) {
				t.Errorf("%d replicas run on the other host\n%s", got, w)
			}
		})
	}
}
