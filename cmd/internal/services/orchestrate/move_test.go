package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// moveTo asks for a replica on a node, and checks that the request ends.
func (w *sim) moveTo(service, node string) {
	w.Helper()
	w.services[service].MoveTo = node
	w.run(time.Minute)
	if w.services[service].MoveTo != "" {
		w.Fatalf("the request has not ended\n%s", w)
	}
}

func TestMoveKeepsTheOrderThatAServiceNeeds(t *testing.T) {
	for name, c := range map[string]struct {
		order        swarm.UpdateOrder
		fewest, most int
	}{
		"a server has no gap":      {swarm.UpdateOrderStartFirst, 1, 2},
		"stop-first never has two": {swarm.UpdateOrderStopFirst, 0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w := deployed(t, updating(swarm.UpdateConfig{Order: c.order}))
			w.check = func() {
				// A task that has been told to stop counts until its container has.
				containers := xslices.Filter(w.sorted(), func(task *object.Task) bool { return task.State() == swarm.TaskStateRunning })
				if w.running("web") < c.fewest || len(containers) > c.most {
					t.Fatalf("too few or too many replicas run\n%s", w)
				}
			}
			w.moveTo("web", "n3")
			wantLive(t, w, "web", "1:n3:v1:running")
		})
	}
}

func TestMoveTakesOneReplicaAtMost(t *testing.T) {
	w := newSim(t, 3)
	w.create("web", 2, fromCompose)
	w.run(time.Minute)

	w.moveTo("web", "n2")
	if w.ids != 2 {
		t.Errorf("a replica was replaced although one is there\n%s", w)
	}
	w.moveTo("web", "n3")
	wantLive(t, w, "web", "1:n3:v1:running 2:n2:v1:running")
}

func TestMoveLeavesAReplicaThatCannotGo(t *testing.T) {
	for name, change := range map[string]func(*swarm.ServiceSpec){
		"data":       volumes("pg"),
		"constraint": constrained("node.id!=n3"),
	} {
		t.Run(name, func(t *testing.T) {
			w := deployed(t, change)
			w.moveTo("web", "n3")
			wantFirstContainer(t, w)
		})
	}
}

func TestFailedMoveKeepsTheReplicaAndCanBeRepeated(t *testing.T) {
	w := deployed(t, startingFirst)
	w.breaks = func(task *object.Task) bool { return task.Node == "n3" && task.State() == swarm.TaskStateStarting }
	w.moveTo("web", "n3")
	wantFirstContainer(t, w)

	w.breaks = never
	w.moveTo("web", "n3")
	wantLive(t, w, "web", "1:n3:v1:running")
}

func TestJoinerFollowsAMove(t *testing.T) {
	w := newSim(t, 3)
	w.create("vpn", 1, fromCompose)
	w.create("app", 1, fromCompose, behindVPN)
	w.run(time.Minute)

	w.moveTo("vpn", "n3")
	wantLive(t, w, "vpn", "1:n3:v1:running")
	wantLive(t, w, "app", "1:n3:v1:running")
}
