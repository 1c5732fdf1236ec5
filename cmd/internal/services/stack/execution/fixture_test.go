package execution

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/cmd/internal/services/stack/clusterstate"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// want returns a service of the stack shop, with changes.
func want(name string, changes ...func(*api.ReleaseService)) api.ReleaseService {
	s := api.ReleaseService{Spec: swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name, Labels: map[string]string{api.LabelStack: "shop"}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "app:1"}},
	}}
	for _, change := range changes {
		change(&s)
	}
	return s
}

func imageOf(ref string) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Image = ref }
}

func withData(s *api.ReleaseService) {
	s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
}

func host(name string, state swarm.NodeState) swarm.Node {
	n := swarm.Node{ID: name, Description: swarm.NodeDescription{Hostname: name}, Status: swarm.NodeStatus{State: state}}
	n.Spec.Availability = swarm.NodeAvailabilityActive
	return n
}

func releaseOf(services ...api.ReleaseService) *api.ReleaseSpec {
	return &api.ReleaseSpec{Services: services}
}

// stackOf returns the stack shop, where each of the services has one task in the given state.
func stackOf(state swarm.TaskState, services ...api.ReleaseService) *planning.State {
	s := &planning.State{Name: "shop", Nodes: []swarm.Node{host("host1", swarm.NodeStateReady), host("host2", swarm.NodeStateReady)}}
	for _, v := range services {
		storeService(s, v)
		addTask(s, v.Spec.Name, state)
	}
	return s
}

// store does what the daemon does with a spec.
func storeService(s *planning.State, v api.ReleaseService) {
	if s.Service(v.Spec.Name) == nil {
		s.Services = append(s.Services, swarm.Service{ID: v.Spec.Name, Spec: v.Spec})
	}
	s.Service(v.Spec.Name).Spec = api.CloneSpec(v.Spec)
	countReplicas(s)
}

// count does what the daemon does with the services and tasks that it has.
func countReplicas(s *planning.State) {
	facts := servicestatus.Facts{Self: "elsewhere", Nodes: map[string]object.Node{}}
	for _, n := range s.Nodes {
		facts.Nodes[n.ID] = object.NodeOf(n)
	}

	s.Stored = map[string]*object.Service{}
	s.ReplicaCounts = map[string]api.ReplicaCount{}
	for _, v := range s.Services {
		stored := &object.Service{ID: v.ID, Spec: v.Spec, Update: v.UpdateStatus, Stopped: v.Spec.Labels[api.LabelStopped] == "true"}
		s.Stored[v.ID] = stored
		switch mode, one := &stored.Spec.Mode, new(uint64(1)); {
		case mode.ReplicatedJob != nil:
			mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: one}
		case *mode == swarm.ServiceMode{}:
			mode.Replicated = &swarm.ReplicatedService{Replicas: one}
		}
		s.ReplicaCounts[v.ID] = facts.Progress([]*object.Service{stored}, slices.Clone(s.Tasks))[0]
	}
}

// addTask gives a service's one replica a new task, and ends the one before.
func addTask(s *planning.State, name string, state swarm.TaskState) *object.Task {
	for _, t := range s.Tasks {
		if t.Service != name {
			continue
		}
		t.Desired = swarm.TaskStateShutdown
		if !t.Ended() {
			t.Status.State = swarm.TaskStateShutdown
		}
	}

	n := len(s.Tasks)
	spec := api.CloneSpec(s.Service(name).Spec)
	t := &object.Task{
		ID: fmt.Sprint("task", n), Created: time.Unix(int64(n), 0), Service: name, Slot: 1, Node: "host1", Version: uint64(n + 1),
		Spec: spec.TaskTemplate, Desired: swarm.TaskStateRunning,
	}
	t.Status = object.Status{State: state, Time: t.Created, Container: t.ID, PID: 1}
	if planning.IsGlobal(spec) {
		t.Slot = 0
	}
	switch state {
	case swarm.TaskStatePending:
		t.Node, t.Waiting, t.Status = "", "no suitable node", object.Status{}
	case swarm.TaskStateFailed:
		t.Status.Err = fmt.Sprint("exit ", n)
	}

	s.Tasks = append(s.Tasks, t)
	countReplicas(s)
	return t
}

// markStarting does what the daemon does for a replica that is still starting on its data.
func markStarting(s *planning.State, name string) {
	count := s.ReplicaCounts[name]
	count.StartingOnData = true
	s.ReplicaCounts[name] = count
}

// deployedHistory returns the history of the stack shop whose first release has succeeded, and whose second is in a state.
func deployedHistory(first *api.ReleaseSpec, second api.ReleaseState) *records.History {
	h := records.NewHistory("shop")
	h.AddRelease(api.Release{State: api.ReleaseDeployed}, first)
	h.Rollout = &api.StackRollout{ID: "rollout", Release: h.AddRelease(api.Release{State: second}, &api.ReleaseSpec{}), State: second}
	return h
}

// rehearsal drives a rollout against a stack that the test changes.
type rehearsal struct {
	*planning.Rollout
	t   *testing.T
	s   *planning.State
	now time.Time
}

func rehearse(t *testing.T, s *planning.State, services ...api.ReleaseService) *rehearsal {
	t.Helper()
	return &rehearsal{Rollout: planning.NewRollout(planning.NewPlan(s, releaseOf(services...), nil), s.CountExits()), t: t, s: s, now: time.Unix(1, 0)}
}

// begins begins what is due, and fails unless that is the named services.
func (r *rehearsal) begins(names string) {
	r.t.Helper()
	countReplicas(r.s)
	r.Observe(r.s, r.now)

	var got []string
	for _, p := range r.ReadySteps() {
		p.Begun = true
		storeService(r.s, p.ReleaseService)
		got = append(got, p.Spec.Name)
	}
	if strings.Join(got, " ") != names {
		r.t.Fatalf("%v begin, want %q", got, names)
	}
}

// daemonDownCluster has one host, which is up without its daemon.
type daemonDownCluster struct{ control.Cluster }

func (daemonDownCluster) NodeList(context.Context, api.Filters) ([]swarm.Node, error) {
	return []swarm.Node{{ID: "node1", Status: swarm.NodeStatus{State: swarm.NodeStateDown}}}, nil
}

func (daemonDownCluster) ServiceNodes(context.Context) ([]object.Node, error) {
	return []object.Node{{Node: swarm.Node{ID: "node1", Status: swarm.NodeStatus{State: swarm.NodeStateUnknown}}}}, nil
}

func (daemonDownCluster) ServiceNetworks(_ context.Context, use func([]object.Network) error) error {
	return use(nil)
}

func newExecutor() *Executor {
	log := slog.New(slog.DiscardHandler)
	services := control.Reporter{
		Control: control.New(control.Config{Store: memstore.New(), Cluster: daemonDownCluster{}, Log: log}),
		Observe: func(context.Context, map[string]bool) (servicestatus.Facts, error) { return servicestatus.Facts{}, nil },
	}
	return &Executor{Log: log, Services: services, Cluster: clusterstate.Reader{Services: services}}
}
