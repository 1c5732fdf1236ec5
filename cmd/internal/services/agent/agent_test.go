package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/runtime/volume"
)

// host is an engine without a kernel. It notes what it is asked to do.
type host struct {
	isRemovedAtStart bool // a user removes each container while it starts

	ports     map[port]bool // of every container
	portLooks int

	mu          sync.Mutex
	containers  map[string]*container.InspectResponse
	deeds       []string
	listeners   []chan events.Message
	broken      error  // of the next start
	pid         int    // that it gets
	stubborn    string // the container that does not stop
	slowStart   bool   // a start lasts until it is cancelled
	volumes     []volume.Instance
	listings    int // of the volumes
	closed      []object.ClosedPort
	oomKills    int
	stopped     bool                      // what ContainerEnd says
	rebooted    bool                      // likewise
	userStopped bool                      // what ContainerCommands says
	inCommand   bool                      // likewise
	announced   map[string]*object.Status // by container
	edge
}

func (h *host) did(format string, args ...any) {
	h.deeds = append(h.deeds, fmt.Sprintf(format, args...))
}

// report is an event; callers hold mu.
func (h *host) report(c *container.InspectResponse) {
	for _, l := range h.listeners {
		l <- events.Message{Type: events.ContainerEventType, Actor: events.Actor{ID: c.ID, Attributes: c.Config.Labels}}
	}
}

func (h *host) ContainerCreate(_ context.Context, name string, _ api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.did("create %s", name)
	h.containers[name] = &container.InspectResponse{
		ID: name, Name: "/" + name, Config: req.Config, HostConfig: req.HostConfig, State: &container.State{Status: container.StateCreated},
	}
	return container.CreateResponse{ID: name}, nil
}

func (h *host) ContainerRename(_ context.Context, ref, name string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.named(name) != nil {
		return errdefs.ErrConflict
	}
	h.did("rename %s %s", ref, name)
	h.containers[ref].Name = "/" + name
	return nil
}

// named finds a container by its present name; callers hold mu.
func (h *host) named(name string) *container.InspectResponse {
	for _, c := range h.containers {
		if c.Name == "/"+name {
			return c
		}
	}
	return nil
}

func (h *host) ContainerList(context.Context, api.ListOptions) ([]container.Summary, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []container.Summary
	for _, c := range h.containers {
		out = append(out, container.Summary{ID: c.ID, Names: []string{cmp.Or(c.Name, "/"+c.ID)}, Labels: c.Config.Labels, State: c.State.Status})
	}
	return out, nil
}

func (h *host) ContainerInspect(_ context.Context, ref string, _ bool) (container.InspectResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := cmp.Or(h.containers[ref], h.named(ref))
	if c == nil {
		return container.InspectResponse{}, errdefs.ErrNotFound
	}
	out, state := *c, *c.State
	out.State = &state
	return out, nil
}

// admit plays the host's storage, as if all containers wrote to the volume data.
func (h *host) admit(ctx context.Context, terms volume.MountRequirements) error {
	for name, id := range terms.Identities {
		c, _ := object.Node{Volumes: h.Instances()}.Volume(name)
		if err := c.Check(id); err != nil {
			return err
		}

		all, _ := h.ContainerList(ctx, api.ListOptions{})
		for _, c := range all {
			w := volume.Writer{ID: c.ID, Name: c.Names[0][1:], Labels: c.Labels, Source: name}
			if c.State == container.StateRunning && terms.Leaving(w) {
				return &volume.BusyError{Writer: w, Why: "is leaving"}
			}
		}
	}
	return nil
}

func (h *host) ContainerStartOn(ctx context.Context, ref string, terms volume.MountRequirements) error {
	if err := h.admit(ctx, terms); err != nil {
		return err
	}

	if h.slowStart {
		<-ctx.Done()
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.did("start %s", ref)
	if h.slowStart {
		h.containers[ref].State.ExitCode = 128
		return ctx.Err()
	}
	if h.isRemovedAtStart {
		delete(h.containers, ref)
		return errdefs.ErrNotFound
	}
	if h.broken != nil {
		return h.broken
	}
	h.containers[ref].State.Pid = h.pid
	h.containers[ref].State.StartedAt = time.Now().Format(time.RFC3339Nano)
	if check := h.containers[ref].Config.Healthcheck; check != nil && !slices.Contains(check.Test, "NONE") {
		h.containers[ref].State.Health = &container.Health{Status: container.Starting}
	}
	h.set(ref, container.StateRunning, 0)
	return nil
}

// set changes a container's state; callers hold mu.
func (h *host) set(ref string, state container.ContainerState, code int) {
	c := h.containers[ref]
	c.State.Status, c.State.ExitCode = state, code
	if state == container.StateExited {
		c.State.Pid = 0
		c.State.FinishedAt = time.Now().Format(time.RFC3339Nano)
	}
	h.report(c)
}

// exits ends a container by itself.
func (h *host) exits(ref string, code int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.set(ref, container.StateExited, code)
}

func (h *host) ContainerStop(ctx context.Context, ref, _ string, _ *int) error {
	if ref == h.stubborn {
		<-ctx.Done()
		return ctx.Err()
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.did("stop %s", ref)
	h.set(ref, container.StateExited, 143)
	return nil
}

func (h *host) ContainerRemove(_ context.Context, ref string, _, volumes bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.did("remove %s", ref)
	if volumes {
		h.did("remove its volumes")
	}
	delete(h.containers, ref)
	return nil
}

func (h *host) FollowEvents(ctx context.Context, _ api.Filters) <-chan events.Message {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := make(chan events.Message, 100)
	h.listeners = append(h.listeners, l)
	return l
}

func (h *host) ImageInspect(context.Context, string) (image.InspectResponse, error) {
	return image.InspectResponse{}, nil
}
func (h *host) PullFromMembers(context.Context, string, api.Progress) (bool, error) {
	return false, nil
}
func (h *host) ImagePull(context.Context, string, string, string, api.Progress) error { return nil }

func (h *host) ContainerEnd(string) (stopped, interrupted bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stopped, h.rebooted
}

func (h *host) ContainerCommands(string) (stoppedByUser, inProgress bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.userStopped, h.inCommand
}

func (h *host) ContainerAwaitRestart(id string, run object.Status, isAutomatic bool) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.containers[id]
	if c.State.Status != container.StateExited || isAutomatic && h.userStopped {
		return errdefs.ErrConflict
	}
	c.State.Status = container.StateRestarting
	h.announced[id] = &run
	c.RestartCount++
	if !isAutomatic {
		c.RestartCount = 0
	}
	h.stopped, h.rebooted, h.userStopped = false, false, false
	return nil
}

func (h *host) ContainerAnnouncedRun(id string) *object.Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.announced[id]
}

func (h *host) ContainerRestartOn(ctx context.Context, id string, terms volume.MountRequirements) error {
	return h.ContainerStartOn(ctx, id, terms)
}

func (h *host) Instance(name string) (volume.Instance, error) {
	c, exists := object.Node{Volumes: h.Instances()}.Volume(name)
	if !exists {
		return c, errdefs.ErrNotFound
	}
	return c, nil
}

func (h *host) Instances() []volume.Instance {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.listings++
	return h.volumes
}

func (h *host) ClosedPorts() []object.ClosedPort {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.closed
}

func (h *host) Serve(_ context.Context, id string, t *object.Task) ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.did("serve %s", id)
	h.target = t.Routed.Network != "" && h.on.Network != ""
	return nil, nil
}

func (h *host) Withdraw(_ context.Context, id string) ([]string, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.did("withdraw %s", id)
	h.target = false
	return h.silent, nil
}

// rig is one host with its agent in a bubble of virtual time.
type rig struct {
	*host
	t       *testing.T
	store   store.Store
	led     atomic.Bool
	refused atomic.Bool
	removed atomic.Bool
	leaving atomic.Bool
	agent   *Agent
	end     func()

	idleClients, busyClients atomic.Int32
}

func newRig(t *testing.T) *rig {
	s := memstore.New()
	r := &rig{t: t, store: s, host: &host{containers: map[string]*container.InspectResponse{}}}
	r.volumes = []volume.Instance{{Name: "data", ID: "one"}, {Name: "nfs", Portable: true}}
	r.announced = map[string]*object.Status{}
	r.led.Store(true)
	t.Cleanup(func() { r.end(); _ = s.Close() })
	r.begin()
	return r
}

// begin starts the agent, as a new daemon does.
func (r *rig) begin() {
	ctx, cancel := context.WithCancel(context.Background())
	a := New(Config{
		Log: slog.New(slog.DiscardHandler), Store: r.store, Node: func() string { return "host1" },
		Containers: r.host, Crashes: r.host, Images: r.host, Volumes: r.host, Balancer: r.host, Edge: r.host, Ports: r.host, Probe: r.probe,
		Removed: r.removed.Load, Files: files.Tasks{Hostname: "host1"},
		HasLeader: r.led.Load, Refused: r.refused.Load, Leaving: r.leaving.Load, Alive: func(string) bool { return true },
	})
	a.listeners, a.clients, a.requests = r.listening, r.countClients, r.inFlight
	r.agent = a
	a.servers = r.openPorts
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := a.Run(ctx); err != nil {
			r.t.Error(err)
		}
	}()
	r.end = func() { cancel(); <-done }
}

func (r *rig) put(key string, v any) {
	r.t.Helper()
	op, err := object.Put(key, v)
	if err == nil {
		_, err = r.store.Txn(context.Background(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		r.t.Fatal(err)
	}
	synctest.Wait()
}

// task writes the task that all these tests have, with what is wanted of it.
func (r *rig) task(desired swarm.TaskState, networks ...swarm.NetworkAttachmentConfig) {
	r.t.Helper()
	r.put(object.KeyTask+"t", object.Task{
		ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: desired,
		Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}, Networks: networks},
	})
}

// is wants the cluster to know of a state, and the host to have done just this since the last call.
func (r *rig) is(state swarm.TaskState, deeds ...string) object.Status {
	r.t.Helper()
	synctest.Wait()
	var st object.Status
	p, _, err := store.Get(context.Background(), r.store, object.KeyStatus+"t", false)
	if err == nil {
		err = json.Unmarshal(p.Value, &st)
	}
	if err != nil || st.State != state || st.Node != "host1" {
		r.t.Errorf("state %+v, %v; want %s", st, err, state)
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	if !slices.Equal(r.deeds, deeds) {
		r.t.Errorf("did %q, want %q", r.deeds, deeds)
	}

	r.deeds = nil
	return st
}

const it = "web.1.t"

// A task's life: prepared in advance, started, led to, then out of everybody's balancing before it is told to stop.
func TestLife(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateReady)
		r.is(swarm.TaskStateReady, "create "+it)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)
		r.task(swarm.TaskStateShutdown)
		r.is(swarm.TaskStateShutdown, "withdraw "+it, "stop "+it)

		if _, err := r.store.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyTask + "t", Delete: true}}}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if len(r.containers) != 0 {
			t.Errorf("its container outlives the task: %v", slices.Collect(maps.Keys(r.containers)))
		}
	})
}

// A replica from a compose file gets connections before it is ready, unless another one can take them.
func TestReachedFromItsStart(t *testing.T) {
	for other, deeds := range map[swarm.TaskState][]string{
		swarm.TaskStateStarting: {"create " + it, "start " + it, "serve " + it},
		swarm.TaskStateRunning:  {"create " + it, "start " + it},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.put(object.KeyTask+"o", object.Task{ID: "o", Service: "s", Name: "web", Node: "host2", Slot: 2, Desired: swarm.TaskStateRunning})
			r.put(object.KeyStatus+"o", object.Status{Node: "host2", State: other})

			task := taskWith("t", "", swarm.TaskStateRunning) // its pid is 0, so it never listens
			task.Spec.ContainerSpec.Labels[api.LabelOwnNames] = "true"
			task.Spec.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop"}}
			r.put(object.KeyTask+"t", task)
			r.is(swarm.TaskStateStarting, deeds...)
		})
	}
}

// The cluster knows which of the services' ports something else has on this host, as long as it has them.
func TestClosedPorts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		for _, closed := range [][]object.ClosedPort{nil, {{Service: "web", Port: "80/tcp", Why: "nginx has it"}}, nil} {
			r.mu.Lock()
			r.closed = closed
			r.mu.Unlock()
			time.Sleep(compareEvery) //nolint:forbidigo // virtual time
			synctest.Wait()
			for i := range closed {
				closed[i].Node = "host1"
			}
			if reported, err := object.ClosedPorts(t.Context(), r.store); err != nil || !slices.Equal(reported, closed) {
				t.Errorf("told %v, %v, want %v", reported, err, closed)
			}
		}
	})
}

// A process that exits before it listens gets no traffic and never counts as running, which would stop its predecessor.
func TestEndsBeforeItListens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning, swarm.NetworkAttachmentConfig{Target: "shop"}) // its pid is 0, which does not exist
		r.is(swarm.TaskStateStarting, "create "+it, "start "+it)
		r.exits(it, 3)
		r.is(swarm.TaskStateFailed)
	})
}

// A daemon's restart changes nothing for a task, and one that ended meanwhile is told of.
func TestRestartOfTheDaemon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
		r.end()
		r.begin()
		r.is(swarm.TaskStateRunning, "serve "+it)

		r.end()
		r.listeners = nil
		r.exits(it, 3)
		r.begin()
		if st := r.is(swarm.TaskStateFailed); st.ExitCode != 3 || st.Err != "task: non-zero exit (3)" {
			t.Errorf("the end is told as %+v", st)
		}
	})
}

// What does not start has failed, with docker's words.
func TestDoesNotStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.broken = fmt.Errorf("no such\x1bprogram: %w", errdefs.ErrInvalidArgument) // a manager would refuse the escape from a worker
		const want = "starting container failed: no such program"
		r.task(swarm.TaskStateRunning)
		if st := r.is(swarm.TaskStateFailed, "create "+it, "start "+it); st.Err != want || st.Exits[0].Err() != want {
			t.Errorf("the status is %+v", st)
		}
	})
}

func TestCancelledStartHasNoExitCode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.slowStart = true
		r.task(swarm.TaskStateRunning)
		r.task(swarm.TaskStateShutdown)
		if st := r.is(swarm.TaskStateShutdown, "create "+it, "start "+it); st.ExitCode != 0 {
			t.Errorf("a program that never ran has exited with %d", st.ExitCode)
		}
	})
}

// Without a leader the agent restarts an exited task in place. With one, the task of a service that is gone ends.
func TestNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
		r.led.Store(false)
		r.exits(it, 1)
		time.Sleep(replica.DefaultDelay + time.Second) //nolint:forbidigo // virtual time
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)

		r.led.Store(true)
		r.exits(it, 1)
		r.is(swarm.TaskStateFailed)
	})
}

func TestNewTaskWaitsForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.led.Store(false)
		r.task(swarm.TaskStateRunning)
		r.pass(time.Minute)
		if _, reported, err := store.Get(t.Context(), r.store, object.KeyStatus+"t", false); reported || err != nil {
			t.Errorf("the task was taken up: %v", err)
		}

		r.led.Store(true)
		r.pass(leaderPause)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
	})
}

// unresponsive is a store whose leader does not respond.
type unresponsive struct {
	store.Store
	is atomic.Bool
}

func (s *unresponsive) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if fresh && s.is.Load() {
		<-ctx.Done()
		return nil, 0, ctx.Err()
	}
	return s.Store.Range(ctx, prefix, fresh)
}

// A newly partitioned host still believes that it has a leader.
func TestJustCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.end()
		s := &unresponsive{Store: r.store}
		r.store = s
		r.begin()
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
		s.is.Store(true)
		r.exits(it, 1)
		time.Sleep(answerTimeout + time.Second) //nolint:forbidigo // virtual time
		r.led.Store(false)
		time.Sleep(replica.DefaultDelay) //nolint:forbidigo // virtual time
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)
	})
}

// What the spec leaves to each task is filled in when its container is made.
func TestTemplatesAreFilledIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.put(object.KeyTask+"t", object.Task{
			ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 7, Desired: swarm.TaskStateRunning,
			Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "shop:1", Env: []string{"SLOT={{.Task.Slot}}"}}},
		})
		for _, c := range r.containers {
			if c.Config.Env[0] != "SLOT=7" {
				t.Errorf("the container has %q", c.Config.Env)
			}
		}
		if len(r.containers) != 1 {
			t.Errorf("%d containers", len(r.containers))
		}
	})
}

// A container whose task the cluster has forgotten while this host was away goes, and others stay.
func TestForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.end()
		labels := map[string]string{object.LabelTaskID: "gone", object.LabelTaskName: "web.1.gone"}
		r.containers["web.1.gone"] = &container.InspectResponse{
			ID: "web.1.gone", Config: &container.Config{Labels: labels}, State: &container.State{Status: container.StateRunning},
		}
		r.begin()
		synctest.Wait()
		if !slices.Equal(r.deeds, []string{"withdraw web.1.gone", "stop web.1.gone", "remove web.1.gone"}) {
			t.Errorf("did %q", r.deeds)
		}
		p, _, _ := store.Get(t.Context(), r.store, object.KeyStorage+"host1", false)
		if !strings.Contains(string(p.Value), `"data"`) {
			t.Errorf("volumes told: %s", p.Value)
		}
	})
}

// replaced is a store whose watches tell of more than happens in it.
type replaced struct {
	store.Store
	news chan []store.Event
}

func (s replaced) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	in, err := s.Store.Watch(ctx, prefix)
	if err != nil || !strings.HasPrefix(object.KeyTask, prefix) {
		return in, err
	}

	out := make(chan []store.Event)
	go func() {
		defer close(out)
		for {
			select {
			case batch, open := <-in:
				if !open {
					return
				}
				out <- batch
			case batch := <-s.news:
				out <- batch
			}
		}
	}()
	return out, nil
}

// When a host joins its cluster again, its replica of the store is a new one, which has not heard of any task at first.
func TestJoinedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.end()
		news := make(chan []store.Event)
		r.store = replaced{r.store, news}
		r.begin()
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
		news <- []store.Event{{Pair: store.Pair{Key: object.KeyTask + "t"}, Deleted: true}}
		synctest.Wait()
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning)
		r.task(swarm.TaskStateShutdown)
		r.is(swarm.TaskStateShutdown, "withdraw "+it, "stop "+it)
	})
}

// After a takeover the cluster may not know of a task what it was told before, and is told again.
func TestToldBeforeATakeover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		before := r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
		r.task(swarm.TaskStateShutdown)
		r.is(swarm.TaskStateShutdown, "withdraw "+it, "stop "+it)
		r.end()
		r.begin() // even by the next daemon
		synctest.Wait()
		r.put(object.KeyStatus+"t", before)
		time.Sleep(2 * compareEvery) //nolint:forbidigo // virtual time
		r.is(swarm.TaskStateShutdown)
	})
}

func (h *host) List(string, *object.Task) {}
