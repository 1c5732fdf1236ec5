package orchestrate

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// State is all that a decision follows from. Plan does not change what it points to.
type State struct {
	Services []*object.Service
	Tasks    []*object.Task
	// Nodes are all members, those that are down included: the tasks of any other are given up. Without any, nothing is
	// decided. The state of one whose daemon alone is down is unknown.
	Nodes []object.Node
	Now   time.Time

	// Since is how long this leader has seen the task (by its ID) in its present observed state.
	// It begins at 0 for a new leader, and when the task's host goes down or returns: what is known then is from before.
	Since func(*object.Task) time.Duration
	NewID func() string
}

// Changes are what the store lacks, as whole new values.
type Changes struct {
	Services []*object.Service
	Tasks    []*object.Task
	Delete   []string // tasks (IDs)
	// Again is after what time to plan again though nothing has changed; 0: only when something has.
	Again time.Duration
}

// withoutDaemon is how long a host keeps its tasks though its daemon does not answer: a restart or an upgrade takes less.
const withoutDaemon = time.Minute

// What is lost for good: docker gives up a task whose node has been silent for this long.
const giveUp = 24 * time.Hour

// enough passes to come to rest from anywhere; each does what follows from the one before.
const enough = 50

// Plan says what has to be written so that the tasks become what the services ask for.
func Plan(s State) Changes {
	if len(s.Nodes) == 0 {
		return Changes{}
	}
	p := begin(s)
	for range enough {
		if !p.pass() {
			break
		}
	}
	return p.changes()
}

// plan is a State that is being changed: copies of its services and tasks.
type plan struct {
	State
	services []*object.Service
	tasks    map[string]*object.Task
	given    map[string]*object.Task // the tasks as they were
	nodes    map[string]object.Node

	compared map[versions]differences
	hosts    *schedule.Scheduler
	leaving  map[string]string // tasks (IDs) that have to leave their node, and why
	turn     *object.Service   // whose replicas are being evened out
	changed  bool              // by this pass
	again    time.Duration
}

func begin(s State) *plan {
	p := &plan{
		State: s, tasks: map[string]*object.Task{}, given: map[string]*object.Task{}, nodes: map[string]object.Node{},
		compared: map[versions]differences{},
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
	return p
}

// pass goes through everything once, and reports whether anything has changed.
func (p *plan) pass() bool {
	p.changed, p.again = false, 0
	tasks := p.sorted()
	p.hosts = schedule.New(p.Nodes, tasks)
	p.lose(tasks)
	p.findLeaving(tasks)
	p.takeTurns()

	of := map[string][]*object.Task{}
	for _, t := range tasks {
		of[t.Service] = append(of[t.Service], t)
	}
	for _, s := range p.services {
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

// changes are the differences to the State that p began with.
func (p *plan) changes() Changes {
	c := Changes{Again: p.again}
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

// same reports whether nothing has changed of what Plan changes in a task that exists.
func same(a, b *object.Task) bool {
	return a.Node == b.Node && a.Waiting == b.Waiting && a.For == b.For && a.Desired == b.Desired && a.Why == b.Why && a.Lost == b.Lost
}

// The changes that a plan makes to tasks.

func (p *plan) desire(t *object.Task, d swarm.TaskState) {
	if t.Desired != d {
		t.Desired = d
		p.changed = true
	}
}

// end has the task stop. One that never had a host is forgotten.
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

// remove has the task stop, and be forgotten then.
func (p *plan) remove(t *object.Task) { p.desire(t, swarm.TaskStateRemove) }

func (p *plan) forget(t *object.Task) {
	if p.tasks[t.ID] == nil {
		return
	}
	delete(p.tasks, t.ID)
	p.hosts.Release(t)
	p.changed = true
}

// look asks for another plan after d at the latest.
func (p *plan) look(d time.Duration) {
	if d > 0 && (p.again == 0 || d < p.again) {
		p.again = d
	}
}

// since is how long the task has been seen in its state; no time at all if this plan has made it.
func (p *plan) since(t *object.Task) time.Duration {
	if t := p.given[t.ID]; t != nil {
		return p.Since(t)
	}
	return 0
}

// age is how long the task has existed, whatever is wrong with the clock of the leader that made it.
func (p *plan) age(t *object.Task) time.Duration { return max(p.Now.Sub(t.Created), p.since(t)) }

// Where a task stands.

// away reports whether the task's host is down, so that nobody knows how the task is. A host without a daemon runs its tasks
// on, and has a while to bring the daemon back.
func (p *plan) away(t *object.Task) bool {
	if t.Node == "" {
		return false
	}
	switch p.nodes[t.Node].Status.State {
	case swarm.NodeStateDown:
		return true
	case swarm.NodeStateUnknown:
		wait := withoutDaemon - p.since(t)
		p.look(wait)
		return wait <= 0
	}
	return false
}

// live reports whether the task is meant to run and has not ended, as far as anybody knows.
func live(t *object.Task) bool { return t.Wanted() && !t.Ended() }

func running(t *object.Task) bool { return t.State() == swarm.TaskStateRunning }

// failed reports whether the task ended by itself, with exit code 0 too.
func failed(t *object.Task) bool {
	switch t.State() {
	case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected:
		return true
	}
	return false
}

// lose gives up the tasks of hosts that are no members any more, or that have been silent for a day.
func (p *plan) lose(tasks []*object.Task) {
	for _, t := range tasks {
		if t.Node == "" || t.Ended() {
			continue
		}
		if _, member := p.nodes[t.Node]; member && !(p.away(t) && p.since(t) >= giveUp) {
			continue
		}
		t.Lost = true
		p.changed = true
		if t.Wanted() {
			t.Desired = swarm.TaskStateShutdown
		}
	}
}

// findLeaving finds the tasks that their nodes are not to have any longer.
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
		if t.Desired == swarm.TaskStateReady { // it may wait for what another still uses
			continue
		}

		now := *t
		if s := of[t.Service]; s != nil && (!unfinished(s) || !p.outdated(s, t)) {
			now.Spec.Placement = s.Spec.TaskTemplate.Placement // which may have changed without the task's being replaced
		}
		on[t.Node] = append(on[t.Node], &now)
	}

	for _, n := range p.Nodes {
		for _, t := range schedule.Outgrown(n, on[n.ID]) {
			p.leaving[t.ID] = "assigned node no longer meets constraints"
		}
	}
}
