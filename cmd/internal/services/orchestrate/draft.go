package orchestrate

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// tasksByName groups tasks by the name of their service.
type tasksByName map[string][]*object.Task

// draft holds the working copies of a State's services and tasks. The parts of a plan read and change them.
type draft struct {
	services []*object.Service // the oldest first
	tasks    map[string]*object.Task
	given    map[string]*object.Task // the unmodified tasks
	unended  tasksByName             // the assigned ones
	compared Comparisons

	nodeList []object.Node
	nodes    map[string]object.Node
	hosts    *schedule.Scheduler // new in each pass
	data     *volumebinding.Table

	settings    object.Settings
	now         time.Time
	observedFor func(id string) time.Duration // State.Since

	changed bool // by this pass
	again   time.Duration
}

func newDraft(s State) *draft {
	d := &draft{
		tasks: map[string]*object.Task{}, given: map[string]*object.Task{}, compared: Comparisons{},
		nodeList: s.Nodes, nodes: map[string]object.Node{}, settings: s.Settings, now: s.Now, observedFor: s.Since,
	}
	for _, v := range s.Services {
		c := *v
		d.services = append(d.services, &c)
	}

	slices.SortFunc(d.services, func(a, b *object.Service) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})

	for _, t := range s.Tasks {
		c := *t
		d.tasks[t.ID], d.given[t.ID] = &c, t
	}

	for _, n := range s.Nodes {
		d.nodes[n.ID] = n
	}
	d.data = volumebinding.New(volumebinding.State{Services: d.services, Nodes: s.Nodes, Bindings: s.Bindings, Holds: s.Holds, Now: s.Now})
	return d
}

// sorted returns the tasks, the oldest first.
func (d *draft) sorted() []*object.Task {
	tasks := make([]*object.Task, 0, len(d.tasks))
	for _, t := range d.tasks {
		tasks = append(tasks, t)
	}
	slices.SortFunc(tasks, object.Older)
	return tasks
}

// changes returns the differences from the initial state.
func (d *draft) changes(initial State) Changes {
	c := Changes{Again: d.again}
	c.Bind, c.Unbind = d.data.Changes()
	for _, before := range initial.Services {
		i := slices.IndexFunc(d.services, func(s *object.Service) bool { return s.ID == before.ID })
		if !reflect.DeepEqual(before, d.services[i]) {
			c.Services = append(c.Services, d.services[i])
		}
	}

	for _, t := range initial.Tasks {
		if d.tasks[t.ID] == nil {
			c.Delete = append(c.Delete, t.ID)
		}
	}
	for _, t := range d.sorted() {
		if b := d.given[t.ID]; b == nil || !same(b, t) {
			c.Tasks = append(c.Tasks, t)
		}
	}
	return c
}

// same compares the fields that Plan may change in an existing task.
func same(a, b *object.Task) bool {
	return a.Node == b.Node && a.Waiting == b.Waiting && a.WaitsFor == b.WaitsFor && a.For == b.For && a.Desired == b.Desired &&
		a.Why == b.Why && a.StopsFor == b.StopsFor && a.OutlastsHost == b.OutlastsHost &&
		a.Lost == b.Lost && a.Displaced == b.Displaced && maps.Equal(a.Volumes, b.Volumes) && slices.Equal(a.Remote, b.Remote) &&
		a.Routed.Equal(b.Routed) && a.Replaces == b.Replaces && a.Restart == b.Restart && a.Run == b.Run && a.DeployRun == b.DeployRun &&
		a.Retired == b.Retired && a.HistoryFrom == b.HistoryFrom && a.SoleWriter == b.SoleWriter && a.Order == b.Order &&
		a.StandbySince.Equal(b.StandbySince)
}

func (d *draft) desire(t *object.Task, state swarm.TaskState) {
	if t.Desired != state {
		t.Desired, t.Waiting, t.WaitsFor = state, "", ""
		d.changed = true
	}
}

// wait records what a task waits for. Without a reason it waits for nothing.
func (d *draft) wait(t *object.Task, code object.Wait, why string) {
	if why == "" {
		code = ""
	}
	if t.Waiting != why || t.WaitsFor != code {
		t.Waiting, t.WaitsFor = why, code
		d.changed = true
	}
}

// end shuts a task down, or deletes it if it was never assigned.
func (d *draft) end(t *object.Task, why string) {
	if t.Node == "" {
		d.forget(t)
		return
	}
	if why != "" {
		t.Why, t.StopsFor = why, ""
	}
	d.desire(t, swarm.TaskStateShutdown)
}

// endFor is end with a reason that later plans depend on.
func (d *draft) endFor(t *object.Task, reason object.StopReason) {
	d.end(t, reason.Text())
	t.StopsFor = reason
}

// remove marks a task to be stopped and then deleted.
func (d *draft) remove(t *object.Task) { d.desire(t, swarm.TaskStateRemove) }

func (d *draft) forget(t *object.Task) {
	if d.tasks[t.ID] == nil {
		return
	}
	delete(d.tasks, t.ID)
	d.hosts.Release(t)
	d.changed = true
}

// replanAfter requests another plan within delay.
func (d *draft) replanAfter(delay time.Duration) {
	if delay > 0 && (d.again == 0 || delay < d.again) {
		d.again = delay
	}
}

// since returns how long the task has been in its state; 0 if this plan created, assigned it or permitted its run.
func (d *draft) since(t *object.Task) time.Duration {
	if given := d.given[t.ID]; given != nil && given.Node == t.Node && given.Run == t.Run {
		return d.observedFor(t.ID)
	}
	return 0
}

// age returns how long the task has existed, even if the leader that created it had a fast clock.
func (d *draft) age(t *object.Task) time.Duration { return max(d.now.Sub(t.Created), d.since(t)) }

func (d *draft) serves(t *object.Task) bool {
	return t.Serves() && d.nodes[t.Node].Status.State != swarm.NodeStateDown
}

func (d *draft) countServing(tasks []*object.Task) (n int) {
	for _, t := range tasks {
		if d.serves(t) {
			n++
		}
	}
	return n
}

// live reports whether the task is meant to run and is not known to have ended.
func live(t *object.Task) bool { return t.Wanted() && !t.Ended() }

func running(t *object.Task) bool { return t.State() == swarm.TaskStateRunning }
