package agent

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// lastCall is all the time that the withdrawal and open connections get while a service is out until its task has stopped.
// It lets requests in flight finish. A pool's connections would never close, so the idle ones are not waited for.
const lastCall = time.Second

// lastRoutedCall replaces lastCall for the proxies' requests. It is longer, because the proxies hold new requests back meanwhile, and
// end their streams. But a long poll must leave the successor half of the minute for which those requests wait.
const lastRoutedCall = 30 * time.Second

// lingerPause is the interval at which linger looks at the service and the container.
const lingerPause = 500 * time.Millisecond

// stop withdraws the container from load balancing, drains its connections and stops it. It skips the drain if the
// service was removed or the container is unhealthy. The proxies' requests are waited for in all but the latter case.
func (r *runner) stop(ctx context.Context, t *object.Task, o observed) error {
	if !o.alive() { // it only awaits its restart
		return r.a.stopContainer(ctx, r.container)
	}

	patience, cancel := r.a.cancelWhen(ctx, lastCall, func() bool { return r.a.prolongsOutage(t) })
	defer cancel()

	if missing, err := r.withdraw(ctx, patience, t); err != nil || len(missing) > 0 {
		r.a.log.Warn("stopping a task that some hosts may still route to", "task", r.id, "service", t.Name, "nodes", missing, "err", err)
	}
	if r.reported.State == swarm.TaskStateRunning && !r.fault.exists() {
		r.linger(patience, t)
	}

	began := time.Now()
	if (r.served || r.unhealthy.isLastResort) && isolated(t) && r.a.serviceExists(ctx, t.Service) && !r.fault.exists() {
		r.drainClients(patience, t, o.pid)
	}
	if !r.fault.exists() {
		routedPatience, cancelRouted := r.a.cancelWhen(ctx, lastRoutedCall, func() bool { return r.a.keepsVisitorsWaiting(t) })
		r.drainEdge(routedPatience, o.pid, t.Grace()-time.Since(began))
		cancelRouted()
	}
	cancel()
	r.runPreStop(ctx, t)
	if err := ctx.Err(); err != nil {
		return err // the next daemon goes on
	}

	r.served = false
	if err := r.a.stopContainer(ctx, r.container); err != nil {
		return err
	}
	r.logEpilogue(o)
	return nil
}

// drainClients waits for the container's clients to disconnect. While the service is out, only those that are not idle count.
func (r *runner) drainClients(ctx context.Context, t *object.Task, pid int) {
	open := func() (int, error) { return r.a.clients(pid, r.a.prolongsOutage(t)) }

	// The first pause of drain saves the connections that are on their way, but in an outage more would be refused meanwhile.
	if r.a.prolongsOutage(t) {
		if n, err := open(); err == nil && n == 0 {
			return
		}
	}
	drain(ctx, t.Grace(), open)
}

// cancelWhen returns a context that ends as soon as the condition holds, but not before the delay.
func (a *Agent) cancelWhen(ctx context.Context, delay time.Duration, condition func() bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	a.wg.Go(func() {
		for ; wait.Sleep(ctx, delay); delay = drainPause {
			if condition() {
				cancel()
			}
		}
	})
	return ctx, cancel
}

// withdraw takes the container out of load balancing. Only the proxies' hosts are waited for beyond patience.
func (r *runner) withdraw(ctx, patience context.Context, t *object.Task) (missing []string, err error) {
	if !r.fault.exists() && r.a.cfg.Edge.EdgeAddress(r.container).IsValid() {
		return r.withdrawRouted(ctx, t)
	}
	return r.a.cfg.Balancer.Withdraw(patience, r.container)
}

// linger keeps a withdrawn container running for its service's stop delay, which a user may change meanwhile.
func (r *runner) linger(ctx context.Context, t *object.Task) {
	for began := time.Now(); time.Since(began) < r.a.stopDelay(ctx, t) && wait.Sleep(ctx, lingerPause); {
		if o, err := r.observe(ctx); err != nil || !o.alive() {
			return
		}
	}
}

// stopDelay returns how long proxies may go on sending requests to a withdrawn task.
func (a *Agent) stopDelay(ctx context.Context, t *object.Task) time.Duration {
	s, err := a.service(ctx, t.Service)
	if err != nil || s == nil {
		return 0
	}

	delay, _ := object.StopDelay(s.Spec.Labels) // the API refuses invalid ones
	if c := t.Spec.ContainerSpec; c != nil {
		delay = max(delay, object.ContainerStopDelay(c.Labels))
	}
	return delay
}

// prolongsOutage reports whether no replica of t's service serves, while something waits for t to end: a successor, or
// whoever stops a database to get at its files.
func (a *Agent) prolongsOutage(t *object.Task) bool {
	serves, waits := a.siblings(t)
	return !serves && (waits || t.SoleWriter || t.HasOwnAddresses())
}

// keepsVisitorsWaiting reports whether the proxies hold requests back until a successor of t serves.
func (a *Agent) keepsVisitorsWaiting(t *object.Task) bool {
	serves, waits := a.siblings(t)
	return !serves && waits
}

// siblings reports whether another task of t's service serves, and whether one has yet to.
func (a *Agent) siblings(t *object.Task) (serves, waits bool) {
	var serving []string
	a.mu.Lock()
	for _, o := range a.view.Tasks {
		if o.Name != t.Name || o.ID == t.ID || !o.Wanted() || o.Ended() {
			continue
		}
		if o.Serves() {
			serving = append(serving, o.Node)
		} else {
			waits = true
		}
	}
	a.mu.Unlock()

	return slices.ContainsFunc(serving, a.cfg.Alive), waits
}

// stopContainer gives a container its stop signal and grace period.
func (a *Agent) stopContainer(ctx context.Context, id string) error {
	err := a.cfg.Containers.ContainerStop(ctx, id, "", nil)
	if errdefs.IsNotModified(err) || errdefs.IsNotFound(err) {
		return nil
	}
	return err
}

// remove stops and removes the container of a deleted task. What a daemon's end interrupts, the next one's sweep does.
func (a *Agent) remove(ctx context.Context, task, id string, anonymousVolumes bool) {
	a.removeContainer(ctx, id, anonymousVolumes)
	if ctx.Err() == nil {
		a.removeFiles(task)
		a.logsChanged.Send()
	}
}

func (a *Agent) removeContainer(ctx context.Context, id string, anonymousVolumes bool) {
	err := a.stopIfActive(ctx, id)
	if ctx.Err() != nil {
		return
	}

	if err == nil {
		err = a.cfg.Containers.ContainerRemove(context.WithoutCancel(ctx), id, true, anonymousVolumes)
	}
	if err != nil && !errdefs.IsNotFound(err) {
		a.log.Error("remove a task's container", "container", id, "err", err)
	}
}

func (a *Agent) stopIfActive(ctx context.Context, id string) error {
	c, err := a.cfg.Containers.ContainerInspect(ctx, id, false)
	if err != nil || !(observed{state: c.State.Status}).active() {
		return err
	}
	_, _ = a.cfg.Balancer.Withdraw(ctx, id) // best effort
	return a.stopContainer(ctx, id)
}
