package servicestatus

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

func TestLastingReplica(t *testing.T) {
	f := facts()
	crashed := func(times int) func(*object.Task) {
		return func(task *object.Task) {
			for run := range times {
				task.Status.Exits = append(task.Status.Exits, replica.Run{Number: run, End: f.Now, Cause: replica.Aborted, Detail: "oom"})
			}
			task.Status.Run, task.Status.ExitCount = times, times
		}
	}

	for _, c := range []struct {
		name, task string
		change     func(*object.Task)
		want       Replica
	}{
		{"restarting", "1 up running starting", crashed(1), Replica{State: Failing, Reason: "oom"}},
		{"up again", "1 up running running", crashed(2), Replica{State: Serving}},
		{"in a loop", "1 up running running", crashed(3), Replica{State: Serving, Reason: "oom", CrashLooping: true}},
		{"up after a deploy's crashes", "1 up running running", func(task *object.Task) {
			crashed(3)(task)
			task.DeployRun = 3
		}, Replica{State: Serving}},
		{"restarted by a user since", "1 up running running", func(task *object.Task) {
			crashed(3)(task)
			task.Status.Run++
		}, Replica{State: Serving}},
		{"periodic", "1 up running starting", func(task *object.Task) {
			task.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: new(time.Hour)}
			task.Status.Run, task.Status.Exits = 1, []replica.Run{{End: f.Now, Cause: replica.Completed}}
		}, Replica{State: Completed}},
		{"stopped", "1 up shutdown shutdown by-hand", func(task *object.Task) { task.Status.Cause = replica.StoppedByUser },
			Replica{State: Stopped, Reason: "by-hand", StartCommand: "minictl compose -p shop start db"}},
		{"unhealthy", "1 up running running unhealthy", func(task *object.Task) { task.Status.UnhealthySince = f.Now },
			Replica{State: Down, Reason: "unhealthy", Unhealthy: true}},
	} {
		spec := twoReplicas()
		spec.Name, spec.Labels = "shop_db", map[string]string{api.LabelStack: "shop"}
		tasks := parse(f, c.task)
		tasks[0].Spec.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}
		c.change(tasks[0])

		got := f.Services([]*object.Service{{Spec: spec}}, tasks)[0].Replicas[0]
		want := c.want
		if got.State != want.State || got.Reason != want.Reason || got.CrashLooping != want.CrashLooping ||
			got.StartCommand != want.StartCommand || got.Unhealthy != want.Unhealthy {
			t.Errorf("%s: got %+v, want %+v", c.name, got, want)
		}
	}
}
