package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

func fromCompose(s *swarm.ServiceSpec) {
	s.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelOwnNames: "true"}
	s.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Delay: new(time.Second)}
}

func (w *sim) newest() *object.Task { return w.sorted()[len(w.tasks)-1] }

// isToldToStart picks the failures for which the leader backs off. A container that has started is restarted by its host.
func isToldToStart(t *object.Task) bool {
	return t.State() == swarm.TaskStateReady && t.Desired == swarm.TaskStateRunning
}

func TestComposeReplicaBacksOff(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 1, fromCompose)
	w.breaks = isToldToStart
	w.run(10 * time.Minute)
	if w.ids > 20 || w.newest().Delay != time.Minute {
		t.Fatalf("%d tasks in ten minutes, the last with a delay of %s", w.ids, w.newest().Delay)
	}

	// A deploy does not wait for the back-off.
	for before := w.ids; w.ids == before; {
		w.step()
	}
	w.run(5 * time.Second)
	w.breaks = never
	w.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying}
	for range 5 {
		w.step()
	}
	wantLive(t, w, "web", "1:n1:v1:running")

	w.run(replica.StableRun)
	w.back(1, true)
	w.step()
	w.step()
	if got := w.newest().Delay; got != 0 {
		t.Errorf("the delay after a stable run and a reboot is %s", got)
	}
}

func TestComposeReplicaLeavesAHostWhereItNeverWorked(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 1, fromCompose)
	w.breaks = func(task *object.Task) bool { return running(task) && task.Node == "n1" }
	w.run(time.Minute)
	wantLive(t, w, "web", "1:n2:v1:running")
}

func TestUpdateEndsTheBackoff(t *testing.T) {
	for want, change := range map[string]func(*swarm.ServiceSpec){"1:n1:v1:running": scale(1), "1:n1:v2:running": image("v2")} {
		w := newSim(t, 1)
		w.create("web", 1, fromCompose)
		w.breaks = isToldToStart
		w.run(10 * time.Minute)
		for before := w.ids; w.ids == before; {
			w.step()
		}

		w.breaks = never
		w.update("web", change)
		w.run(10 * time.Second)
		wantLive(t, w, "web", want)
	}
}
