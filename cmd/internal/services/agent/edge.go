package agent

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	runtime "github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/wait"
)

// Edge puts containers on the network that the proxies reach them by.
type Edge interface {
	// SetEdge takes effect at once in a running container, and else at its next start.
	SetEdge(ctx context.Context, containerID string, e runtime.Edge) error
	// EdgeAddress is invalid while the container is not on that network.
	EdgeAddress(containerID string) netip.Addr
}

const (
	// quietStart is how long a routed port may stay closed before the task's status says so.
	quietStart = 5 * time.Second
	// slowStart is how long a container may take to open a routed port. One that is healthy has finished its start, and gets firstPort.
	slowStart = 5 * time.Minute
	// misboundTimeout is how long a program that listens on single addresses may take to add the one that the proxies use.
	misboundTimeout = 3 * time.Second
)

// connect puts the container on the edge network or takes it off, as its task says.
func (r *runner) connect(ctx context.Context, t *object.Task) error {
	err := r.a.cfg.Edge.SetEdge(ctx, r.container, runtime.Edge{Network: t.Routed.Network, Ports: t.Routed.Numbers()})
	if err != nil {
		return fmt.Errorf("connect to the proxies: %w", err)
	}
	return nil
}

// unrouted returns a task as if its service had no routes.
func unrouted(t *object.Task) *object.Task {
	out := *t
	out.Routed = object.Routed{}
	return &out
}

// awaitRouted waits until the container listens on its routed ports. It returns false if the runner must look again first: the task
// or the container has changed, or r.fault.why says that the container is to be stopped.
//
// A container that opens only some of the ports serves in the end, so that one wrong route does not take the others down.
func (r *runner) awaitRouted(ctx context.Context, t *object.Task, o observed) (listens bool) {
	ports := t.Routed.Numbers()
	if len(ports) == 0 {
		return true
	}
	if r.awaited.IsZero() {
		r.awaited = time.Now()
		r.routeWait = routeWait{}
	}

	for monitor := r.a.monitor(ctx, t.Service); ; {
		open, err := r.a.listeners(o.pid)
		if err != nil { // it has exited, and the event is on its way
			r.rest(ctx, compareEvery)
			return false
		}

		closed, why := closedPorts(ports, open, r.a.cfg.Edge.EdgeAddress(r.container))
		limit := max(monitor, firstPort)
		hasFinishedStart := o.health == container.Healthy || len(closed) < len(ports)
		if !hasFinishedStart {
			limit = max(monitor, slowStart)
		}

		if len(closed) < len(ports) || !isMisbound(closed, open) {
			r.routeWait.misboundSince = time.Time{}
		} else if r.routeWait.misboundSince.IsZero() {
			r.routeWait.misboundSince = time.Now()
		} else if time.Since(r.routeWait.misboundSince) >= misboundTimeout {
			r.fault = fault{replica.NoAnswer, why}
			return false
		}

		switch waited := time.Since(r.awaited); {
		case len(closed) == 0, waited >= limit && len(closed) < len(ports):
			return true
		case waited >= limit && (hasFinishedStart || !r.isStartingOnData(t)):
			r.fault = fault{replica.NoAnswer, why + "; update_config.monitor or --update-monitor gives a slow start more time"}
			return false
		case waited >= quietStart:
			r.reportWait(why)
		}

		if !r.rest(ctx, listenPause) {
			return false
		}
	}
}

// closedPorts returns the routed ports that a proxy cannot reach at a container's address, and explains the first.
func closedPorts(ports []uint16, open []netip.AddrPort, at netip.Addr) (closed []uint16, why string) {
	reached := func(a netip.AddrPort) bool { return a.Addr().IsUnspecified() || a.Addr() == at }

	for _, port := range slices.Backward(ports) {
		on := slices.DeleteFunc(slices.Clone(open), func(a netip.AddrPort) bool { return a.Port() != port })
		if slices.ContainsFunc(on, reached) {
			continue
		}

		closed = append(closed, port)
		why = fmt.Sprintf("nothing listens on the routed port %d", port)
		if len(on) > 0 {
			why = fmt.Sprintf("the routed port %d is open only on %s: have the program listen on 0.0.0.0", port, on[0].Addr())
			if !on[0].Addr().IsLoopback() {
				why += "; if it listens on $HOSTNAME, set HOSTNAME=0.0.0.0"
			}
		} else if others := otherPorts(ports, open); others != "" {
			why += ", but on " + others + ": is the route's port right?"
		}
	}
	return closed, why
}

// isMisbound reports whether each of the closed ports is open on another of the container's addresses. Loopback does not count,
// because some images run a temporary server there while they set themselves up.
func isMisbound(closed []uint16, open []netip.AddrPort) bool {
	for _, port := range closed {
		if !slices.ContainsFunc(open, func(a netip.AddrPort) bool { return a.Port() == port && !a.Addr().IsLoopback() }) {
			return false
		}
	}
	return true
}

// otherPorts names the first few ports that are open to all and have no route.
func otherPorts(routed []uint16, open []netip.AddrPort) string {
	const few = 5

	var ports []uint16
	for _, a := range open {
		if a.Addr().IsUnspecified() && !slices.Contains(routed, a.Port()) {
			ports = append(ports, a.Port())
		}
	}

	slices.Sort(ports)
	ports = slices.Compact(ports)
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(ports[:min(len(ports), few)]), "[]"), " ", ", ")
}

// follow applies a change of routes to a container that serves, and has its status say why a route does not reach it. It reports
// whether to step again without waiting for a change.
func (r *runner) follow(ctx context.Context, t *object.Task, o observed) (again bool) {
	var trouble string
	var closed []uint16
	if err := r.reroute(ctx, t, o); err != nil {
		trouble = apierror.Sentence(err)
	} else if t.Routed.Network != "" {
		if open, err := r.a.listeners(o.pid); err == nil {
			closed, trouble = closedPorts(t.Routed.Numbers(), open, r.a.cfg.Edge.EdgeAddress(r.container))
		}
	}
	if ctx.Err() != nil {
		return true
	}

	r.reportWait(trouble, closed...)
	if trouble != "" {
		r.rest(ctx, compareEvery)
	}
	return trouble != ""
}

// reroute connects the container before it serves the proxies, and disconnects it only after their last request.
func (r *runner) reroute(ctx context.Context, t *object.Task, o observed) error {
	if r.routed != nil && r.routed.Equal(t.Routed) {
		return nil
	}

	wanted := t.Routed.Network != ""
	if wanted {
		if err := r.connect(ctx, t); err != nil {
			return err
		}
	}

	if r.a.cfg.Edge.EdgeAddress(r.container).IsValid() {
		if missing, err := r.a.cfg.Balancer.Serve(ctx, r.container, t); err != nil || len(missing) > 0 {
			r.a.log.Warn("some hosts do not know a task's routes yet", "task", r.id, "service", t.Name, "nodes", missing, "err", err)
		}
	}

	if !wanted {
		r.drainEdge(ctx, o.pid, t.Grace())
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := r.connect(ctx, t); err != nil {
			return err
		}
	}

	r.routed = &t.Routed
	return nil
}

// drainEdge waits up to limit for the proxies' connections to close. A proxy keeps none idle to a replica that is withdrawn, so each is
// a request in flight.
func (r *runner) drainEdge(ctx context.Context, pid int, limit time.Duration) {
	if at := r.a.cfg.Edge.EdgeAddress(r.container); at.IsValid() {
		drain(ctx, limit, func() (int, error) { return r.a.requests(pid, at) })
	}
}

// rest pauses. It returns false if that was cut short by a change of the task or the container, or by ctx.
func (r *runner) rest(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-r.wakeup:
	case <-ctx.Done():
	}
	return false
}

// serving reports whether the container has its service's connections, and is to keep them.
func serving(t *object.Task, o observed) bool {
	return o.served && o.state == container.StateRunning && t.State() == swarm.TaskStateRunning
}

// daemonRestart is how long a withdrawal waits for a host whose daemon is down. Its proxy goes on with the replicas that it knows.
const daemonRestart = 30 * time.Second

// withdrawRouted withdraws a container that proxies send requests to, and waits for their hosts while another replica serves.
// A host that was waited for in vain holds up no other replica until it has answered again.
func (r *runner) withdrawRouted(ctx context.Context, t *object.Task) (missing []string, err error) {
	missing, err = r.a.cfg.Balancer.Withdraw(ctx, r.container)

	for began := time.Now(); !r.a.gaveUpOn(missing); {
		if time.Since(began) >= daemonRestart {
			r.a.giveUpOn(missing)
			break
		}
		if serves, _ := r.a.siblings(t); !serves || !wait.Sleep(ctx, drainPause) {
			break
		}
		missing, err = r.a.cfg.Balancer.Withdraw(ctx, r.container)
	}
	return missing, err
}

// gaveUpOn reports whether all these hosts were waited for in vain. It forgets the others, which have answered.
func (a *Agent) gaveUpOn(missing []string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.silent = slices.DeleteFunc(a.silent, func(host string) bool { return !slices.Contains(missing, host) })
	return !slices.ContainsFunc(missing, func(host string) bool { return !slices.Contains(a.silent, host) })
}

func (a *Agent) giveUpOn(missing []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.silent = slices.Clone(missing)
}
