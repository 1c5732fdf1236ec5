package verdict

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func setExits(task *swarm.Task, count int) {
	exits := api.TaskExits{Count: count, Code: 1, Err: "task: non-zero exit (1)", Time: time.Unix(int64(count), 0)}
	task.Labels = map[string]string{api.LabelExits: exits.Label()}
	task.Status.Err = ""
}

func TestThirdExitSinceTheChangeFailsTheService(t *testing.T) {
	p := newPoller(t)
	task := p.addTask(1, swarm.TaskStateStarting)
	setExits(task, 40)
	p.request.EarlierTasks = api.EarlierTasks(p.cluster.Tasks)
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

// withUnhealthyReplica returns a poller whose service web has a replica that has just turned unhealthy, and is checked every second.
func withUnhealthyReplica(t *testing.T) *poller {
	t.Helper()
	p := newPoller(t)
	task := p.addTask(1, swarm.TaskStateStarting)
	task.Status.Err = api.TaskFailsHealthCheck
	p.web.Unhealthy = api.TaskFailsHealthCheck
	p.web.Awaited = task.ID
	p.web.Service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Healthcheck: &container.HealthConfig{Interval: time.Second}}
	return p
}

func TestUnhealthyReplicaFailsOnceNoOtherServiceIsStarting(t *testing.T) {
	p := withUnhealthyReplica(t)
	p.db.Running = 0
	p.expect(api.VerdictConverging, api.VerdictStarting)
	p.cluster.Now = p.cluster.Now.Add(time.Hour)
	p.expect(api.VerdictConverging, api.VerdictBlocked)

	p.db.Running = 1
	p.expect(api.VerdictConverging, api.VerdictBlocked)
	p.cluster.Now = p.cluster.Now.Add(time.Second + StablePeriod)
	if v := p.expect(api.VerdictFailed, api.VerdictUnhealthy); api.TaskFailure(*v.FailedTask, false) != api.TaskFailsHealthCheck {
		t.Errorf("%+v", v)
	}
}

func TestReplicaThatStartsOnDataIsWaitedFor(t *testing.T) {
	p := withUnhealthyReplica(t)
	p.web.StartingOnData = true
	p.expect(api.VerdictConverging, api.VerdictStarting)
	p.cluster.Now = p.cluster.Now.Add(DataStartTimeout - time.Second)
	p.expect(api.VerdictConverging, api.VerdictBlocked)
	p.cluster.Now = p.cluster.Now.Add(time.Second)
	p.expect(api.VerdictFailed, api.VerdictStillStarting)
}
