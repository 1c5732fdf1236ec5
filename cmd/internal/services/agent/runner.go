package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// removeTimeout bounds the removal of a container whose task is forgotten, which goes on when the daemon ends.
const removeTimeout = time.Minute

// answerTimeout is how long a leader may take to answer before it counts as lost.
const answerTimeout = 5 * time.Second

// defaultDelay is how long docker waits before it starts a task's successor.
const defaultDelay = object.DefaultDelay

// runner makes one task's container what the task says.
type runner struct {
	a  *Agent
	id string

	news chan struct{} // look again

	mu     sync.Mutex
	task   *object.Task // the latest; nil: forgotten
	cancel func()       // ends the work under way if the task is not wanted any more

	// Only run uses what follows.
	container string        // ID
	told      object.Status // what the cluster knows or is being told
	served    bool
	why       string // why the container was ended
}

func newRunner(a *Agent, t *object.Task, container string) *runner {
	return &runner{a: a, id: t.ID, task: t, container: container, told: t.Status, news: make(chan struct{}, 1)}
}

// set replaces the task.
func (r *runner) set(t *object.Task) {
	r.mu.Lock()
	r.task = t
	if r.cancel != nil && (t == nil || !t.Wanted()) {
		r.cancel()
	}
	r.mu.Unlock()
	r.look()
}

// look has the runner compare again.
func (r *runner) look() {
	select {
	case r.news <- struct{}{}:
	default: // it will anyway
	}
}

// begin returns the task, and the context of the work that follows from it.
func (r *runner) begin(ctx context.Context) (*object.Task, context.Context, context.CancelFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	r.cancel = nil
	if r.task != nil && r.task.Wanted() {
		r.cancel = cancel
	}
	return r.task, ctx, cancel
}

// run goes on until the task is forgotten and its container is gone.
func (r *runner) run(ctx context.Context) {
	for ctx.Err() == nil {
		t, work, cancel := r.begin(ctx)
		if t == nil {
			gone := r.forgotten(work)
			cancel()
			if gone {
				r.remove(ctx)
				return
			}
		} else {
			again := r.step(work, t)
			cancel()
			if again {
				continue
			}
		}

		select {
		case <-r.news:
		case <-ctx.Done():
		}
	}
}

// step compares once, and does what follows. It reports whether there may be more to do at once.
func (r *runner) step(ctx context.Context, t *object.Task) (again bool) {
	now := *t
	now.Status = r.told
	f, err := r.facts(ctx)
	if err != nil {
		r.a.log.Error("look at a task's container", "task", r.id, "container", r.container, "err", err)
		return false
	}

	deed, st := next(&now, f)
	if object.Rank(st.State) > object.Rank(swarm.TaskStateRunning) && r.goOn(ctx, &now, f) {
		return true
	}

	r.tell(t, f, st)
	if now.Status = r.told; now.Ended() {
		r.a.removeFiles(r.id) // its container is kept for a while, and needs no secrets for that
	}

	switch deed {
	case rest:
		return false
	case prepare:
		err = r.prepare(ctx, t)
	case start:
		_, err = r.a.cfg.Containers.ContainerStart(ctx, r.container)
		if err != nil {
			err = fmt.Errorf("starting container failed: %w", err)
		}
	case serve:
		return r.serve(ctx, t, f)
	case stop:
		err = r.stop(ctx, t, f)
	}
	if err != nil && ctx.Err() == nil {
		r.fail(t, f, deed, err)
	}
	return true
}

// facts looks at the container.
func (r *runner) facts(ctx context.Context) (facts, error) {
	if r.container == "" {
		return facts{}, nil
	}

	c, err := r.a.cfg.Containers.ContainerInspect(ctx, r.container, false)
	if errdefs.IsNotFound(err) {
		return facts{}, nil
	}
	if err != nil {
		return facts{}, err
	}

	f := facts{
		id: c.ID, state: c.State.Status, pid: c.State.Pid, exit: c.State.ExitCode, why: r.why, served: r.served,
	}
	if h := c.State.Health; h != nil {
		f.health = h.Status
	}
	if f.alive() && f.health == container.Unhealthy {
		r.why = "dockerexec: unhealthy container"
	}
	return f, nil
}

// prepare gets the image and makes the container.
func (r *runner) prepare(ctx context.Context, t *object.Task) error {
	if err := r.a.fetch(ctx, t); err != nil {
		return err
	}
	filled, err := r.a.cfg.Files.Fill(ctx, t)
	if err != nil {
		return err
	}
	c, err := r.a.cfg.Containers.ContainerCreate(ctx, t.ContainerName(), api.CreateOptions{}, request(filled))
	if err != nil {
		r.a.removeFiles(t.ID)
		return err
	}
	r.container = c.ID
	return nil
}

// serve has all hosts lead to the container. One that does not answer is led there as soon as it does, and nobody waits.
// Without a health check a container is ready when it listens, or has run for so long that it needs no server. One that ends
// before is never ready: serve reports false, and the engine's word of the end is what the runner goes on with.
func (r *runner) serve(ctx context.Context, t *object.Task, f facts) (again bool) {
	if f.health == "" && r.told.State != swarm.TaskStateRunning && isolated(t) && reachable(t) {
		if !awaitServer(ctx, f.pid, ingress(t.Endpoint.Ports), r.a.monitor(ctx, t.Service)) {
			return false
		}
	}
	missing, err := r.a.cfg.Balancer.Serve(ctx, r.container, t)
	if errdefs.IsConflict(err) {
		return true // it has ended meanwhile
	}
	if err != nil || len(missing) > 0 {
		r.a.log.Warn("not all hosts lead to a task yet", "task", r.id, "service", t.Name, "nodes", missing, "err", err)
	}
	r.served = ctx.Err() == nil
	return true
}

// stop takes the container out of all hosts' balancing, lets its connections end, and ends it. What shall go because its
// service has gone has nobody to wait for.
func (r *runner) stop(ctx context.Context, t *object.Task, f facts) error {
	if missing, err := r.a.cfg.Balancer.Withdraw(ctx, r.container); err != nil || len(missing) > 0 {
		r.a.log.Warn("a task ends that some hosts may still lead to", "task", r.id, "service", t.Name, "nodes", missing, "err", err)
	}
	if r.served && isolated(t) && r.a.has(ctx, t.Service) && r.why == "" {
		drain(ctx, f.pid, t.Grace())
	}
	r.served = false

	err := r.a.cfg.Containers.ContainerStop(ctx, r.container, "", nil)
	if errdefs.IsNotModified(err) || errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// isolated reports whether a task's connections are told from its host's.
func isolated(t *object.Task) bool { return networkMode(t) != network.NetworkHost }

// reachable reports whether others are led to a task.
func reachable(t *object.Task) bool {
	return len(t.Spec.Networks) > 0 || len(ingress(t.Endpoint.Ports)) > 0
}

// ingress are the ports that all hosts lead to a task.
func ingress(ports []swarm.PortConfig) []swarm.PortConfig {
	return slices.DeleteFunc(slices.Clone(ports), func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost })
}

// forgotten asks the cluster whether it has no such task for this host any more. When a host joins again, its replica of the
// store begins empty, and knows of no task at first.
func (r *runner) forgotten(ctx context.Context) bool {
	pairs, err := r.a.ask(ctx, object.KeyTask+r.id)
	if err != nil {
		return false
	}
	return !slices.ContainsFunc(pairs, func(p store.Pair) bool {
		var t object.Task
		return json.Unmarshal(p.Value, &t) == nil && t.ID == r.id && t.Node == r.a.cfg.Node()
	})
}

// remove removes the container of a task that is forgotten.
func (r *runner) remove(ctx context.Context) {
	if r.container == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	_, _ = r.a.cfg.Balancer.Withdraw(ctx, r.container) // it goes anyway
	err := r.a.cfg.Containers.ContainerRemove(ctx, r.container, true, true)
	if err != nil && !errdefs.IsNotFound(err) {
		r.a.log.Error("remove a task's container", "task", r.id, "container", r.container, "err", err)
	}
	r.a.removeFiles(r.id)
}

// goOn starts a container again that has ended while nobody in the cluster could decide on another one. It reports whether
// there is no end to tell of.
func (r *runner) goOn(ctx context.Context, t *object.Task, f facts) bool {
	if f.id == "" || !t.Wanted() || t.Iteration != nil || !restarts(t.Spec.RestartPolicy, f.exit) || r.led(ctx) {
		return false
	}

	wait := time.NewTimer(delay(t.Spec.RestartPolicy))
	defer wait.Stop()

	select {
	case <-wait.C:
	case <-ctx.Done():
		return true
	}

	if r.led(ctx) {
		return false
	}

	r.a.log.Info("nobody decides in the cluster: start a task's container again", "task", r.id, "service", t.Name)
	r.served, r.why = false, ""
	_, err := r.a.cfg.Containers.ContainerStart(ctx, r.container)
	return err == nil
}

// led reports whether somebody decides, who answers now: a host that has just been cut off does not know it yet.
func (r *runner) led(ctx context.Context) bool {
	if !r.a.cfg.Led() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, _, err := r.a.cfg.Store.Range(ctx, object.KeyTask+r.id, true)
	return err == nil
}

// restarts reports whether a policy wants another run after one that ended so.
func restarts(p *swarm.RestartPolicy, exit int) bool {
	if p == nil {
		return true
	}
	switch cmp.Or(p.Condition, swarm.RestartPolicyConditionAny) {
	case swarm.RestartPolicyConditionNone:
		return false
	case swarm.RestartPolicyConditionOnFailure:
		return exit != 0
	}
	return true
}

func delay(p *swarm.RestartPolicy) time.Duration {
	if p == nil || p.Delay == nil {
		return defaultDelay
	}
	return *p.Delay
}

// fail tells that the task has come to nothing. Docker rejects what it cannot prepare; what it cannot run has failed.
func (r *runner) fail(t *object.Task, f facts, during deed, err error) {
	st := failed(r.told.Message, api.Sentence(err))
	if during == prepare {
		st.State = swarm.TaskStateRejected
	}
	if during == stop {
		r.a.log.Error("stop a task", "task", r.id, "service", t.Name, "err", err)
		return
	}
	r.tell(t, f, st)
}

// tell reports a state that is further than the last one.
func (r *runner) tell(t *object.Task, f facts, st object.Status) {
	if object.Rank(st.State) <= object.Rank(r.told.State) {
		return
	}
	st.Node, st.Time = t.Node, time.Now().UTC()
	st.Container, st.PID, st.ExitCode = r.container, f.pid, f.exit
	st.Networks, st.Ports = r.told.Networks, r.told.Ports
	st.Started = r.told.Started
	if st.State == swarm.TaskStateRunning {
		st.Networks, st.Ports = r.a.reached(r.container)
		st.Started = st.Time
	}
	r.told = st
	r.a.reporter.put(r.id, st)
}

// errNoSpec is for tasks that are no containers; the API makes none.
var errNoSpec = errors.New("only containers can be tasks")
