package agent

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// startSwarmTask runs a task whose service has not changed since.
func startSwarmTask(t *testing.T, mounts ...mount.Mount) (*rig, object.Task) {
	t.Helper()
	r := newRig(t)
	task := object.Task{
		ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Version: 1, Desired: swarm.TaskStateRunning,
		Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1", Mounts: mounts}},
	}
	r.put(object.KeyService+"s", object.Service{ID: "s", Version: 1})
	r.put(object.KeyTask+"t", task)
	r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
	return r, task
}

// containerOfRun returns the name of the container that a renewal creates for a run.
func containerOfRun(run int) string {
	task := object.Task{ID: "t", Name: "web", Slot: 1, Status: object.Status{Renewal: object.Renewal{Run: run}}}
	return task.ContainerName()
}

func TestHostRestartsSwarmsTaskInANewContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, task := startSwarmTask(t)
		second, third := containerOfRun(1), containerOfRun(2)

		r.exits(it, 3)
		r.is(swarm.TaskStateStarting, "create "+second)
		r.pass(replica.DefaultDelay - time.Second)
		r.end()
		r.listeners = nil
		r.begin() // the next daemon neither creates a third container, nor forgets the delay
		r.is(swarm.TaskStateStarting)
		r.pass(time.Second)
		task.Status = r.is(swarm.TaskStateRunning, "start "+second, "serve "+second)

		shown := object.DockerTasks(&task)
		if len(shown) != 2 || shown[0].Status.Err != "task: non-zero exit (3)" || shown[0].Status.Container != it {
			t.Fatalf("clients see %+v", shown)
		}
		if label := r.containers[second].Config.Labels[object.LabelTaskID]; label != shown[1].DockerID() || label == "t" {
			t.Errorf("the new container has the task ID %s", label)
		}

		r.exits(second, 3)
		r.pass(replica.DefaultDelay)
		r.is(swarm.TaskStateRunning, "create "+third, "start "+third, "serve "+third)

		task.HistoryFrom = 1
		r.put(object.KeyTask+"t", task)
		r.is(swarm.TaskStateRunning, "remove "+it)

		r.drop(object.KeyTask + "t")
		synctest.Wait()
		if len(r.containers) != 0 {
			t.Errorf("containers outlive the task: %v", slices.Collect(maps.Keys(r.containers)))
		}
	})
}

func TestEarlierContainerDoesNotRunBesideItsSuccessor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := startSwarmTask(t)
		second := containerOfRun(1)
		r.exits(it, 3)
		r.pass(replica.DefaultDelay)
		r.is(swarm.TaskStateRunning, "create "+second, "start "+second, "serve "+second)

		r.mu.Lock()
		r.set(it, container.StateRunning, 0)
		r.mu.Unlock()
		r.is(swarm.TaskStateRunning, "withdraw "+it, "stop "+it)
	})
}

func TestLeaderReplacesATaskOfAChangedServiceOrOnAPausedHost(t *testing.T) {
	for key, value := range map[string]any{
		object.KeyService + "s":       object.Service{ID: "s", Version: 2},
		keyspace.SpecPrefix + "host1": cluster.NodeSpec{Availability: "pause"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := startSwarmTask(t)
			r.put(key, value)
			r.exits(it, 3)
			r.is(swarm.TaskStateFailed)
		})
	}
}

// A daemon may begin with a copy of the store that lacks its predecessor's last renewal.
func TestRenewalAdoptsItsContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, task := startSwarmTask(t)
		task.Status.Renewal.Run = 1
		second := task.ContainerName()
		if _, err := r.ContainerCreate(t.Context(), second, api.CreateOptions{}, request(&task)); err != nil {
			t.Fatal(err)
		}
		r.is(swarm.TaskStateRunning, "create "+second)

		r.exits(it, 3)
		r.pass(replica.DefaultDelay)
		r.is(swarm.TaskStateRunning, "start "+second, "serve "+second)
	})
}

func TestThirdFailureInARowIsLeftToTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, task := startSwarmTask(t)
		r.pass(replica.ProvenRun + time.Second) // this run's end does not count
		for run := range 3 {
			next := containerOfRun(run + 1)
			r.exits(containerOfRun(run), 3)
			r.pass(replica.DefaultDelay)
			r.is(swarm.TaskStateRunning, "create "+next, "start "+next, "serve "+next)
		}

		r.exits(containerOfRun(3), 3)
		task.Status = r.is(swarm.TaskStateFailed)
		if failures := schedule.FailuresAfter(&task); failures["host1"] != 3 {
			t.Errorf("its successor knows of the failures %v", failures)
		}
	})
}

func TestRenewedContainerKeepsAnonymousVolumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, task := startSwarmTask(t, mount.Mount{Type: mount.TypeVolume, Target: "/data"})
		r.mu.Lock()
		r.containers[it].Mounts = []container.MountPoint{{Type: mount.TypeVolume, Name: "first", Destination: "/data"}}
		r.mu.Unlock()
		r.put(object.KeyTask+"t", task)

		r.exits(it, 3)
		r.is(swarm.TaskStateStarting, "create "+containerOfRun(1))
		if mounts := r.containers[containerOfRun(1)].HostConfig.Mounts; len(mounts) != 1 || mounts[0].Source != "first" {
			t.Errorf("it mounts %+v", mounts)
		}
	})
}
