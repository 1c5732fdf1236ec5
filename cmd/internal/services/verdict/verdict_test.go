package verdict

import (
	"fmt"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
)

// poller asks for verdicts on web, which wants five replicas, and on db, which is ready.
type poller struct {
	t       *testing.T
	request api.VerdictRequest
	cluster ClusterState
	web, db *Service
}

func newPoller(t *testing.T) *poller {
	t.Helper()
	services := []Service{
		{Service: &object.Service{ID: "web"}, Replicas: api.ReplicaCount{Wanted: 5}},
		{Service: &object.Service{ID: "db"}, Replicas: api.ReplicaCount{Wanted: 1, Running: 1}},
	}
	return &poller{
		t: t, web: &services[0], db: &services[1],
		cluster: ClusterState{Now: time.Unix(1, 0), Services: services},
		request: api.VerdictRequest{Services: []api.WatchedService{{Service: "web"}, {Service: "db"}}},
	}
}

func (p *poller) addTask(slot int, state swarm.TaskState) *object.Task {
	n := len(p.cluster.Tasks)
	task := &object.Task{
		ID: fmt.Sprint(n), Service: "web", Slot: slot, Desired: swarm.TaskStateRunning,
		Status: objecttest.WithEnd(object.Status{State: state, Err: fmt.Sprint("error ", n), Time: time.Unix(int64(n), 0)}),
	}
	p.cluster.Tasks = append(p.cluster.Tasks, task)
	return task
}

func show(task *object.Task) swarm.Task {
	return swarm.Task{ID: task.ID, Status: swarm.TaskStatus{State: task.State(), Err: task.Status.Err}}
}

// expect checks the verdict on web.
func (p *poller) expect(state api.VerdictState, code api.VerdictCode) api.Verdict {
	p.t.Helper()
	response, err := Respond(p.request, p.cluster, show)
	v := response.Verdicts["web"]
	if err != nil || v.State != state || v.Code != code {
		p.t.Fatalf("with %d tasks: %s, %s, %v; want %s, %s", len(p.cluster.Tasks), v.State, v.Code, err, state, code)
	}
	p.request.History = response.History
	return v
}

func TestThirdFailureOfOneReplicaFailsTheService(t *testing.T) {
	for _, isGlobal := range []bool{false, true} {
		p := newPoller(t)
		for i := range 11 {
			p.expect(api.VerdictConverging, api.VerdictStarting)
			if isGlobal {
				p.web.Spec.Mode.Global = &swarm.GlobalService{}
				p.addTask(0, swarm.TaskStateFailed).Node = fmt.Sprint("host", i%5)
			} else {
				p.addTask(i%5+1, swarm.TaskStateFailed)
			}
		}
		if v := p.expect(api.VerdictFailed, api.VerdictCrashLoop); v.FailedTask.ID != "10" || v.Reason != "error 10" || len(v.NewFailures) != 1 {
			t.Errorf("%+v", v)
		}
	}
}

func TestFirstStartOfAnotherServiceExcusesFailures(t *testing.T) {
	for name, endFirstStart := range map[string]func(*poller){
		"db is ready":    func(p *poller) { p.db.Replicas.Running = 1 },
		"db has crashed": func(p *poller) { p.addTask(1, swarm.TaskStateFailed).Service = "db" },
		"db has failed":  func(p *poller) { p.db.Replicas.Stopped = true },
	} {
		t.Run(name, func(t *testing.T) {
			p := newPoller(t)
			p.db.Replicas.Running = 0
			for i := range 20 {
				p.addTask(i%5+1, swarm.TaskStateFailed)
				p.expect(api.VerdictConverging, api.VerdictStarting)
			}

			endFirstStart(p)
			for range 3 {
				p.expect(api.VerdictConverging, api.VerdictStarting)
				p.addTask(1, swarm.TaskStateFailed)
			}
			p.expect(api.VerdictFailed, api.VerdictCrashLoop)
		})
	}
}

func TestJobOnASilentHostFailsOnlyAfterTheTimeout(t *testing.T) {
	p := newPoller(t)
	p.web.Replicas.Stopped = true
	p.web.Replicas.StopUnconfirmed = true
	p.expect(api.VerdictConverging, api.VerdictStarting)

	p.cluster.Now = p.cluster.Now.Add(StuckTimeout - time.Second)
	p.expect(api.VerdictConverging, api.VerdictStarting)

	p.cluster.Now = p.cluster.Now.Add(2 * time.Second)
	p.expect(api.VerdictFailed, api.VerdictStopped)
}

func TestWayToReady(t *testing.T) {
	p := newPoller(t)
	p.web.Update = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}
	p.addTask(1, swarm.TaskStateFailed)
	p.web.Replicas.Running = 5
	p.expect(api.VerdictConverging, api.VerdictUnstable)
	p.cluster.Now = p.cluster.Now.Add(StablePeriod)
	p.expect(api.VerdictConverging, api.VerdictMonitoring)
	p.web.Update.State = swarm.UpdateStateCompleted
	p.expect(api.VerdictReady, "")
}

func TestLongWaits(t *testing.T) {
	for taskState, want := range map[swarm.TaskState]api.Verdict{
		swarm.TaskStatePending:   {State: api.VerdictFailed, Code: api.VerdictUnschedulable},
		swarm.TaskStatePreparing: {State: api.VerdictConverging, Code: api.VerdictBlocked},
		"":                       {State: api.VerdictFailed, Code: api.VerdictMissingReplicas},
	} {
		p := newPoller(t)
		if taskState != "" {
			p.web.Replicas.Awaited = p.addTask(1, taskState).ID
		}
		p.expect(api.VerdictConverging, api.VerdictStarting)
		p.cluster.Now = p.cluster.Now.Add(StuckTimeout)
		if v := p.expect(want.State, want.Code); len(v.Waiting) != len(p.cluster.Tasks) {
			t.Errorf("waiting: %+v", v.Waiting)
		}
	}
}

func TestUpdateThatWasAbortedEarlierIsNoFailure(t *testing.T) {
	for state, code := range map[swarm.UpdateState]api.VerdictCode{"paused": api.VerdictPaused, "rollback_completed": api.VerdictRolledBack} {
		p := newPoller(t)
		p.web.Replicas.Running = 5
		p.web.Update = &swarm.UpdateStatus{State: state, StartedAt: new(time.Unix(1, 0))}
		p.request.Services[0].EarlierUpdate = p.web.Update
		p.expect(api.VerdictReady, "")

		p.web.Update = &swarm.UpdateStatus{State: state, StartedAt: new(time.Unix(2, 0))}
		p.expect(api.VerdictFailed, code)
	}
}

func TestScalingDown(t *testing.T) {
	p := newPoller(t)
	p.web.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(0))}
	p.web.Replicas.Wanted = 0
	task := p.addTask(1, swarm.TaskStateRunning)
	if v := p.expect(api.VerdictReady, ""); !v.HasSurplus || len(v.Removing) != 0 {
		t.Errorf("before the leader has acted: %+v", v)
	}
	task.Desired = swarm.TaskStateRemove
	if v := p.expect(api.VerdictReady, ""); v.HasSurplus || len(v.Removing) != 1 {
		t.Errorf("while the replica stops: %+v", v)
	}
}

func TestScalingDownOnUnreachableHost(t *testing.T) {
	p := newPoller(t)
	p.web.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(0))}
	p.web.Replicas.Wanted = 0
	p.cluster.Nodes = []swarm.Node{{ID: "node1", Status: swarm.NodeStatus{State: swarm.NodeStateDown}}}
	task := p.addTask(1, swarm.TaskStateRunning)
	task.Node = "node1"
	task.Desired = swarm.TaskStateShutdown
	if v := p.expect(api.VerdictReady, ""); v.HasSurplus {
		t.Error("a task on a dead host is waited for")
	}

	task.Desired = swarm.TaskStateRemove
	for state, want := range map[swarm.NodeState]int{swarm.NodeStateDown: 0, swarm.NodeStateUnknown: 1} {
		p.cluster.Nodes[0].Status.State = state
		if v := p.expect(api.VerdictReady, ""); len(v.NodesWithoutDaemon) != want {
			t.Errorf("%s: %v", state, v.NodesWithoutDaemon)
		}
	}
}

func TestOddHistory(t *testing.T) {
	p := newPoller(t)
	p.addTask(1, swarm.TaskStateFailed)
	for history, valid := range map[string]bool{`null`: true, `{"web": null}`: true, `{"web": {"LastFailure": {}}}`: true, `[1]`: false} {
		p.request.History = []byte(history)
		if _, err := Respond(p.request, p.cluster, show); errdefs.IsInvalidArgument(err) == valid {
			t.Errorf("%s: %v", history, err)
		}
	}
}
