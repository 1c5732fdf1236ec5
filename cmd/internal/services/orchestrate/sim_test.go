package orchestrate

import (
	"cmp"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// testingT is what *testing.T and *rapid.T have in common.
type testingT interface {
	Helper()
	Fatalf(string, ...any)
	Errorf(string, ...any)
}

// sim is a cluster in virtual time: a store, a leader that plans after every change, and hosts that do what tasks' Desired
// says, one step a second.
type sim struct {
	release    object.Release // that the stack's rollout leads to
	settings   object.Settings
	stack      api.Stack
	operations []*object.Stack
	dependsOn  []api.Dependency // of every service

	testingT
	now      time.Time
	services map[string]*object.Service
	tasks    map[string]*object.Task
	nodes    []object.Node
	bindings map[string]*object.Binding
	holds    []*object.Hold
	ids      int
	writes   int       // of tasks and services by the leader
	again    time.Time // when it wants to look again; zero: when something has changed

	seen  map[string]sight  // what this leader remembers
	hosts map[string]status // what each task's container really is, known to the leader or not

	volumes int               // made so far
	data    map[string]string // the volume that each replica has run on
	full    string            // a node that is up, but sees no change to the store

	breaks  func(*object.Task) bool // whether a task ends at this step instead of going on
	exits   func(*object.Task) bool // whether a running one ends with exit code 0
	lasts   func(*object.Task) bool // whether it goes on though it is told to stop
	hangs   func(*object.Task) bool // whether a job's task has yet to complete
	sickens func(*object.Task) bool // whether a task that keeps its container fails its health check
	check   func()                  // after every step
}

type sight struct {
	state swarm.TaskState
	run   int
	up    bool
	since time.Time
}

type status = object.Status

func newSim(t testingT, nodes int) *sim {
	w := &sim{
		testingT: t, now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), services: map[string]*object.Service{},
		tasks: map[string]*object.Task{}, seen: map[string]sight{}, hosts: map[string]status{},
		bindings: map[string]*object.Binding{}, data: map[string]string{},
		breaks: never, exits: never, lasts: never, hangs: never, sickens: never, check: func() {},
	}
	for i := range nodes {
		n := object.Node{Identifies: true}
		n.ID = fmt.Sprintf("n%d", i+1)
		n.Description.Hostname = "host" + n.ID[1:]
		n.Status.State, n.Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		w.nodes = append(w.nodes, n)
	}
	return w
}

func (w *sim) node(i int) *object.Node { return &w.nodes[i-1] }

// create makes a service of so many replicas.
func (w *sim) create(name string, replicas uint64, changes ...func(*swarm.ServiceSpec)) *object.Service {
	s := &object.Service{ID: name, Created: w.now.Add(time.Duration(len(w.services))), Version: 1}
	s.Spec.Name = name
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "v1"}
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: &replicas}
	for _, change := range changes {
		change(&s.Spec)
	}
	s.SetSpec(s.Spec)
	if s.Spec.EndpointSpec != nil {
		s.Endpoint = object.Endpoint{Spec: *s.Spec.EndpointSpec}
		for _, port := range s.Spec.EndpointSpec.Ports {
			s.Endpoint.Ports = append(s.Endpoint.Ports, api.ServicePortOf(port))
		}
	}
	w.services[name] = s
	return s
}

// update writes a new spec as the API does.
func (w *sim) update(name string, change func(*swarm.ServiceSpec)) {
	s, started := *w.services[name], w.now
	before := s.Spec
	c := *s.Spec.TaskTemplate.ContainerSpec
	s.Spec.TaskTemplate.ContainerSpec = &c
	change(&s.Spec)
	s.SetSpec(s.Spec)
	s.Previous = &before
	s.Version++
	if s.Scheduled() {
		s.Update = nil
	} else if isJob(&s) {
		s.Job = &swarm.JobStatus{JobIteration: swarm.Version{Index: iteration(&s) + 1}}
	} else {
		s.Update = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating, Message: "update in progress", StartedAt: &started}
	}
	w.services[name] = &s
}

func image(v string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Image = v }
}

func scale(n uint64) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.Mode.Replicated = &swarm.ReplicatedService{Replicas: &n} }
}

// newLeader has another host lead: it remembers nothing.
func (w *sim) newLeader() { w.seen = map[string]sight{} }

func (w *sim) up(node string) bool {
	return slices.ContainsFunc(w.nodes, func(n object.Node) bool { return n.ID == node && n.Status.State == swarm.NodeStateReady })
}

func (w *sim) state() State {
	for _, t := range w.tasks {
		if s := w.seen[t.ID]; s.state != t.State() || s.run != t.Status.Run || s.up != w.up(t.Node) {
			w.seen[t.ID] = sight{t.State(), t.Status.Run, w.up(t.Node), w.now}
		}
	}
	for _, s := range w.services {
		if !s.HasMoveRequest() {
			delete(w.seen, s.ID)
		} else if _, seen := w.seen[s.ID]; !seen {
			w.seen[s.ID] = sight{since: w.now}
		}
	}
	return State{
		Services: slices.SortedFunc(maps.Values(w.services), func(a, b *object.Service) int { return cmp.Compare(a.ID, b.ID) }),
		Tasks:    w.sorted(), Nodes: w.nodes, Now: w.now, Bindings: slices.Collect(maps.Values(w.bindings)), Holds: w.holds,
		Settings: w.settings, EdgeNetwork: "edge", Stack: func(string) api.Stack { return w.stack }, Operations: w.operations,
		Release:   func(string, int) *object.Release { return &w.release },
		DependsOn: func(*object.Service) []api.Dependency { return w.dependsOn },
		Since:     func(id string) time.Duration { return w.now.Sub(w.seen[id].since) },
		NewID:     func() string { w.ids++; return fmt.Sprintf("t%03d", w.ids) },
	}
}

func (w *sim) sorted() []*object.Task { return slices.SortedFunc(maps.Values(w.tasks), object.Older) }

// plan has the leader plan and write, and looks that it wants no more then.
func (w *sim) plan() {
	w.Helper()
	c := Plan(w.state())
	w.apply(c)
	if again := Plan(w.state()); len(again.Tasks)+len(again.Services)+len(again.Delete)+len(again.Bind)+len(again.Unbind) > 0 {
		w.Fatalf("a plan for its own result wants more:\nfirst  %s\nsecond %s\n%s", describe(c), describe(again), w)
	}
	w.again = time.Time{}
	if c.Again > 0 {
		w.again = w.now.Add(c.Again)
	}
}

func (w *sim) apply(c Changes) {
	for _, s := range c.Services {
		if reflect.DeepEqual(s, w.services[s.Spec.Name]) {
			w.Errorf("writes service %s as it is", s.ID)
		}
		w.services[s.Spec.Name] = s
	}

	for _, t := range c.Tasks {
		if b := w.tasks[t.ID]; b != nil {
			if reflect.DeepEqual(b, t) {
				w.Errorf("writes task %s as it is", t.ID)
			}
			if b.Node != "" && b.Node != t.Node {
				w.Errorf("task %s goes from node %s to %s", t.ID, b.Node, t.Node)
			}
			if b.Node != "" && b.Run == t.Run && object.Rank(t.Desired) < object.Rank(b.Desired) {
				w.Errorf("task %s is desired %s after %s", t.ID, t.Desired, b.Desired)
			}
		}
		w.tasks[t.ID] = t
	}

	for _, id := range c.Delete {
		if w.tasks[id] == nil {
			w.Errorf("deletes %s, which there is not", id)
		}
		delete(w.tasks, id)
	}

	for _, b := range c.Bind {
		w.bindings[b.Key()] = b
	}
	for _, b := range c.Unbind {
		delete(w.bindings, b.Key())
	}
	w.writes += len(c.Bind) + len(c.Unbind) + len(c.Tasks) + len(c.Services) + len(c.Delete)
}

// step advances time by a second. Each host advances its tasks by one state and reports them.
func (w *sim) step() {
	w.Helper()
	w.now = w.now.Add(time.Second)
	changed := false
	for _, t := range w.sorted() {
		if t.Node == "" || !w.up(t.Node) || t.Node == w.full {
			continue
		}

		st, ok := w.hosts[t.ID]
		if !ok {
			st = status{Node: t.Node, State: swarm.TaskStateAssigned}
		}

		if st.Run < t.Run {
			st = st.NextRun()
			st.State = swarm.TaskStateAssigned
		}

		next := w.next(t, st.State)
		if t.Rules().KeepsContainer {
			st, next = w.keepContainer(t, st, next)
		} else if !t.Rules().IsJob {
			st, next = w.renewContainer(t, st, next)
		}
		if next != st.State {
			st.State, st.Time = next, w.now
			st = objecttest.WithEnd(st)
			switch next {
			case swarm.TaskStateReady:
				st.Container = t.ID
				w.prepare(t)
			case swarm.TaskStateStarting:
				st.PID = 100
				w.starts(t)
			case swarm.TaskStateRunning:
				st.Started = cmp.Or(st.Started, w.now)
				st.Anonymous = anonymousVolumes(t)
			}
		}
		if !t.Wanted() {
			st.Down = "it is being stopped"
		}

		w.hosts[t.ID] = st
		if st.State != t.State() || st.Down != t.Status.Down || st.Run != t.Status.Run || st.PID != t.Status.PID {
			c := *t
			c.Status = st
			w.tasks[t.ID] = &c
			changed = true
		}
	}

	if changed || !w.again.IsZero() && !w.now.Before(w.again) {
		w.plan()
	}
	w.check()
}

// keepContainer does what an agent does about a crash and a failing health check. It returns the task's status,
// and the state that follows it.
func (w *sim) keepContainer(t *object.Task, st status, next swarm.TaskState) (status, swarm.TaskState) {
	hasProcess := w.alive(t) && st.PID != 0
	hasExited := next == swarm.TaskStateFailed || next == swarm.TaskStateComplete
	switch {
	case !w.alive(t) || !t.Wanted():
	case !hasProcess: // it awaits its restart
		w.hosts[t.ID] = status{} // it is no rival of its own
		w.starts(t)
		st.PID = 100 + st.Run
		return st, st.State
	case hasExited:
		exit := w.exit(st, next)
		st.ExitCount++
		st.Exits = replica.AppendExit(st.Exits, exit)
		if t.Rules().Condition != swarm.RestartPolicyConditionNone {
			started := st.Started
			st = st.NextRun()
			st.State, st.Started, st.Time = swarm.TaskStateStarting, started, w.now
			return st, st.State
		}
		st.Cause = exit.Cause
	case w.sickens(t):
		st.UnhealthySince, st.Down = cmp.Or(st.UnhealthySince, w.now), api.TaskFailsHealthCheck
		return st, st.State
	default:
		st.UnhealthySince, st.Down = time.Time{}, ""
	}
	return st, next
}

// renewContainer does what an agent does about an exit under Swarm's rules. Its results are those of keepContainer.
func (w *sim) renewContainer(t *object.Task, st status, next swarm.TaskState) (status, swarm.TaskState) {
	st.Earlier = slices.DeleteFunc(slices.Clone(st.Earlier), t.HasForgotten)
	hasExited := next == swarm.TaskStateFailed || next == swarm.TaskStateComplete
	switch {
	case !w.alive(t) || !t.Wanted():
	case st.PID == 0 && w.now.Sub(st.Time) < t.Rules().Delay:
		return st, st.State
	case st.PID == 0:
		w.hosts[t.ID] = status{} // it is no rival of its own
		w.starts(t)
		st.PID = 100 + st.Run
		return st, st.State
	case hasExited:
		exit := w.exit(st, next)
		restart := t.RestartAfter(exit)
		ended := *t
		ended.Status.State, ended.Status.Time = next, w.now
		ended.Status.Exits, ended.Status.ExitCount = replica.AppendExit(st.Exits, exit), st.ExitCount+1
		if s := w.services[t.Name]; !restart.IsAllowed || s == nil || s.Version != t.Version || schedule.ShouldTryOtherHosts(&ended) {
			break
		}
		exit.Delay = restart.Delay
		st.ExitCount++
		st.Exits = replica.AppendExit(st.Exits, exit)
		st.Earlier = append(st.Earlier, object.EarlierContainer{ID: st.Container, Renewal: st.Renewal, Exit: exit})
		started := st.Started
		st = st.NextRun()
		st.State, st.Started, st.Time, st.Attempts = swarm.TaskStateStarting, started, w.now, restart.Attempts
		st.Renewal = object.Renewal{Run: st.Run, Time: w.now}
		st.Container = fmt.Sprintf("%s-%d", t.ID, st.Run)
		return st, st.State
	}
	return st, next
}

// exit returns the run that takes a task from a status to a final state.
func (w *sim) exit(st status, final swarm.TaskState) replica.Run {
	exit := replica.Run{Number: st.Run, End: w.now, Cause: replica.Completed}
	if final == swarm.TaskStateFailed {
		exit.Cause, exit.ExitCode = replica.Crashed, 1
	}
	if st.State == swarm.TaskStateRunning {
		exit.Ready = st.Time
	}
	return exit
}

func (w *sim) next(t *object.Task, now swarm.TaskState) swarm.TaskState {
	order := []swarm.TaskState{
		swarm.TaskStateAssigned, swarm.TaskStatePreparing, swarm.TaskStateReady, swarm.TaskStateStarting, swarm.TaskStateRunning,
	}
	i := slices.Index(order, now)
	switch {
	case i < 0:
		return now
	case !t.Wanted() && w.lasts(t):
		return now
	case !t.Wanted():
		return swarm.TaskStateShutdown
	case w.breaks(t):
		if i < 3 && !isToldToStart(t) {
			return swarm.TaskStateRejected
		}
		return swarm.TaskStateFailed
	case now == swarm.TaskStateReady && t.Desired == swarm.TaskStateReady:
		return now
	case now == swarm.TaskStateRunning && (t.Desired == swarm.TaskStateComplete && !w.hangs(t) || w.exits(t)):
		return swarm.TaskStateComplete
	case i == len(order)-1:
		return now
	}
	return order[i+1]
}

func (w *sim) run(d time.Duration) {
	w.Helper()
	w.plan()
	for end := w.now.Add(d); w.now.Before(end); {
		w.step()
	}
}

// down takes a host's power or its network away. Its containers run on, unless they are said to end.
func (w *sim) down(i int) { w.node(i).Status.State = swarm.NodeStateDown }

func (w *sim) back(i int, rebooted bool) {
	w.node(i).Status.State = swarm.NodeStateReady
	for id, st := range w.hosts {
		if rebooted && st.Node == w.node(i).ID && object.Rank(st.State) <= object.Rank(swarm.TaskStateRunning) {
			st.State, st.Time = swarm.TaskStateFailed, w.now
			if t := w.tasks[id]; t != nil && t.Rules().KeepsContainer {
				st.State, st.Cause, st.Err = swarm.TaskStateShutdown, replica.HostDown, "its host went down"
			}
			w.hosts[id] = objecttest.WithEnd(st)
		}
	}
}

// running counts the service's tasks that run on hosts that are up, and are to.
func (w *sim) running(service string) int {
	n := 0
	for _, t := range w.tasks {
		if t.Name == service && t.Wanted() && running(t) && w.up(t.Node) {
			n++
		}
	}
	return n
}

// live lists the tasks that are meant to run: slot, node, image, state.
func (w *sim) live(service string) string {
	var out []string
	for _, t := range w.tasks {
		if t.Name == service && live(t) {
			where := cmp.Or(t.Node, "?"+t.For)
			out = append(out, fmt.Sprintf("%d:%s:%s:%s", t.Slot, where, t.Spec.ContainerSpec.Image, t.State()))
		}
	}
	slices.Sort(out)
	return strings.Join(out, " ")
}

func (w *sim) String() string {
	var b strings.Builder
	for _, n := range w.nodes {
		fmt.Fprintf(&b, "%s %s %s %v\n", n.ID, n.Status.State, n.Spec.Availability, n.Volumes)
	}
	for key, bound := range w.bindings {
		fmt.Fprintln(&b, key, bound.Node, bound.ID)
	}
	for _, s := range w.state().Services {
		fmt.Fprintf(&b, "%s v%d %+v\n", s.ID, s.Version, s.Update)
	}
	for _, t := range w.sorted() {
		fmt.Fprintln(&b, line(t))
	}
	return b.String()
}

func line(t *object.Task) string {
	return fmt.Sprintf("%s %s.%d v%d on %q for %q: run %d %s, desired %s, replaces %s %s%s", t.ID, t.Service, t.Slot, t.Version, t.Node, t.For,
		t.Status.Run, t.State(), t.Desired, t.Replaces, t.Waiting, t.Why)
}

func describe(c Changes) string {
	var b strings.Builder
	for _, s := range c.Services {
		fmt.Fprintf(&b, "service %s v%d %+v; ", s.ID, s.Version, s.Update)
	}
	for _, t := range c.Tasks {
		b.WriteString(line(t) + "; ")
	}
	fmt.Fprintf(&b, "delete %v", c.Delete)
	return b.String()
}

// rollback is what the API does when a user asks for the previous spec.
func (w *sim) rollback(name string) {
	s, started := *w.services[name], w.now
	if s.Previous == nil {
		return
	}
	now := s.Spec
	s.SetSpec(*s.Previous)
	s.Previous = &now
	s.Version++
	s.Update = &swarm.UpdateStatus{State: swarm.UpdateStateRollbackStarted, Message: "manually requested rollback", StartedAt: &started}
	w.services[name] = &s
}

func (w *sim) failed() bool {
	f, ok := w.testingT.(interface{ Failed() bool })
	return ok && f.Failed()
}
