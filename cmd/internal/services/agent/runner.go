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

// removeTimeout bounds the removal of a deleted task's container, which continues during shutdown.
const removeTimeout = time.Minute

// answerTimeout is how long a leader may take to answer before it counts as lost.
const answerTimeout = 5 * time.Second

// defaultDelay is how long docker waits before it starts a task's successor.
const defaultDelay = object.DefaultDelay

// runner reconciles one task's container with the task.
type runner struct {
	a  *Agent
	id string

	wakeup chan struct{} // the task or the container changed

	mu     sync.Mutex
	task   *object.Task // nil once deleted
	cancel func()       // aborts the current step when the task is no longer wanted

	// Only run uses what follows.
	container string        // ID
	reported  object.Status // the last status passed to the reporter
	served    bool
	why       string // why the runner stopped the container
}

func newRunner(a *Agent, t *object.Task, container string) *runner {
	return &runner{a: a, id: t.ID, task: t, container: container, reported: t.Status, wakeup: make(chan struct{}, 1)}
}

// set replaces the task.
func (r *runner) set(t *object.Task) {
	r.mu.Lock()
	r.task = t
	if r.cancel != nil && (t == nil || !t.Wanted()) {
		r.cancel()
	}
	r.mu.Unlock()
	r.wake()
}

// wake makes the runner reconcile again.
func (r *runner) wake() {
	select {
	case r.wakeup <- struct{}{}:
	default: // a wake-up is pending
	}
}

// begin returns the current task, and a context that set cancels if the task stops being wanted.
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

// run reconciles until the task is deleted and its container removed.
func (r *runner) run(ctx context.Context) {
	for ctx.Err() == nil {
		t, work, cancel := r.begin(ctx)
		if t == nil {
			gone := r.confirmDeleted(work)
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
		case <-r.wakeup:
		case <-ctx.Done():
		}
	}
}

// step takes one action. It reports whether to step again without waiting for a change.
func (r *runner) step(ctx context.Context, t *object.Task) (again bool) {
	now := *t
	now.Status = r.reported
	o, err := r.observe(ctx)
	if err != nil {
		r.a.log.Error("inspect a task's container", "task", r.id, "container", r.container, "err", err)
		return false
	}

	action, st := next(&now, o)
	if object.Rank(st.State) > object.Rank(swarm.TaskStateRunning) && r.restartLocally(ctx, &now, o) {
		return true
	}

	r.report(t, o, st)
	if now.Status = r.reported; now.Ended() {
		r.a.removeFiles(r.id) // the exited container is kept, but no longer needs its secrets
	}

	switch action {
	case idle:
		return false
	case prepare:
		err = r.prepare(ctx, t)
	case start:
		_, err = r.a.cfg.Containers.ContainerStart(ctx, r.container)
		if err != nil {
			err = fmt.Errorf("starting container failed: %w", err)
		}
	case serve:
		return r.serve(ctx, t, o)
	case stop:
		err = r.stop(ctx, t, o)
	}
	if err != nil && ctx.Err() == nil {
		r.fail(t, o, action, err)
	}
	return true
}

// observe inspects the container.
func (r *runner) observe(ctx context.Context) (observed, error) {
	if r.container == "" {
		return observed{}, nil
	}

	c, err := r.a.cfg.Containers.ContainerInspect(ctx, r.container, false)
	if errdefs.IsNotFound(err) {
		return observed{}, nil
	}
	if err != nil {
		return observed{}, err
	}

	o := observed{
		id: c.ID, state: c.State.Status, pid: c.State.Pid, exit: c.State.ExitCode, why: r.why, served: r.served,
	}
	if h := c.State.Health; h != nil {
		o.health = h.Status
	}
	if o.alive() && o.health == container.Unhealthy {
		r.why = "dockerexec: unhealthy container"
	}
	return o, nil
}

// prepare pulls the image and creates the container.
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

// serve adds the container to load balancing on all hosts. Unresponsive hosts catch up later.
//
// Without a health check, serve first waits until the container listens, or has run long enough to assume that it never
// will. If the container exits meanwhile, serve returns false and the runner waits for the exit event.
func (r *runner) serve(ctx context.Context, t *object.Task, o observed) (again bool) {
	if o.health == "" && r.reported.State != swarm.TaskStateRunning && isolated(t) && reachable(t) {
		if !awaitServer(ctx, o.pid, ingress(t.Endpoint.Ports), r.a.monitor(ctx, t.Service)) {
			return false
		}
	}

	missing, err := r.a.cfg.Balancer.Serve(ctx, r.container, t)
	if errdefs.IsConflict(err) {
		return true // the container has exited
	}
	if err != nil || len(missing) > 0 {
		r.a.log.Warn("some hosts do not route to a task yet", "task", r.id, "service", t.Name, "nodes", missing, "err", err)
	}
	r.served = ctx.Err() == nil
	return true
}

// stop withdraws the container from load balancing, drains its connections and stops it. It skips the drain if the
// service was removed or the container is unhealthy.
func (r *runner) stop(ctx context.Context, t *object.Task, o observed) error {
	if missing, err := r.a.cfg.Balancer.Withdraw(ctx, r.container); err != nil || len(missing) > 0 {
		r.a.log.Warn("stopping a task that some hosts may still route to", "task", r.id, "service", t.Name, "nodes", missing, "err", err)
	}
	if r.served && isolated(t) && r.a.serviceExists(ctx, t.Service) && r.why == "" {
		drain(ctx, o.pid, t.Grace())
	}
	r.served = false

	err := r.a.cfg.Containers.ContainerStop(ctx, r.container, "", nil)
	if errdefs.IsNotModified(err) || errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// isolated reports whether a task has its own network namespace, so that its sockets can be identified.
func isolated(t *object.Task) bool { return networkMode(t) != network.NetworkHost }

// reachable reports whether a task can receive load-balanced traffic.
func reachable(t *object.Task) bool {
	return len(t.Spec.Networks) > 0 || len(ingress(t.Endpoint.Ports)) > 0
}

// ingress returns the ports that are published on all hosts.
func ingress(ports []swarm.PortConfig) []swarm.PortConfig {
	return slices.DeleteFunc(slices.Clone(ports), func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost })
}

// confirmDeleted reports whether the leader agrees that the task is no longer assigned to this host. The local replica
// is not enough, because it starts empty after a rejoin.
func (r *runner) confirmDeleted(ctx context.Context) bool {
	pairs, err := r.a.readFresh(ctx, object.KeyTask+r.id)
	if err != nil {
		return false
	}
	return !slices.ContainsFunc(pairs, func(p store.Pair) bool {
		var t object.Task
		return json.Unmarshal(p.Value, &t) == nil && t.ID == r.id && t.Node == r.a.cfg.Node()
	})
}

// remove removes the container of a deleted task.
func (r *runner) remove(ctx context.Context) {
	if r.container == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), removeTimeout)
	defer cancel()
	_, _ = r.a.cfg.Balancer.Withdraw(ctx, r.container) // best effort
	err := r.a.cfg.Containers.ContainerRemove(ctx, r.container, true, true)
	if err != nil && !errdefs.IsNotFound(err) {
		r.a.log.Error("remove a task's container", "task", r.id, "container", r.container, "err", err)
	}
	r.a.removeFiles(r.id)
}

// restartLocally restarts an exited container while there is no leader to replace its task. It returns true if the exit
// must not be reported.
func (r *runner) restartLocally(ctx context.Context, t *object.Task, o observed) bool {
	if o.id == "" || !t.Wanted() || t.Iteration != nil || !restarts(t.Spec.RestartPolicy, o.exit) || r.leaderResponds(ctx) {
		return false
	}

	wait := time.NewTimer(delay(t.Spec.RestartPolicy))
	defer wait.Stop()

	select {
	case <-wait.C:
	case <-ctx.Done():
		return true
	}

	if r.leaderResponds(ctx) {
		return false
	}

	r.a.log.Info("no leader: restarting a task's container locally", "task", r.id, "service", t.Name)
	r.served, r.why = false, ""
	_, err := r.a.cfg.Containers.ContainerStart(ctx, r.container)
	return err == nil
}

// leaderResponds reports whether a leader answers a read. A newly partitioned host still believes that it has one.
func (r *runner) leaderResponds(ctx context.Context) bool {
	if !r.a.cfg.HasLeader() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, _, err := r.a.cfg.Store.Range(ctx, object.KeyTask+r.id, true)
	return err == nil
}

// restarts reports whether a policy restarts a task after the given exit code.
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

// fail reports a failed action. As in docker, a task that cannot be prepared is rejected, and one that cannot start has
// failed.
func (r *runner) fail(t *object.Task, o observed, during action, err error) {
	st := failed(r.reported.Message, api.Sentence(err))
	if during == prepare {
		st.State = swarm.TaskStateRejected
	}
	if during == stop {
		r.a.log.Error("stop a task", "task", r.id, "service", t.Name, "err", err)
		return
	}
	r.report(t, o, st)
}

// report sends a status to the reporter if it advances the task's state.
func (r *runner) report(t *object.Task, o observed, st object.Status) {
	if object.Rank(st.State) <= object.Rank(r.reported.State) {
		return
	}
	st.Node, st.Time = t.Node, time.Now().UTC()
	st.Container, st.PID, st.ExitCode = r.container, o.pid, o.exit
	st.Networks, st.Ports = r.reported.Networks, r.reported.Ports
	st.Started = r.reported.Started
	if st.State == swarm.TaskStateRunning {
		st.Networks, st.Ports = r.a.endpoints(r.container)
		st.Started = st.Time
	}
	r.reported = st
	r.a.reporter.put(r.id, st)
}

// errNoSpec rejects a task without a container spec, which the API never creates.
var errNoSpec = errors.New("only containers can be tasks")
