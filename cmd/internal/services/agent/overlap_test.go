package agent

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestNewReplicasStartAsFarAsMemoryAllows(t *testing.T) {
	const replicas = 4
	for share, wantNew := range map[float64]int{0.01: replicas, 0.3: 2, 5: 1} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.agent.cfg.RoomShare = func(string) float64 { return share }
			put := func(version uint64, desired swarm.TaskState) {
				for slot := 1; slot <= replicas; slot++ {
					id := fmt.Sprintf("v%ds%d", version, slot)
					r.put(object.KeyTask+id, object.Task{
						ID: id, Service: "s", Name: "web", Node: "host1", Slot: slot, Desired: desired, Version: version,
						Replaces: fmt.Sprintf("v%ds%d", version-1, slot),
						Spec:     swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web", Labels: map[string]string{api.LabelOwnNames: "true"}}},
					})
				}
				r.pass(time.Minute)
			}
			wantRunning := func(want int) {
				t.Helper()
				all, _ := r.ContainerList(t.Context(), api.ListOptions{})
				running := 0
				for _, c := range all {
					if c.State == container.StateRunning {
						running++
					}
				}
				if running != want {
					t.Errorf("if a replica takes %v of the room, %d containers run, want %d", share, running, want)
				}
			}

			put(1, swarm.TaskStateRunning)
			wantRunning(replicas)
			put(2, swarm.TaskStateRunning)
			wantRunning(replicas + wantNew)
			put(1, swarm.TaskStateShutdown)
			wantRunning(replicas)
		})
	}
}

func TestServersThatStartTogetherGetTimeToListen(t *testing.T) {
	for name, c := range map[string]struct {
		sibling    swarm.TaskState
		isPortless bool
		want       bool
	}{
		"together":   {swarm.TaskStateStarting, false, true},
		"one by one": {swarm.TaskStateRunning, false, false},
		"workers":    {swarm.TaskStateStarting, true, false},
	} {
		a := &Agent{cfg: Config{Alive: func(string) bool { return true }}, view: object.NewView()}
		for id, state := range map[string]swarm.TaskState{"old": swarm.TaskStateRunning, "new": swarm.TaskStateStarting, "other": c.sibling} {
			a.view.Tasks[id] = &object.Task{
				ID: id, Name: "web", Node: "host1", Desired: swarm.TaskStateRunning, Status: object.Status{Node: "host1", State: state},
				Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}},
			}
		}

		task := a.view.Tasks["new"]
		task.Replaces, task.ReplacesPortless = "old", c.isPortless
		if got := a.replacesServerWithOthers(task); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
