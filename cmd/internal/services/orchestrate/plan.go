package orchestrate

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// State is the input of Plan, which does not modify it.
type State struct {
	Services []*object.Service
	Tasks    []*object.Task
	Bindings []*object.Binding
	Holds    []*object.Hold
	Settings object.Settings
	// Nodes lists all members, including those that are down. Tasks on other nodes are lost. If it is empty, Plan does
	// nothing. A host that is up without its daemon has the state unknown.
	Nodes []object.Node
	Now   time.Time
	// EdgeNetwork is the ID of the network that proxies reach tasks by, or "" while there is none.
	EdgeNetwork string
	// CanStartFirst is set if all hosts know Task.StartsFirst.
	CanStartFirst bool
	// CanSwitchRoutes is set if all hosts know Task.StandbySince.
	CanSwitchRoutes bool
	// CanKeepContainers holds the IDs of the nodes whose tasks may be Lasting: they and all managers know of that.
	CanKeepContainers map[string]bool
	// Stack returns a stack's record, which is empty if there is none. It may be nil.
	Stack func(name string) api.Stack
	// DependsOn returns a service's depends_on. It may be nil.
	DependsOn func(*object.Service) []api.Dependency

	// Since returns how long this leader has seen a task in its current state. It restarts at 0 for a new leader, and
	// when the task's host goes down or returns, because the status may then be stale.
	// For a service it returns how long this leader has seen the request to rebalance or evacuate it.
	Since func(id string) time.Duration
	NewID func() string
}

// Changes are the objects to write and delete.
type Changes struct {
	Services []*object.Service
	Tasks    []*object.Task
	Delete   []string // task IDs
	// Bind must be stored no later than Tasks.
	Bind, Unbind []*object.Binding
	// Again is the delay after which to plan again even without a change, or 0.
	Again time.Duration
}

// daemonGrace is how long a host keeps its tasks while its daemon is down. A restart or upgrade takes less.
const daemonGrace = time.Minute

// answerTimeout is how long a host that is up may take to acknowledge an order. One with a full disk never sees it.
const answerTimeout = 15 * time.Second

// orphanAfter is how long a node may be down before its tasks are orphaned, as in docker.
const orphanAfter = 24 * time.Hour

// maxPasses is enough to reach a fixed point from any state.
const maxPasses = 50

// Plan returns the changes that move the tasks towards the services' specs.
func Plan(s State) Changes {
	if len(s.Nodes) == 0 {
		return Changes{}
	}
	p := newPlan(s)
	for range maxPasses {
		if !p.pass() {
			break
		}
	}
	return p.changes()
}

// plan holds working copies of a State's services and tasks.
type plan struct {
	State
	services []*object.Service
	tasks    map[string]*object.Task
	given    map[string]*object.Task // the unmodified tasks
	nodes    map[string]object.Node

	compared    Comparisons
	stacks      map[string]api.Stack         // the results of State.Stack
	dependents  map[string][]api.Dependency  // the results of dependenciesOn, by service ID
	ports       map[string]map[string]uint16 // those of routes, by the label's text
	hosts       *schedule.Scheduler
	data        *volumebinding.Table
	unended     map[string][]*object.Task    // the assigned ones, by service name
	joiners     map[string][]*object.Service // by the name of the service that they join
	lenders     map[string][]*object.Task    // those that have a container, by service name
	leaving     map[string]string            // reasons by ID, for tasks that must leave their node
	awaited     map[string]bool              // by ID, the tasks that keep their place although their host is down
	lacksRoom   map[string]bool              // by ID, the services with a successor that fits on no host
	rebalancing *object.Service              // the one service being rebalanced
	changed     bool                         // by this pass
	again       time.Duration
}

func newPlan(s State) *plan {
	p := &plan{
		State: s, tasks: map[string]*object.Task{}, given: map[string]*object.Task{}, nodes: map[string]object.Node{},
		compared: Comparisons{}, ports: map[string]map[string]uint16{}, stacks: map[string]api.Stack{},
		dependents: map[string][]api.Dependency{},
	}
	for _, v := range s.Services {
		c := *v
		p.services = append(p.services, &c)
	}

	slices.SortFunc(p.services, func(a, b *object.Service) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})

	for _, t := range s.Tasks {
		c := *t
		p.tasks[t.ID], p.given[t.ID] = &c, t
	}

	for _, n := range s.Nodes {
		p.nodes[n.ID] = n
	}
	p.data = volumebinding.New(volumebinding.State{Services: p.services, Nodes: s.Nodes, Bindings: s.Bindings, Holds: s.Holds, Now: s.Now})
	return p
}

// beginPass gathers what a pass needs to know of all services, and returns the tasks, the oldest first.
func (p *plan) beginPass() []*object.Task {
	p.changed, p.again = false, 0
	tasks := p.sorted()
	p.hosts = schedule.New(p.Nodes, tasks)
	p.findAwaited(tasks)
	p.markLost(tasks)
	p.survey(tasks)
	p.surveyJoins(tasks)
	p.data.Reconcile(tasks)
	p.findLeaving(tasks)
	p.pickRebalance()
	return tasks
}

// pass reconciles every service once, and reports whether anything changed.
func (p *plan) pass() bool {
	p.reviveAssigned()
	tasks := p.beginPass()

	of := map[string][]*object.Task{}
	for _, t := range tasks {
		of[t.Service] = append(of[t.Service], t)
	}
	for _, s := range p.services {
		p.route(s, of[s.ID])
		p.service(s, of[s.ID])
		delete(of, s.ID)
	}
	for _, t := range tasks {
		if _, unknown := of[t.Service]; unknown {
			p.remove(t)
		}
	}

	for _, t := range tasks {
		if t.Desired == swarm.TaskStateRemove && (t.Ended() || t.Node == "") {
			p.forget(t)
		}
	}
	return p.changed
}

// sorted returns the tasks, the oldest first.
func (p *plan) sorted() []*object.Task {
	tasks := make([]*object.Task, 0, len(p.tasks))
	for _, t := range p.tasks {
		tasks = append(tasks, t)
	}
	slices.SortFunc(tasks, object.Older)
	return tasks
}

// changes returns the differences from the initial State.
func (p *plan) changes() Changes {
	c := Changes{Again: p.again}
	c.Bind, c.Unbind = p.data.Changes()
	for _, before := range p.State.Services {
		i := slices.IndexFunc(p.services, func(s *object.Service) bool { return s.ID == before.ID })
		if !reflect.DeepEqual(before, p.services[i]) {
			c.Services = append(c.Services, p.services[i])
		}
	}

	for _, t := range p.State.Tasks {
		if p.tasks[t.ID] == nil {
			c.Delete = append(c.Delete, t.ID)
		}
	}
	for _, t := range p.sorted() {
		if b := p.given[t.ID]; b == nil || !same(b, t) {
			c.Tasks = append(c.Tasks, t)
		}
	}
	return c
}

// same compares the fields that Plan may change in an existing task.
func same(a, b *object.Task) bool {
	return a.Node == b.Node && a.Waiting == b.Waiting && a.WaitsFor == b.WaitsFor && a.For == b.For && a.Desired == b.Desired &&
		a.Why == b.Why && a.Lost == b.Lost && a.Displaced == b.Displaced && maps.Equal(a.Volumes, b.Volumes) && slices.Equal(a.Remote, b.Remote) &&
		a.Routed.Equal(b.Routed) && a.Replaces == b.Replaces && a.Lasting == b.Lasting && a.Run == b.Run && a.DeployRun == b.DeployRun &&
		a.Retired == b.Retired && a.StandbySince.Equal(b.StandbySince)
}

// The changes that a plan makes to tasks.

func (p *plan) desire(t *object.Task, d swarm.TaskState) {
	if t.Desired != d {
		t.Desired, t.Waiting, t.WaitsFor = d, "", ""
		p.changed = true
	}
}

// wait records what a task waits for. Without a reason it waits for nothing.
func (p *plan) wait(t *object.Task, code object.Wait, why string) {
	if why == "" {
		code = ""
	}
	if t.Waiting != why || t.WaitsFor != code {
		t.Waiting, t.WaitsFor = why, code
		p.changed = true
	}
}

// end shuts a task down, or deletes it if it was never assigned.
func (p *plan) end(t *object.Task, why string) {
	if t.Node == "" {
		p.forget(t)
		return
	}
	if why != "" {
		t.Why = why
	}
	p.desire(t, swarm.TaskStateShutdown)
}

// remove marks a task to be stopped and then deleted.
func (p *plan) remove(t *object.Task) { p.desire(t, swarm.TaskStateRemove) }

func (p *plan) forget(t *object.Task) {
	if p.tasks[t.ID] == nil {
		return
	}
	delete(p.tasks, t.ID)
	p.hosts.Release(t)
	p.changed = true
}

// replanAfter requests another plan within d.
func (p *plan) replanAfter(d time.Duration) {
	if d > 0 && (p.again == 0 || d < p.again) {
		p.again = d
	}
}

// since returns how long the task has been in its state; 0 if this plan created, assigned or revived it.
func (p *plan) since(t *object.Task) time.Duration {
	if given := p.given[t.ID]; given != nil && given.Node == t.Node && given.Run == t.Run {
		return p.Since(t.ID)
	}
	return 0
}

// age returns how long the task has existed, even if the leader that created it had a fast clock.
func (p *plan) age(t *object.Task) time.Duration { return max(p.Now.Sub(t.Created), p.since(t)) }

// Predicates on tasks.

// unreachable reports whether the task's host is down and not waited for, has been without its daemon for daemonGrace, or ignores the task.
func (p *plan) unreachable(t *object.Task) bool {
	if t.Node == "" {
		return false
	}
	switch p.nodes[t.Node].Status.State {
	case swarm.NodeStateDown:
		return !p.awaited[t.ID]
	case swarm.NodeStateUnknown:
		// A host that was down answers again before its daemon does. It may have rebooted, so a replacement stays in charge.
		if p.hasReplacement(t) {
			return true
		}
		wait := max(daemonGrace, p.Settings.FailoverDelay()) - p.since(t)
		p.replanAfter(wait)
		return wait <= 0
	}
	return p.unanswered(t)
}

// unanswered reports whether the task's host is up, but has not acknowledged it for answerTimeout.
func (p *plan) unanswered(t *object.Task) bool {
	if t.State() != swarm.TaskStateAssigned || p.nodes[t.Node].Status.State != swarm.NodeStateReady {
		return false
	}

	wait := answerTimeout - p.since(t)
	p.replanAfter(wait)
	return wait <= 0
}

// survey finds the tasks that hosts have not ended, the hosts that ignore one, and the services that lack room.
func (p *plan) survey(tasks []*object.Task) {
	p.unended = map[string][]*object.Task{}
	p.lacksRoom = map[string]bool{}
	for _, t := range tasks {
		if t.Node == "" && t.Replaces != "" && t.WaitsFor == object.WaitHost {
			p.lacksRoom[t.Service] = true
		}
		if t.Node == "" || t.Ended() {
			continue
		}
		p.unended[t.Name] = append(p.unended[t.Name], t)
		if p.unanswered(t) {
			p.hosts.Stall(t.Node)
		}
	}
}

// live reports whether the task is meant to run and is not known to have ended.
func live(t *object.Task) bool { return t.Wanted() && !t.Ended() }

func running(t *object.Task) bool { return t.State() == swarm.TaskStateRunning }

// failed reports whether the task ended without being told to, even with exit code 0.
func failed(t *object.Task) bool {
	switch t.State() {
	case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected:
		return true
	}
	return false
}

// markLost orphans the tasks of hosts that were removed, or have been down for orphanAfter.
func (p *plan) markLost(tasks []*object.Task) {
	for _, t := range tasks {
		if t.Node == "" || t.Ended() {
			continue
		}
		if _, member := p.nodes[t.Node]; member && !p.abandoned(t) {
			continue
		}
		t.Lost = true
		p.changed = true
		if t.Wanted() {
			t.Desired = swarm.TaskStateShutdown
		}
	}
}

// abandoned reports whether to give up on an unreachable task. Time does not prove that a writer or a run has ended.
func (p *plan) abandoned(t *object.Task) bool {
	if !p.unreachable(t) || p.since(t) < orphanAfter || t.Scheduled() && released(t) {
		return false
	}
	n := p.nodes[t.Node]
	return len(volumebinding.Writable(t)) == 0 || n.Status.State == swarm.NodeStateDown && len(volumebinding.Remote(t, n)) == 0
}

// findLeaving finds the tasks whose node is drained or no longer satisfies them, except those that may finish their run.
func (p *plan) findLeaving(tasks []*object.Task) {
	p.leaving = map[string]string{}
	of := map[string]*object.Service{}
	for _, s := range p.services {
		of[s.ID] = s
	}

	on := map[string][]*object.Task{}
	for _, t := range tasks {
		if !live(t) {
			continue
		}
		if p.nodes[t.Node].Spec.Availability == swarm.NodeAvailabilityDrain {
			p.leaving[t.ID] = ""
			continue
		}
		if t.Desired == swarm.TaskStateReady { // may be waiting for its predecessor's resources
			continue
		}

		now := *t
		if s := of[t.Service]; s != nil && !s.Scheduled() && (!unfinished(s) || !p.outdated(s, t)) {
			now.Spec.Placement = s.Spec.TaskTemplate.Placement // placement can change without replacing the task
		}
		on[t.Node] = append(on[t.Node], &now)
	}

	for _, n := range p.Nodes {
		for _, t := range schedule.Evictions(n, on[n.ID]) {
			p.leaving[t.ID] = "assigned node no longer meets constraints"
		}
	}

	maps.DeleteFunc(p.leaving, func(id, _ string) bool {
		t := p.tasks[id]
		return of[t.Service] != nil && p.mayFinish(of[t.Service], t)
	})
}
