package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func wantLive(t *testing.T, w *sim, service, want string) {
	t.Helper()
	if got := w.live(service); got != want {
		t.Fatalf("live tasks of %s:\n got %s\nwant %s\n%s", service, got, want, w)
	}
}

func TestReplicas(t *testing.T) {
	w := newSim(t, 3)
	w.create("web", 3)
	w.run(5 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running 3:n3:v1:running")

	w.update("web", scale(5))
	w.run(5 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running 3:n3:v1:running 4:n1:v1:running 5:n2:v1:running")
	if u := w.services["web"].Update; u != nil {
		t.Errorf("scaling is an update: %+v", u)
	}

	w.update("web", scale(2))
	w.run(5 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running")
	if len(w.tasks) != 2 {
		t.Errorf("tasks that were scaled down are remembered:\n%s", w)
	}

	delete(w.services, "web")
	w.run(5 * time.Second)
	if len(w.tasks) != 0 {
		t.Errorf("tasks of a service that was removed are left:\n%s", w)
	}
}

func TestUpdateOrders(t *testing.T) {
	for _, order := range []swarm.UpdateOrder{swarm.UpdateOrderStopFirst, swarm.UpdateOrderStartFirst} {
		t.Run(string(order), func(t *testing.T) {
			w := newSim(t, 3)
			w.create("web", 3, func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: order} })
			w.run(5 * time.Second)

			least, most := 3, 3
			w.check = func() {
				n := 0
				for _, t := range w.tasks {
					if running(t) {
						n++
					}
				}
				least, most = min(least, w.running("web")), max(most, n)
			}

			w.update("web", image("v2"))
			w.run(40 * time.Second)
			for _, task := range w.tasks {
				if live(task) && (task.Spec.ContainerSpec.Image != "v2" || !running(task)) {
					t.Errorf("not updated: %s", line(task))
				}
			}

			if got := w.running("web"); got != 3 {
				t.Errorf("%d run", got)
			}
			if u := w.services["web"].Update; u == nil || u.State != swarm.UpdateStateCompleted || u.Message != "update completed" {
				t.Errorf("status %+v", u)
			}
			if order == swarm.UpdateOrderStartFirst && (least != 3 || most != 4) {
				t.Errorf("between %d and %d ran", least, most)
			}

			if order == swarm.UpdateOrderStopFirst && (least != 2 || most != 3) {
				t.Errorf("between %d and %d ran", least, most)
			}
		})
	}
}

func TestRestart(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 1)
	w.run(5 * time.Second)

	w.breaks = func(*object.Task) bool { return true }
	w.run(time.Second)
	w.breaks = func(*object.Task) bool { return false }
	w.run(4 * time.Second)
	if shown := object.DockerTasks(w.sorted()...); len(shown) != 2 || shown[1].State() != swarm.TaskStateReady { // for 5 s since the end
		t.Fatalf("no second task is ready\n%s", w)
	}
	w.run(3 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running")
}

// As many replicas are on each host after an update as before, also where old and new ones run side by side.
func TestUpdateStaysEven(t *testing.T) {
	w := newSim(t, 3)
	w.create("web", 3, updating(swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst}))
	w.run(10 * time.Second)
	w.update("web", image("v2"))
	w.run(time.Minute)
	wantLive(t, w, "web", "1:n1:v2:running 2:n2:v2:running 3:n3:v2:running")
}
