package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func checkedTask() *object.Task {
	task := composeTask()
	task.Spec.ContainerSpec.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "ready"}}
	return task
}

func restartUnhealthy(after string) map[string]string {
	return map[string]string{api.LabelRestartUnhealthy: after}
}

// sibling reports a second replica on another host, which serves unless it is down.
func (r *rig) sibling(down string) {
	task := composeTask()
	task.ID, task.Slot, task.Node = "u", 2, "host2"
	r.put(object.KeyTask+"u", task)
	r.put(object.KeyStatus+"u", object.Status{Node: "host2", State: swarm.TaskStateRunning, Down: down})
	r.pass(unhealthyPause)
}

func TestWhenAnUnhealthyReplicaIsStopped(t *testing.T) {
	const never = 24 * time.Hour
	withData := func(task *object.Task) {
		task.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}
	}
	onFailure := func(task *object.Task) { task.Spec.RestartPolicy.Condition = swarm.RestartPolicyConditionOnFailure }

	for _, c := range []struct {
		name       string
		labels     map[string]string
		change     func(*object.Task)
		wasHealthy bool
		after      time.Duration
	}{
		{"by default", restartUnhealthy("5m"), nil, true, 5 * time.Minute},
		{"at once", restartUnhealthy("0"), nil, true, 0},
		{"turned off", restartUnhealthy(api.RestartNever), nil, true, never},
		{"never healthy", restartUnhealthy("0"), nil, false, never},
		{"on-failure", restartUnhealthy("0"), onFailure, true, never},
		{"without the label", nil, nil, true, 5 * time.Minute},
		{"with data", restartUnhealthy("0"), withData, true, 0},
		{"starting on data", restartUnhealthy("0"), withData, false, never},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				task := checkedTask()
				if c.change != nil {
					c.change(task)
				}
				r := startServing(t, task, c.labels)
				if c.wasHealthy {
					r.reportHealth(container.Healthy)
					synctest.Wait()
				}

				r.reportHealth(container.Unhealthy)
				if c.after > 0 {
					r.pass(min(c.after, 20*time.Minute) - time.Second)
					r.wantContainer(container.StateRunning, 0)
					r.pass(time.Second)
				}
				r.pass(unhealthyPause)
				if c.after != never {
					r.wantContainer(container.StateRestarting, 1)
				}
			})
		})
	}
}

func TestLastReplicaKeepsItsTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServing(t, checkedTask(), restartUnhealthy("5m"))
		r.sibling("")
		r.reportHealth(container.Healthy)
		r.is(swarm.TaskStateRunning, "serve "+it)

		r.reportHealth(container.Unhealthy)
		r.pass(unhealthyPause)
		if st := r.is(swarm.TaskStateRunning, "withdraw "+it); st.Down != api.TaskFailsHealthCheck || st.UnhealthySince.IsZero() {
			t.Errorf("the status is %+v", st)
		}

		r.sibling(api.TaskFailsHealthCheck)
		r.is(swarm.TaskStateRunning, "serve "+it)
		r.sibling("")
		r.is(swarm.TaskStateRunning, "withdraw "+it)

		r.reportHealth(container.Healthy)
		if st := r.is(swarm.TaskStateRunning, "serve "+it); st.Down != "" || st.Err != "" || !st.UnhealthySince.IsZero() {
			t.Errorf("the status is %+v", st)
		}
	})
}

func TestMigrationOutlastsTheWaitForARoutedPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		task.Spec.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}
		task.Routed = object.Routed{Network: "edge", Ports: map[string]uint16{"w": 3000}}
		r := startServing(t, task, restartUnhealthy("5m"))
		r.listen("0.0.0.0:22")
		r.pass(2 * slowStart)
		r.shows(swarm.TaskStateStarting, "routed port 3000", false)
		r.wantContainer(container.StateRunning, 0)

		r.listen("0.0.0.0:22", "0.0.0.0:3000")
		r.pass(time.Second)
		r.shows(swarm.TaskStateRunning, "", true)
	})
}
