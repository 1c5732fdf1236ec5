// Package rebalance plans minictl cluster rebalance: which compose projects should move to emptier hosts, and which should be brought
// together on one. It changes nothing. The client has package move take the volumes, and the leader the services (api.VerbMove).
//
// rebalance.go reads the cluster. project.go says what each project consists of and which rules hold it, and choose.go picks the moves.
// Both are pure. Package projecthost defines a project's host and a host's room.
package rebalance

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// Memory is what is in use on a host now, in bytes.
type Memory struct {
	InUse  int64
	ByTask map[string]int64 // by DockerID
}

// Planner makes plans on a manager.
type Planner struct {
	Store store.Store
	Nodes transfer.Nodes
	// CatchUp waits until Store has the cluster's present state.
	CatchUp func(ctx context.Context, operation string) error
	// Memory asks the hosts that run containers, and returns the answers by node ID. Their reports in the store are too coarse to show
	// the effect of a move, so the next plan would make another.
	Memory func(context.Context) map[string]Memory
	// VolumesOf returns the volumes that tie replicas to a host.
	VolumesOf func(ctx context.Context, node string) ([]api.BoundVolumes, error)
	// VolumesSize returns the bytes in some of a host's volumes, or api.UnknownSize.
	VolumesSize func(ctx context.Context, host object.Node, names []string) int64
}

// state is what a plan depends on. Its methods do no I/O.
type state struct {
	projecthost.Cluster
	memory   map[string]Memory // by node ID
	volumes  []volumeGroup
	releases map[string]*object.Release // the current one, by stack
	// frozen says why nothing of a stack may move, by its name.
	frozen        map[string]string
	leavesVolumes bool
}

// volumeGroup is volumes that can only move together.
type volumeGroup struct {
	api.BoundVolumes
	size int64
}

// RebalancePlan returns the moves that a rebalance would make now.
func (p *Planner) RebalancePlan(ctx context.Context, req api.RebalanceRequest) (api.RebalancePlan, error) {
	if err := p.CatchUp(ctx, "plan a rebalance"); err != nil {
		return api.RebalancePlan{}, err
	}
	view, err := object.ReadView(ctx, p.Store, store.ReadLocal)
	if err != nil {
		return api.RebalancePlan{}, err
	}
	hosts, err := p.Nodes.ServiceNodes(ctx)
	if err != nil {
		return api.RebalancePlan{}, err
	}
	operations, err := object.ActiveOperations(ctx, p.Store)
	if err != nil {
		return api.RebalancePlan{}, err
	}
	if move := moveUnderWay(view, hosts, operations); move != "" {
		return api.RebalancePlan{WaitsFor: move}, nil
	}

	s := newState(view, hosts, p.Memory(ctx))
	s.leavesVolumes = req.LeavesVolumes
	if err := p.loadStacks(ctx, s, operations); err != nil {
		return api.RebalancePlan{}, err
	}
	if err := p.loadVolumes(ctx, s); err != nil {
		return api.RebalancePlan{}, err
	}
	return s.plan(), nil
}

// moveUnderWay names a move of volumes or services that has yet to end, or returns "". No end can be expected from a host that is down.
func moveUnderWay(view *object.View, hosts []object.Node, operations []*object.Stack) string {
	for _, key := range slices.Sorted(maps.Keys(view.Holds)) {
		hold := view.Holds[key]
		if slices.ContainsFunc(hosts, func(n object.Node) bool { return n.ID == hold.Node && n.Status.State == swarm.NodeStateReady }) {
			return "the transfer of volume " + hold.Volume
		}
	}
	for _, op := range operations {
		if op.Rollout.Verb == api.VerbMove {
			return op.Rollout.Verb.Describe(op.Name)
		}
	}
	return ""
}

func newState(view *object.View, hosts []object.Node, memory map[string]Memory) *state {
	nodes := view.Nodes(hosts)
	slices.SortFunc(nodes, func(a, b object.Node) int { return cmp.Compare(a.Name(), b.Name()) })
	for i, n := range nodes {
		nodes[i].MemoryInUse = memory[n.ID].InUse
		nodes[i].StackMemory = memoryByStack(view, memory[n.ID])
		if storage := view.Storages[n.ID]; storage != nil {
			nodes[i].Room = storage.Room
		}
	}

	services := slices.SortedFunc(maps.Values(view.Services), func(a, b *object.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
	data := volumebinding.New(volumebinding.State{
		Services: services, Nodes: nodes, Bindings: slices.Collect(maps.Values(view.Bindings)), Now: time.Now().UTC(),
	})
	tasks := slices.SortedFunc(maps.Values(view.Tasks), object.Older)
	return &state{
		Cluster:  projecthost.Cluster{Nodes: nodes, Services: services, Tasks: slices.Values(tasks), Data: data},
		memory:   memory,
		releases: map[string]*object.Release{},
		frozen:   map[string]string{},
	}
}

// memoryByStack sums up what the tasks of each stack use on one host.
func memoryByStack(view *object.View, memory Memory) map[string]int64 {
	sums := map[string]int64{}
	for _, t := range view.Tasks {
		if service := view.Services[t.Service]; service != nil {
			sums[service.Spec.Labels[api.LabelStack]] += memory.ByTask[t.DockerID()]
		}
	}
	return sums
}

// loadStacks adds the projects' records and releases to s.
func (p *Planner) loadStacks(ctx context.Context, s *state, operations []*object.Stack) error {
	policies, err := object.Policies(ctx, p.Store)
	if err != nil {
		return err
	}

	stacks := map[string]api.Stack{}
	s.Stack = func(name string) api.Stack { return stacks[name] }
	for _, name := range s.projectNames() {
		stack := object.LocalStack(ctx, p.Store, name)
		stack.Policy = policies[name].StackPolicy
		if i := slices.IndexFunc(operations, func(op *object.Stack) bool { return slices.Contains(op.Rollout.Stacks, name) }); i >= 0 {
			stack.Operation = operations[i].Rollout.Verb
		}

		stacks[name] = stack
		s.releases[name] = object.LocalRelease(ctx, p.Store, name)
		s.frozen[name] = whyFrozen(stack, api.RequesterOf(ctx))
	}
	return nil
}

// whyFrozen says why nothing of a stack may move, or returns "".
func whyFrozen(stack api.Stack, user api.Requester) string {
	switch {
	case stack.HasActiveRollout() || stack.Operation != "":
		return stack.Operation.Describe(stack.Name) + " is under way"
	case stack.Current() == nil:
		return "it has no release that has succeeded"
	case stack.Policy.Protected && !user.HasConfirmed(stack.Name):
		return "it is protected. To let it move, add --confirm " + stack.Name
	}
	return ""
}

// loadVolumes adds the volumes of all hosts to s, and measures those that may move.
func (p *Planner) loadVolumes(ctx context.Context, s *state) error {
	for _, n := range s.Nodes {
		groups, err := p.VolumesOf(ctx, n.ID)
		if err != nil {
			return err
		}
		for _, group := range groups {
			s.volumes = append(s.volumes, volumeGroup{BoundVolumes: group})
		}
	}

	var wg sync.WaitGroup
	for i, group := range s.volumes {
		mayMove := slices.ContainsFunc(s.usersOf(group), func(user *object.Service) bool {
			project := projecthost.ProjectOf(user)
			return project != "" && s.frozen[project] == ""
		})
		if mayMove && !s.leavesVolumes && group.Device == "" {
			wg.Go(func() { s.volumes[i].size = p.VolumesSize(ctx, s.nodeNamed(group.Host), group.Volumes) })
		}
	}
	wg.Wait()
	return nil
}

// plan chooses the moves.
func (s *state) plan() api.RebalancePlan {
	var projects []*project
	for _, name := range s.projectNames() {
		projects = append(projects, s.project(name))
	}
	return choose(s.hosts(projects), projects)
}

// hosts returns the hosts that can take projects. Their loads count each project on the host that the plan has it on, which is not always
// the one with most of its replicas.
func (s *state) hosts(projects []*project) (hosts []host) {
	mainHosts := s.MainHosts()
	for _, p := range projects {
		mainHosts[p.name] = s.nodeNamed(p.host()).ID
	}
	loads := s.LoadsWith(mainHosts)

	for _, n := range s.Nodes {
		if !s.takesProjects(n) {
			continue
		}
		h := host{name: n.Name(), Load: loads[n.ID], disk: math.MaxInt64 / 2} // a move checks the space again
		if n.Room != nil {
			h.disk = *n.Room
		}
		hosts = append(hosts, h)
	}
	return hosts
}

// takesProjects reports whether a host takes tasks, and has said how full it is.
func (s *state) takesProjects(n object.Node) bool {
	_, hasAnswered := s.memory[n.ID]
	return hasAnswered && schedule.Available(n) && n.Description.Resources.MemoryBytes > 0
}

func (s *state) projectNames() []string {
	names := map[string]bool{}
	for _, service := range s.Services {
		names[projecthost.ProjectOf(service)] = true
	}
	delete(names, "")
	return slices.Sorted(maps.Keys(names))
}

// nodeNamed returns the host with a name or an ID, or the zero Node.
func (s *state) nodeNamed(nameOrID string) object.Node {
	if i := slices.IndexFunc(s.Nodes, func(n object.Node) bool { return n.Name() == nameOrID || n.ID == nameOrID }); i >= 0 {
		return s.Nodes[i]
	}
	return object.Node{}
}
