package compose

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/cmd/internal/cli/servicewatch"
	"github.com/minictl/minictl/runtime/wait"
)

// change is what a command such as start, stop or scale does to each of its services.
type change struct {
	startStatus, doneStatus string // for the progress lines, such as "Starting" and "Started"
	// stopsReplicas is set if the change leaves no replica running. Then dependents go before their dependencies.
	stopsReplicas bool
	// named are the services that the user has named. Of the one-shot services, only these run.
	named []service
	// begin asks the daemon to change one service.
	begin func(context.Context, service) error
	// timeout is --timeout: a shorter grace period for the replicas that stop, in seconds. It may be nil.
	timeout *int
	// abortsOn may be nil. Otherwise it takes over judging the replicas' exits: it gets the project's tasks, and ends the change
	// by returning true. A step is then done once its replicas have started.
	abortsOn func([]swarm.Task) bool
}

// step is the progress of a change on one service.
type step struct {
	service                   // as last read
	before      swarm.Service // as it was when the step began
	verdict     api.Verdict   // the daemon's latest; zero in a dry run, and if the change stops the replicas
	begun, done bool
	isSkipped   bool // see change.skips
}

// changeRunner applies one change to several services.
type changeRunner struct {
	project *project
	change  change
	order   graph
	steps   []*step
	poller  *servicewatch.Poller
	aborted bool // by change.abortsOn

	// The cluster's hosts and the project's tasks, as last read.
	hosts []host
	tasks []swarm.Task
}

// applyChange changes the services in the order of depends_on, and waits until the change has had its effect.
func (p *project) applyChange(ctx context.Context, services []service, order graph, c change) error {
	if err := p.checkDeferredStart(services, order, c); err != nil {
		return err
	}
	r := &changeRunner{project: p, change: c, order: order, poller: servicewatch.NewPoller(p.cluster)}
	for _, s := range services {
		r.steps = append(r.steps, &step{service: s, isSkipped: c.skips(s)})
	}

	stopper := newContainerStopper(p.c)
	defer stopper.requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for {
		if err := r.advance(ctx); err != nil || r.aborted {
			return err
		}
		if !slices.ContainsFunc(r.steps, func(st *step) bool { return !st.done }) {
			return nil
		}
		if c.timeout != nil && !p.dryRun {
			stopper.stop(ctx, r.replicasToldToStop(), *c.timeout)
		}
		if !wait.Sleep(ctx, lookEvery) {
			return ctx.Err()
		}
	}
}

// advance reads the cluster once, finishes the steps that have had their effect, and begins the steps that are due.
func (r *changeRunner) advance(ctx context.Context) error {
	if err := r.loadServices(ctx); err != nil {
		return err
	}
	var verdictErr error
	if !r.change.stopsReplicas && !r.project.dryRun {
		verdictErr = r.checkVerdicts(ctx)
	}
	// The tasks come last, so that they show every old replica that a ready service has told to stop.
	if err := r.loadHostsAndTasks(ctx); err != nil {
		return err
	}
	r.aborted = r.change.abortsOn != nil && r.change.abortsOn(r.tasks)
	if r.aborted {
		return nil
	}
	if verdictErr != nil {
		return verdictErr
	}

	for _, st := range r.steps {
		if st.begun && !st.done && r.hasTakenEffect(st) {
			st.done = true
			r.project.report("Service "+st.Service.Spec.Name, r.change.doneStatus)
			r.project.warnOfDown(hostsOf(r.replicasYetToStop(st)), st.name+" may still run there, and stops when that host is back")
			r.project.warnOfDown(hostsOf(r.replicasThatStay(st)), "the replicas of "+st.name+" there do not change until its daemon is back")
		}
	}
	for _, st := range r.dueSteps() {
		if err := r.beginStep(ctx, st); err != nil {
			return fmt.Errorf("service %s: %w", st.name, err)
		}
	}
	return nil
}

// loadServices reads each step's service again. The step of a removed service keeps the last version.
func (r *changeRunner) loadServices(ctx context.Context) error {
	if err := r.project.refresh(ctx); err != nil {
		return err
	}
	for _, st := range r.steps {
		for _, current := range r.project.services {
			if current.Service.ID == st.Service.ID {
				st.service = current
			}
		}
	}
	return nil
}

func (r *changeRunner) loadHostsAndTasks(ctx context.Context) (err error) {
	r.hosts, err = r.project.hosts(ctx)
	if err != nil {
		return err
	}
	r.tasks, err = r.project.tasks(ctx)
	return err
}

// checkVerdicts fetches the verdicts on the steps that have begun. If one of them ends the command, checkVerdicts prints the
// failed task's last log lines and returns the error.
func (r *changeRunner) checkVerdicts(ctx context.Context) error {
	var watched []api.WatchedService
	for _, st := range r.steps {
		// Finished steps stay in the list, because a dependent may be waiting for a running service to complete.
		if st.begun && !st.isSkipped {
			watched = append(watched, api.WatchedService{
				Service:       st.Service.ID,
				EarlierUpdate: st.before.UpdateStatus,
				Unchanged:     st.Service.Version == st.before.Version,
			})
		}
	}
	verdicts, err := r.poller.Poll(ctx, watched)
	if err != nil {
		return err
	}

	for _, st := range r.steps {
		st.verdict = verdicts[st.Service.ID]
		if !r.isAwaited(st) {
			continue // as in compose, a service that exits after it has started does not keep the others from starting
		}
		if st.verdict.State == api.VerdictFailed && r.isOptional(st) {
			r.project.c.Warn([]string{st.verdictError().Error()})
			st.done = true
			continue
		}
		if err := st.verdictError(); err != nil {
			if task := st.verdict.FailedTask; task != nil {
				failure.Report(ctx, r.project.cl, r.project.c.Err, st.Service.Spec.Name, *task)
			}
			return err
		}
	}
	return nil
}

// isAwaited reports whether a step is unfinished, or keeps a dependent from beginning.
func (r *changeRunner) isAwaited(st *step) bool {
	isHeldUp := func(dependent *step) bool { return !dependent.begun && r.mustWaitFor(dependent, st) }
	isFinished := st.done || r.isLeftToCaller(st)
	return !isFinished || slices.ContainsFunc(r.steps, isHeldUp)
}

// isOptional reports whether a step has dependents, and all of them say "required: false".
func (r *changeRunner) isOptional(st *step) (optional bool) {
	for _, other := range r.steps {
		dependency := r.order.edge(other.service, st.service)
		if dependency != nil && dependency.Required {
			return false
		}
		optional = optional || dependency != nil
	}
	return optional
}

// isLeftToCaller reports whether a step's replicas have started, and change.abortsOn judges them from here on.
func (r *changeRunner) isLeftToCaller(st *step) bool {
	return r.change.abortsOn != nil && api.MeetsCondition(st.verdict.Replicas, api.ConditionStarted)
}

// verdictError words the step's verdict as the command's error. It returns nil if the command goes on.
func (st *step) verdictError() error {
	v := st.verdict
	switch {
	case v.Code == api.VerdictUnschedulable || v.Code == api.VerdictBlocked:
		// A blocked service has not failed. But unlike a deploy, this command has no progress that would explain a long wait.
		return fmt.Errorf("a replica of %s waits, and starts as soon as it can: %s", st.name, v.Reason)
	case v.State != api.VerdictFailed:
		return nil
	case v.Code == api.VerdictRemoved:
		return fmt.Errorf("service %s has been removed meanwhile", st.name)
	case v.Code == api.VerdictRolledBack:
		return fmt.Errorf("%s has failed, and its update is rolled back: %s", st.name, v.Reason)
	case v.Code == api.VerdictStopped && v.FailedTask == nil:
		return fmt.Errorf("%s has a replica that will not start again: see minictl service ps %s", st.name, st.Service.Spec.Name)
	}
	return fmt.Errorf("%s has failed: %s", st.name, v.Reason)
}

// hasTakenEffect reports whether a step that has begun is finished.
func (r *changeRunner) hasTakenEffect(st *step) bool {
	if r.project.dryRun {
		return true
	}
	for _, stopping := range r.replicasYetToStop(st) {
		// A host that is down cannot report the end of its replicas, so they are not waited for.
		if stopping.host.up || stopping.host.id == "" {
			return false
		}
	}
	if r.change.stopsReplicas || r.isLeftToCaller(st) {
		return true
	}

	// The command waits for ready replicas, and leaves the update's monitor period to the cluster.
	replicasReady := st.verdict.State == api.VerdictReady || st.verdict.Code == api.VerdictMonitoring
	return replicasReady && !st.verdict.HasSurplus
}

// dueSteps returns the steps that may begin now.
func (r *changeRunner) dueSteps() (due []*step) {
	for _, st := range r.steps {
		if !st.begun && !slices.ContainsFunc(r.steps, func(other *step) bool { return r.mustWaitFor(st, other) }) {
			due = append(due, st)
		}
	}
	return due
}

// mustWaitFor reports whether depends_on keeps st from beginning until other has come further.
func (r *changeRunner) mustWaitFor(st, other *step) bool {
	if r.change.stopsReplicas {
		isDependent := r.order.edge(other.service, st.service) != nil
		return isDependent && !other.done
	}

	dependency := r.order.edge(st.service, other.service)
	if dependency == nil {
		return false
	}
	if r.project.dryRun || other.isSkipped {
		return !other.done // nothing starts, so no condition would ever be met
	}
	if !dependency.Required && other.verdict.State == api.VerdictFailed {
		return false
	}
	if dependency.Condition != api.ConditionStarted && !other.done {
		return true // the dependency's new replicas may be ready while its old ones still run
	}
	return !other.begun || !api.MeetsCondition(other.verdict.Replicas, dependency.Condition)
}

func (r *changeRunner) beginStep(ctx context.Context, st *step) error {
	st.begun = true
	if st.isSkipped {
		return r.skipStep(ctx, st)
	}
	st.before = st.Service
	r.poller.IgnoreFailures(r.tasksOf(st))

	r.project.report("Service "+st.Service.Spec.Name, r.change.startStatus)
	if r.project.dryRun {
		return nil
	}
	return r.change.begin(ctx, st.service)
}

func (r *changeRunner) tasksOf(st *step) []swarm.Task {
	return slices.DeleteFunc(slices.Clone(r.tasks), func(task swarm.Task) bool { return task.ServiceID != st.Service.ID })
}

// replicasYetToStop returns the replicas that must end before a step is finished.
func (r *changeRunner) replicasYetToStop(st *step) (replicas []replica) {
	for _, task := range r.tasksOf(st) {
		if !api.TaskEnded(task) && (r.change.stopsReplicas || isToldToStop(task)) {
			replicas = append(replicas, replica{service: st.service, task: task, host: hostOf(r.hosts, task)})
		}
	}
	return replicas
}

// replicasThatStay returns the running replicas that a step leaves running. That includes any on a host whose daemon is down: the
// leader does not replace them, because they still serve.
func (r *changeRunner) replicasThatStay(st *step) (replicas []replica) {
	for _, task := range r.tasksOf(st) {
		if !r.change.stopsReplicas && api.TaskWanted(task) && api.TaskHasProcess(task) {
			replicas = append(replicas, replica{service: st.service, task: task, host: hostOf(r.hosts, task)})
		}
	}
	return replicas
}

// replicasToldToStop returns the replicas of all begun steps that are in their grace period.
func (r *changeRunner) replicasToldToStop() (replicas []replica) {
	for _, st := range r.steps {
		for _, stopping := range r.replicasYetToStop(st) {
			if st.begun && !st.isSkipped && isToldToStop(stopping.task) {
				replicas = append(replicas, stopping)
			}
		}
	}
	return replicas
}

// isToldToStop reports whether a task's container still runs although the leader no longer wants the task.
func isToldToStop(task swarm.Task) bool { return !api.TaskWanted(task) && api.TaskHasProcess(task) }

// update gives a service a copy of its spec, changed by edit.
func (p *project) update(ctx context.Context, s service, edit func(*swarm.ServiceSpec)) error {
	spec := api.CloneSpec(s.Service.Spec)
	edit(&spec)

	ctx = console.WithHeader(ctx, api.SilenceHeader, string(api.CodeDowntime+" "+api.CodeLocalImage))
	r, err := p.cl.ServiceUpdate(ctx, s.Service.ID, client.ServiceUpdateOptions{Version: s.Service.Version, Spec: spec})
	p.c.Warn(r.Warnings)
	return err
}

// report prints a line of progress, as docker compose does when it is piped.
func (g *global) report(subject, status string) {
	switch {
	case g.dryRun:
		fmt.Fprintf(g.c.Err, " DRY-RUN MODE -  %s  %s\n", subject, status)
	case g.progress != "quiet":
		fmt.Fprintf(g.c.Err, " %s  %s\n", subject, status)
	}
}
