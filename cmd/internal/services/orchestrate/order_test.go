package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestPortlessReplicaNeverRunsTwice(t *testing.T) {
	events := map[string]func(*sim){
		"update":     func(w *sim) { w.update("app", image("v2")) },
		"evacuation": func(w *sim) { w.services["app"].Evacuate = "n1" },
		"drain":      func(w *sim) { w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain },
		"rebalance": func(w *sim) {
			w.create("other", 2, constrained("node.id==n1"))
			w.run(time.Minute)
			w.services["app"].Rebalance = true
		},
		"rollback": func(w *sim) {
			w.breaks = func(task *object.Task) bool { return running(task) && task.Spec.ContainerSpec.Image == "v2" }
			w.update("app", image("v2"))
		},
	}
	for name, c := range map[string]struct {
		defaultOrder string
		portless     bool
		overlaps     bool
	}{
		"scheduler":            {"true", true, false},
		"server":               {"true", false, true},
		"order in the file":    {"false", true, true},
		"from before the rule": {"", true, true},
	} {
		for event, begin := range events {
			t.Run(name+"/"+event, func(t *testing.T) {
				w := crowded(t, 1, func(s *swarm.ServiceSpec) {
					fromCompose(s)
					s.Labels = map[string]string{api.LabelDefaultOrder: c.defaultOrder}
					s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst, FailureAction: swarm.UpdateFailureActionRollback}
					s.RollbackConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
				})
				first := w.newest()
				first.Status.Portless = c.portless
				w.hosts[first.ID] = first.Status

				overlaps := false
				w.check = func() {
					processes := 0
					for _, task := range w.tasks {
						if task.Name == "app" && task.Status.PID != 0 && !task.Ended() {
							processes++
						}
					}
					overlaps = overlaps || processes > 1
				}
				begin(w)
				w.plan()
				w.run(time.Minute)

				isReplaced := w.tasks[first.ID] == nil || w.tasks[first.ID].Ended() || w.tasks[first.ID].Run > 0 // a rollback revives it
				if overlaps != c.overlaps || w.running("app") != 1 || !isReplaced {
					t.Errorf("two have run at once: %t, want %t\n%s", overlaps, c.overlaps, w)
				}
			})
		}
	}
}

func TestSuccessorHasTheOrderOfTheForecast(t *testing.T) {
	data := []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
	for name, c := range map[string]struct {
		isCompose, isPortless bool
		given                 swarm.UpdateOrder
		mounts                []mount.Mount
		want                  updateorder.Order
	}{
		"server":            {isCompose: true, given: "start-first", want: updateorder.StartFirst},
		"scheduler":         {isCompose: true, given: "start-first", isPortless: true, want: updateorder.NoPort},
		"told to stop":      {isCompose: true, given: "stop-first", want: updateorder.Configured},
		"database":          {isCompose: true, given: "stop-first", mounts: data, want: updateorder.OneWriter},
		"uploads":           {isCompose: true, given: "start-first", mounts: data, want: updateorder.StartFirstUnlessDatabase},
		"volume of Swarm's": {given: "start-first", mounts: data, want: updateorder.OneWriter},
	} {
		t.Run(name, func(t *testing.T) {
			w := crowded(t, 1, func(s *swarm.ServiceSpec) {
				if c.isCompose {
					fromCompose(s)
				}
				s.Labels = map[string]string{api.LabelDefaultOrder: "true"}
				s.UpdateConfig = &swarm.UpdateConfig{Order: c.given}
				s.TaskTemplate.ContainerSpec.Mounts = c.mounts
			})
			first := w.newest()
			first.Status.Portless = c.isPortless
			w.hosts[first.ID] = first.Status

			w.update("app", image("v2"))
			forecast := ForecastOrder(w.services["app"], c.isPortless)
			w.run(time.Minute)
			if got := w.newest().Order; got != c.want || forecast != c.want {
				t.Errorf("the order is %q and its forecast %q, want %q\n%s", got, forecast, c.want, w)
			}
		})
	}
}
