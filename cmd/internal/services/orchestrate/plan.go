package orchestrate

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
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
	// Stack returns a stack's record, which is empty if there is none. It may be nil.
	Stack func(name string) api.Stack
	// Release returns one of a stack's releases, which is empty if there is none. It may be nil.
	Release func(stack string, number int) *object.Release
	// Operations are the records of those that are under way.
	Operations []*object.Stack
	// DependsOn returns a service's depends_on. It may be nil.
	DependsOn func(*object.Service) []api.Dependency

	// Since returns how long this leader has seen a task in its current state. It restarts at 0 for a new leader, and
	// when the task's host goes down or returns, because the status may then be stale.
	// For a service it returns how long this leader has seen the request to move its replicas.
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
	p.settle()
	return p.draft.changes(s)
}

// plan runs its parts over a draft, pass by pass. Each part uses only parts that are listed before it.
type plan struct {
	draft      *draft
	stacks     *stackCache
	router     *router
	reach      *reachability
	evictions  *evictions
	joins      *joinTracker
	gate       *startGate
	containers *containerKeeper
	placer     *placer
	standby    *routeSwitch
	overlap    *overlap
	slots      *slotReconciler
	updater    *updater
	mover      *mover
	jobs       *jobPlanner
	scaler     *scaler
}

func newPlan(s State) *plan {
	p := &plan{draft: newDraft(s)}
	p.stacks = &stackCache{
		services: p.draft.services, readStack: s.Stack, dependsOn: s.DependsOn, records: map[string]api.Stack{},
		dependents: map[string][]api.Dependency{}, operations: s.Operations,
		readRelease: s.Release, missing: map[string][]*object.Service{},
	}
	p.router = &router{draft: p.draft, edgeNetwork: s.EdgeNetwork, ports: map[string]map[string]uint16{}}
	p.reach = &reachability{draft: p.draft, router: p.router}
	p.evictions = &evictions{draft: p.draft, stacks: p.stacks}
	p.joins = &joinTracker{draft: p.draft, reach: p.reach}
	p.gate = &startGate{draft: p.draft, reach: p.reach}
	p.containers = &containerKeeper{draft: p.draft, stacks: p.stacks, reach: p.reach, gate: p.gate}
	p.placer = &placer{draft: p.draft, stacks: p.stacks, reach: p.reach, joins: p.joins, gate: p.gate, containers: p.containers}
	p.standby = &routeSwitch{draft: p.draft, router: p.router, reach: p.reach, evictions: p.evictions}
	p.overlap = &overlap{draft: p.draft, reach: p.reach, evictions: p.evictions, standby: p.standby}
	p.slots = &slotReconciler{
		draft: p.draft, stacks: p.stacks, reach: p.reach, evictions: p.evictions, gate: p.gate, placer: p.placer,
		standby: p.standby, overlap: p.overlap, newID: s.NewID,
	}
	p.updater = &updater{draft: p.draft, stacks: p.stacks, reach: p.reach, standby: p.standby, overlap: p.overlap, slots: p.slots}
	p.mover = &mover{draft: p.draft, joins: p.joins, placer: p.placer, slots: p.slots}
	p.jobs = &jobPlanner{draft: p.draft, stacks: p.stacks, reach: p.reach, evictions: p.evictions}
	p.scaler = &scaler{draft: p.draft, reach: p.reach, evictions: p.evictions, slots: p.slots}
	return p
}

// settle runs passes until one changes nothing.
func (p *plan) settle() {
	for range maxPasses {
		if !p.pass() {
			return
		}
	}
}

// beginPass gathers what a pass needs to know of all services, and returns the tasks, the oldest first.
func (p *plan) beginPass() []*object.Task {
	p.draft.changed, p.draft.again = false, 0
	tasks := p.draft.sorted()
	p.draft.hosts = schedule.New(p.draft.nodeList, tasks)
	p.reach.findAwaited(tasks)
	p.reach.markLost(tasks)
	p.reach.survey(tasks)
	p.joins.survey(tasks)
	p.draft.data.Reconcile(tasks)
	p.evictions.findLeaving(tasks)
	p.placer.pickRebalance()
	return tasks
}

// pass reconciles every service once, and reports whether anything changed.
func (p *plan) pass() bool {
	tasks := p.beginPass()

	of := map[string][]*object.Task{}
	for _, t := range tasks {
		of[t.Service] = append(of[t.Service], t)
	}
	for _, s := range p.draft.services {
		p.router.route(s, of[s.ID])
		p.draft.passOnRules(s, of[s.ID])
		p.service(s, of[s.ID])
		delete(of, s.ID)
	}
	for _, t := range tasks {
		if _, unknown := of[t.Service]; unknown {
			p.draft.remove(t)
		}
	}

	for _, t := range tasks {
		if t.Desired == swarm.TaskStateRemove && (t.Ended() || t.Node == "") {
			p.draft.forget(t)
		}
	}
	return p.draft.changed
}

// service runs one reconciliation pass over a service.
func (p *plan) service(s *object.Service, tasks []*object.Task) {
	for _, t := range tasks {
		p.containers.announceDeploy(s, t)
		p.containers.retireLeftBehind(s, t)
		p.draft.obeyRestart(t, tasks)
	}
	p.draft.obeyStartRequest(s, tasks)
	if s.Stopped && !s.Scheduled() { // its schedule pauses instead
		p.draft.stop(s, tasks)
		return
	}

	before := p.draft.changed
	p.draft.changed = false

	for _, t := range tasks {
		p.placer.checkVolumes(s, t)
		p.joins.check(s, t)
	}

	var slots []*slot
	switch mode := s.Spec.Mode; {
	case s.Scheduled():
		slots = p.jobs.scheduledJob(s, tasks)
	case isJob(s):
		slots = p.jobs.job(s, p.jobs.currentTasks(s, tasks))
	case mode.Global != nil:
		slots = p.scaler.global(s, tasks)
	default:
		slots = p.scaler.replicated(s, tasks)
	}

	for _, sl := range slots {
		p.slots.reconcile(s, sl)
	}
	if !p.draft.changed && !isJob(s) { // these count slots, so the slots must have settled
		p.updater.update(s, slots)
		p.mover.evacuate(s, slots)
		p.mover.move(s, slots)
		p.mover.rebalance(s, slots)
	}
	for _, sl := range slots {
		p.containers.retire(s, sl)
		p.containers.pruneHistory(s, sl)
	}
	p.draft.changed = p.draft.changed || before
}
