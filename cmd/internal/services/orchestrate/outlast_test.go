package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestServerWithoutARestartPolicyOutlastsItsHost(t *testing.T) {
	reboot := func(w *sim) { w.back(1, true) }
	loss := func(w *sim) { w.down(1) }
	routed := map[string]string{api.LabelRoutes: "http://shop.test:80"}
	forbidden := map[string]string{api.LabelRoutes: "http://shop.test:80", api.LabelStaysDown: "true"}

	for name, c := range map[string]struct {
		labels  map[string]string
		happen  func(*sim)
		running int
	}{
		"a reboot":               {routed, reboot, 1},
		"a lost host":            {routed, loss, 1},
		"a crash":                {routed, func(w *sim) { w.report("t001", func(st *status) { st.State = swarm.TaskStateFailed }) }, 0},
		"a stop":                 {routed, func(w *sim) { w.report("t001", stoppedByUser) }, 0},
		"a reboot, with no":      {forbidden, reboot, 0},
		"a lost host, with no":   {forbidden, loss, 0},
		"a reboot, of no server": {nil, reboot, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := deployed(t, neverRestarted)
			w.update("web", func(s *swarm.ServiceSpec) { s.Labels = c.labels })
			w.run(time.Minute)
			wantFirstContainer(t, w)

			c.happen(w)
			w.run(2 * time.Minute)
			if w.running("web") != c.running {
				t.Errorf("want %d running:\n%s", c.running, w)
			}
		})
	}
}
