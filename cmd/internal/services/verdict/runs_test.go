package verdict

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

func setExits(task *object.Task, count int) {
	task.Spec.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}
	task.Status.Run, task.Status.ExitCount = count, count
	task.Status.Exits = []replica.Run{{Number: count - 1, Cause: replica.Crashed, ExitCode: 1, End: time.Unix(int64(count), 0)}}
	task.Status.Err = ""
}

func TestThirdExitSinceTheChangeFailsTheService(t *testing.T) {
	p := newPoller(t)
	task := p.addTask(1, swarm.TaskStateStarting)
	setExits(task, 40)
	p.request.EarlierExits = CountExits(p.cluster.Tasks)
	if v := p.expect(api.VerdictConverging, api.VerdictStarting); v.FailedTask != nil {
		t.Errorf("an earlier exit counts: %+v", v)
	}

	setExits(task, 42)
	p.expect(api.VerdictConverging, api.VerdictStarting)
	p.expect(api.VerdictConverging, api.VerdictStarting)
	setExits(task, 43)
	if v := p.expect(api.VerdictFailed, api.VerdictCrashLoop); v.Reason != "task: non-zero exit (1)" || v.FailedTask.ID != task.ID {
		t.Errorf("%+v", v)
	}
}

func TestSwarmTaskThatItsHostHasRestartedCountsOnlyNewExits(t *testing.T) {
	p := newPoller(t)
	task := p.addTask(1, swarm.TaskStateStarting)
	setExits(task, 1)
	p.request.EarlierExits = CountExits(p.cluster.Tasks)

	setExits(task, 1+MaxFailures)
	task.Spec.ContainerSpec.Labels = nil
	p.expect(api.VerdictFailed, api.VerdictCrashLoop)
}

func TestRestartDelayIsNoStablePeriod(t *testing.T) {
	p := newPoller(t)
	setExits(p.addTask(1, swarm.TaskStateStarting), 1)
	p.expect(api.VerdictConverging, api.VerdictStarting)
	p.cluster.Now = p.cluster.Now.Add(StablePeriod)
	p.expect(api.VerdictConverging, api.VerdictStarting)

	p.web.Replicas.Running = p.web.Replicas.Wanted
	p.expect(api.VerdictConverging, api.VerdictUnstable)
	p.cluster.Now = p.cluster.Now.Add(StablePeriod)
	p.expect(api.VerdictReady, "")
}

// withUnhealthyReplica returns a poller whose service web has a replica that has just turned unhealthy, and is checked every second.
func withUnhealthyReplica(t *testing.T) *poller {
	t.Helper()
	p := newPoller(t)
	task := p.addTask(1, swarm.TaskStateStarting)
	task.Status.Err = api.TaskFailsHealthCheck
	task.Status.UnhealthySince = p.cluster.Now
	p.web.Replicas.Unhealthy = api.TaskFailsHealthCheck
	p.web.Replicas.Awaited = task.ID
	p.web.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Healthcheck: &container.HealthConfig{Interval: time.Second}}
	return p
}

func TestUnhealthyReplicaFailsOnceNoOtherServiceIsStarting(t *testing.T) {
	p := withUnhealthyReplica(t)
	p.db.Replicas.Running = 0
	p.expect(api.VerdictConverging, api.VerdictStarting)
	p.cluster.Now = p.cluster.Now.Add(time.Hour)
	p.expect(api.VerdictConverging, api.VerdictBlocked)

	p.db.Replicas.Running = 1
	p.expect(api.VerdictConverging, api.VerdictBlocked)
	p.cluster.Now = p.cluster.Now.Add(time.Second + StablePeriod)
	if v := p.expect(api.VerdictFailed, api.VerdictUnhealthy); api.TaskFailure(*v.FailedTask) != api.TaskFailsHealthCheck {
		t.Errorf("%+v", v)
	}
}

func TestReplicaThatStartsOnDataIsWaitedFor(t *testing.T) {
	p := withUnhealthyReplica(t)
	p.web.Replicas.StartingOnData = true
	p.expect(api.VerdictConverging, api.VerdictStarting)
	p.cluster.Now = p.cluster.Now.Add(DataStartTimeout - time.Second)
	p.expect(api.VerdictConverging, api.VerdictBlocked)
	p.cluster.Now = p.cluster.Now.Add(time.Second)
	p.expect(api.VerdictFailed, api.VerdictStillStarting)
}
