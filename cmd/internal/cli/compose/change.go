package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/runtime/wait"
)

// As in a deploy, a service has failed if its replicas have done so maxFailures times, or one has waited for maxWait.
const (
	maxFailures = 3
	maxWait     = 30 * time.Second
)

// defaultGrace is docker's time between the stop signal and SIGKILL.
const defaultGrace = 10 * time.Second

// change is what a verb does to each of some services.
type change struct {
	startStatus, doneStatus string // for the progress
	// stopsReplicas is set if no replica is left. Then dependents go first, and otherwise last.
	stopsReplicas bool
	// begin asks the daemon for the change.
	begin func(context.Context, service) error
	// timeout cuts the grace period of the replicas that end, in seconds.
	timeout *int
}

// step is how far a change has come with one service.
type step struct {
	service     // as last seen
	begun, done bool
	earlier     map[string]bool // the tasks that had ended before
	waiting     time.Time       // since when a replica has
}

// sight is one look at the cluster.
type sight struct {
	hosts []host
	tasks []swarm.Task
	now   time.Time
}

// applyChange makes a change in the order of depends_on, and waits until it has had its effect.
func (p *project) applyChange(ctx context.Context, services []service, order graph, c change) error {
	if err := checkTimeout(services, c.timeout); err != nil {
		return err
	}

	var steps []*step
	for _, s := range services {
		steps = append(steps, &step{service: s, earlier: map[string]bool{}})
	}

	hurry := hurrier{project: p, timeout: c.timeout, told: map[string]bool{}}
	defer hurry.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for {
		at, err := p.look(ctx, steps)
		if err != nil {
			return err
		}
		if err := p.advance(ctx, steps, order, c, at); err != nil {
			return err
		}

		if !slices.ContainsFunc(steps, func(s *step) bool { return !s.done }) {
			return nil
		}
		if hurry.stop(ctx, steps, at); !wait.Sleep(ctx, lookEvery) {
			return ctx.Err()
		}
	}
}

// look reads the cluster. The tasks come last, so that they include the cause of what a service shows.
func (p *project) look(ctx context.Context, steps []*step) (at sight, err error) {
	if err := p.refresh(ctx); err != nil {
		return at, err
	}
	for _, st := range steps {
		if i := slices.IndexFunc(p.services, func(s service) bool { return s.Service.ID == st.Service.ID }); i >= 0 {
			st.service = p.services[i]
		}
	}

	if at.hosts, err = p.hosts(ctx); err == nil {
		at.tasks, err = p.tasks(ctx)
	}
	at.now = time.Now()
	return at, err
}

// advance ends the steps that have had their effect, and begins those whose turn it is.
func (p *project) advance(ctx context.Context, steps []*step, order graph, c change, at sight) error {
	for _, st := range steps {
		if !st.begun || st.done {
			continue
		}
		if !c.stopsReplicas && !p.dryRun {
			if err := p.checkStart(ctx, st, at); err != nil {
				return err
			}
		}
		if st.done = p.dryRun || st.arrived(c, at); st.done {
			p.report("Service "+st.Service.Spec.Name, c.doneStatus)
			p.warnOfDown(hostsOf(st.leaving(c, at)), st.name+" may still run there, and stops when that host is back")
		}
	}

	for _, st := range due(steps, order, c.stopsReplicas) {
		for _, t := range at.tasks {
			st.earlier[t.ID] = ended(t)
		}

		p.report("Service "+st.Service.Spec.Name, c.startStatus)
		if st.begun = true; !p.dryRun {
			if err := c.begin(ctx, st.service); err != nil {
				return fmt.Errorf("service %s: %w", st.name, err)
			}
		}
	}
	return nil
}

// due returns the steps that nothing holds up.
func due(steps []*step, order graph, backward bool) (out []*step) {
	for _, st := range steps {
		holdsUp := func(o *step) bool {
			if backward {
				return !o.done && order.edge(o.service, st.service) != nil
			}

			d := order.edge(st.service, o.service)
			return d != nil && !o.done && (d.Condition != api.ConditionStarted || !o.begun || o.Started < o.Wanted)
		}
		if !st.begun && !slices.ContainsFunc(steps, holdsUp) {
			out = append(out, st)
		}
	}
	return out
}

// arrived reports whether the service is as the change wants it, as far as the hosts that are up go.
func (st *step) arrived(c change, at sight) bool {
	if slices.ContainsFunc(st.leaving(c, at), func(r replica) bool { return r.host.up || r.host.id == "" }) {
		return false
	}
	return c.stopsReplicas || st.Whole() && st.Running <= st.Wanted
}

// leaving returns the service's replicas that have yet to end.
func (st *step) leaving(c change, at sight) (out []replica) {
	for _, t := range at.tasks {
		if t.ServiceID == st.Service.ID && !ended(t) && (c.stopsReplicas || !wanted(t) && hasProcess(t)) {
			out = append(out, replica{service: st.service, task: t, host: hostOf(at.hosts, t)})
		}
	}
	return out
}

// checkStart returns an error if the service's replicas will not come, and prints the last words of one that has failed.
func (p *project) checkStart(ctx context.Context, st *step, at sight) error {
	if !st.among(p.services) {
		return fmt.Errorf("service %s has been removed meanwhile", st.name)
	}

	failed, err := st.verdict(at)
	if err != nil && failed != nil {
		failure.Report(ctx, p.cl, p.c.Err, st.Service.Spec.Name, *failed)
	}
	return err
}

// verdict returns the service's task that has failed last, and an error if there is no use in waiting.
func (st *step) verdict(at sight) (last *swarm.Task, err error) {
	failures, why := map[string]int{}, ""
	for _, t := range at.tasks {
		if t.ID == st.Awaited {
			why = t.Status.Err
		}
		if t.ServiceID != st.Service.ID || st.earlier[t.ID] || api.TaskFailure(t, true) == "" {
			continue
		}

		if failures[st.place(t.Slot, t.NodeID)]++; last == nil || t.CreatedAt.After(last.CreatedAt) {
			last = &t
		}
	}
	if why == "" || st.waiting.IsZero() {
		st.waiting = at.now
	}

	update := cmp.Or(st.Service.UpdateStatus, &swarm.UpdateStatus{State: swarm.UpdateStateCompleted})
	aborted := last != nil && update.State != swarm.UpdateStateCompleted && update.State != swarm.UpdateStateUpdating
	switch {
	case aborted && update.State != swarm.UpdateStatePaused:
		return last, fmt.Errorf("%s has failed, and its update is rolled back: %s", st.name, api.TaskFailure(*last, true))
	case last != nil && (aborted || st.Stopped || failures[st.place(last.Slot, last.NodeID)] >= maxFailures):
		return last, fmt.Errorf("%s has failed: %s", st.name, api.TaskFailure(*last, true))
	case st.Stopped:
		return nil, fmt.Errorf("%s has a replica that will not start again: see minictl service ps %s", st.name, st.Service.Spec.Name)
	case at.now.Sub(st.waiting) > maxWait:
		return nil, fmt.Errorf("a replica of %s waits, and starts as soon as it can: %s", st.name, why)
	}
	return last, nil
}

// update gives a service the spec that edit makes of its own.
func (p *project) update(ctx context.Context, s service, edit func(*swarm.ServiceSpec)) error {
	spec := api.CloneSpec(s.Service.Spec)
	edit(&spec)

	ctx = console.WithHeader(ctx, api.SilenceHeader, string(api.CodeDowntime+" "+api.CodeLocalImage))
	r, err := p.cl.ServiceUpdate(ctx, s.Service.ID, client.ServiceUpdateOptions{Version: s.Service.Version, Spec: spec})
	p.c.Warn(r.Warnings)
	return err
}

// report prints a line of progress, as docker compose does when it is piped.
func (g *global) report(what, status string) {
	switch {
	case g.dryRun:
		fmt.Fprintf(g.c.Err, " DRY-RUN MODE -  %s  %s\n", what, status)
	case g.progress != "quiet":
		fmt.Fprintf(g.c.Err, " %s  %s\n", what, status)
	}
}

// addTimeout adds -t, and returns the way to its value, which is nil if it is not given.
func addTimeout(cmd *cobra.Command) func() *int {
	seconds := cmd.Flags().IntP("timeout", "t", 0, "Kill what has not stopped after so many seconds (default: stop_grace_period)")
	return func() *int {
		if cmd.Flags().Changed("timeout") {
			return seconds
		}
		return nil
	}
}

// checkTimeout refuses a timeout that a service's host would cut short.
func checkTimeout(services []service, seconds *int) (err error) {
	for _, s := range services {
		grace := *cmp.Or(s.Service.Spec.TaskTemplate.ContainerSpec.StopGracePeriod, new(defaultGrace))
		if seconds != nil && (*seconds < 0 || float64(*seconds) > grace.Seconds()) {
			err = errors.Join(err, fmt.Errorf("--timeout %d: a host waits %s for %s at most: raise its stop_grace_period, or leave the flag out",
				*seconds, grace, s.name))
		}
	}
	return err
}

// hurrier applies --timeout.
type hurrier struct {
	*project
	timeout *int
	told    map[string]bool // by task
	wg      sync.WaitGroup
}

// stop stops the containers that are to end, without their host's patience.
func (h *hurrier) stop(ctx context.Context, steps []*step, at sight) {
	for _, st := range steps {
		for _, r := range st.leaving(change{}, at) {
			if h.timeout == nil || h.dryRun || !st.begun || !r.host.up || h.told[r.task.ID] {
				continue
			}

			h.told[r.task.ID] = true
			if cl, err := h.c.ClientOn(r.host.id); err == nil {
				// If this fails, the host stops it all the same.
				h.wg.Go(func() { _, _ = cl.ContainerStop(ctx, r.id(), client.ContainerStopOptions{Timeout: h.timeout}) })
			}
		}
	}
}
