package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/exitcode"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	runtime "github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/wait"
)

// stopRetry is the pause after a container could not be stopped.
const stopRetry = time.Second

// runner reconciles one task's container with the task.
type runner struct {
	a  *Agent
	id string

	wakeup wait.Wakeup // the task or the container changed

	mu     sync.Mutex
	task   *object.Task // nil once deleted
	cancel func()       // aborts the current step when the task is no longer wanted
	// startRequested is set from a user's start of the container until the runner has acted on it.
	startRequested bool

	// Only run uses what follows.
	startedAt time.Time // of the container, if this runner has started it
	deadline  jobDeadline
	pending   pendingRestart
	unhealthy unhealthyState
	ports     portWatch

	healthDeadline time.Time // see judgeSlowStart; zero until the container is found unhealthy
	hookedStart    time.Time // the container's start for which post_start has run
	epilogue       []string  // lines for the container's log, once it has stopped

	container  string        // ID
	reported   object.Status // the last status passed to the reporter
	disposable bool          // see hasDisposableVolumes
	filled     bool          // this runner has written the secrets and configs
	served     bool
	routed     *object.Routed // what the serving container is known to have; nil: unknown
	awaited    time.Time      // since when it has been waited for to open its routed ports
	routeWait  routeWait
	fault      fault // for which the runner has stopped the container
}

func newRunner(a *Agent, t *object.Task, container string) *runner {
	return &runner{a: a, id: t.ID, task: t, container: container, reported: t.Status, wakeup: wait.NewWakeup()}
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
	r.wakeup.Send()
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
	defer r.deadline.stop()
	r.adoptAnnouncedRun()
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
	r.disposable = hasDisposableVolumes(t)
	r.adoptLaterRun(t)
	r.tendEarlierContainers(ctx, t)
	now := *t
	now.Status = r.reported
	isStartRequested := r.takeStartRequest() // first, so that the container is not seen as it was before the request
	findErr := r.findRenewed(ctx, &now)
	o, err := r.observe(ctx)
	if err := cmp.Or(findErr, err); err != nil {
		r.a.log.Error("inspect a task's container", "task", r.id, "container", r.container, "err", err)
		return false
	}

	o.startRequested = isStartRequested
	o.fault = r.findFault(ctx, &now, o)
	if r.runPostStart(ctx, &now, o) {
		return true
	}

	r.logExit(ctx, &now, o)
	action, st := next(&now, o)
	st.Time = time.Now().UTC() // before any wait for a leader: an update goes by how soon its task has failed
	if r.handleEnd(ctx, &now, o, &st) {
		return true
	}

	// A worker can hear of a task from a manager that does not lead. The leader would not learn that it runs, and start it
	// elsewhere too.
	if action == prepare && r.reported.State == "" && !r.a.cfg.HasLeader() {
		wait.Sleep(ctx, leaderPause)
		return true
	}

	// Other hosts admit a container by its name, and the next daemon finds it by its label. Both follow from the stored Renewal.
	if action == prepare && t.Status.Renewal.Run != r.reported.Renewal.Run {
		r.rest(ctx, leaderPause)
		return true
	}

	if (action == prepare || action == start) && r.a.hostLeaves() { // the task moves on, unless the host stays after all
		wait.Sleep(ctx, leaderPause)
		return true
	}

	r.updatePortless(t, o, st)
	r.updateAnonymous(t, o, st)
	r.report(t, o, st)
	r.reportOOMKills(o)
	r.reportHealth(t, o)
	r.reportDown(t, o, down(action, o, r.reported.Down))
	now.Status = r.reported
	if now.Ended() && !o.alive() {
		r.a.removeFiles(r.id) // the exited container is kept, but no longer needs its secrets
		r.filled = false
	}

	switch action {
	case idle:
		return serving(&now, o) && r.follow(ctx, t, o)
	case prepare:
		err = r.prepare(ctx, t, o)
	case start:
		if r.awaitRestartTime(ctx, &now, o) && r.awaitRoom(ctx, t) {
			err = r.start(ctx, t, o)
		}
	case serve:
		return r.serve(ctx, t, o)
	case balanceUnhealthy:
		r.balanceUnhealthy(ctx, t, o)
	case stop:
		err = r.stop(ctx, t, o)
	case remove:
		r.remove(ctx)
		return false
	}
	if err != nil && ctx.Err() == nil {
		r.fail(ctx, t, o, action, err)
	}
	return true
}

// findFault returns the fault for which the runner stops the container, or has stopped it.
func (r *runner) findFault(ctx context.Context, t *object.Task, o observed) fault {
	if !o.alive() {
		return r.fault
	}

	isUnready := o.health == container.Starting || o.health == container.Unhealthy
	switch {
	case r.a.isBarredByRemoval(t):
		r.fault = fault{replica.Aborted, "its host was removed from the cluster"}
	case r.fault.exists() && isUnready && r.isStartingOnData(t):
		return fault{} // a hook has failed, and the stop waits until the work on the data is done
	case !r.fault.exists() && o.health == container.Unhealthy:
		if why := r.judgeUnhealthy(ctx, t, o); why != "" {
			r.fault = fault{replica.Unhealthy, why}
		}
	}
	if why := r.checkTimeout(t, o); why != "" && !r.fault.exists() {
		r.fault = fault{replica.Aborted, why}
	}
	return r.fault
}

// observe inspects the container.
func (r *runner) observe(ctx context.Context) (observed, error) {
	if r.container == "" {
		return observed{}, nil
	}

	// A command may end between this look and the next, and the container then be as it was before the command.
	_, wasInCommand := r.a.cfg.Crashes.ContainerCommands(r.container)
	c, err := r.a.cfg.Containers.ContainerInspect(ctx, r.container, false)
	if errdefs.IsNotFound(err) {
		return observed{}, nil
	}
	if err != nil {
		return observed{}, err
	}

	o := observed{
		id: c.ID, state: c.State.Status, pid: c.State.Pid, exit: c.State.ExitCode, oom: c.State.OOMKilled, served: r.served,
	}
	if o.state == container.StateCreated {
		// The engine records 128 for a start that was cancelled, as when the task is told to stop. No program has exited with it.
		o.exit = 0
	}
	if o.oom {
		o.stackLimit = r.a.cfg.Crashes.StackLimitReached(c.ID)
	}
	o.mounts = c.Mounts
	o.started, _ = time.Parse(time.RFC3339Nano, c.State.StartedAt) // the engine writes no other format
	o.finished, _ = time.Parse(time.RFC3339Nano, c.State.FinishedAt)
	o.stopped, o.interrupted = r.a.cfg.Containers.ContainerEnd(c.ID)
	o.hostLeaves = o.stopped && r.a.hostLeaves()
	o.stoppedByUser, o.inCommand = r.a.cfg.Crashes.ContainerCommands(c.ID)
	o.inCommand = o.inCommand || wasInCommand
	if h := c.State.Health; h != nil {
		o.health = h.Status
	}
	if o.alive() && o.health == container.Unhealthy {
		o.healthLine = runtime.FailedCheckLine(c.State.Health)
		o.check = runtime.NewCheck(c.Config)
	}
	return o, nil
}

// serve adds the container to load balancing on all hosts. Unresponsive hosts catch up later.
//
// It first waits for the routes to answer. Without a health check, it then waits until the container listens, or has run long enough to
// assume that it never will. If the container exits meanwhile, serve returns false and the runner waits for the exit event.
func (r *runner) serve(ctx context.Context, t *object.Task, o observed) (again bool) {
	// A task is in the state running only if this very run of its container has been ready.
	adopted := r.reported.State == swarm.TaskStateRunning
	if !adopted && !(r.awaitRouted(ctx, t, o) && r.awaitAnswer(ctx, t, o)) {
		return true
	}
	if o.health == "" && !adopted && isolated(t) && reachable(t) {
		began, limit := time.Now(), r.a.monitor(ctx, t.Service)
		if r.a.replacesServerWithOthers(t) {
			limit = max(limit, firstPort)
		}
		if !awaitServer(ctx, o.pid, awaited(t), limit) {
			return false
		}
		r.reported.ReadyByAge = mayBePortless(t) && time.Since(began) >= limit
	}

	r.routed = nil
	if t.Routed.Network != "" && r.connect(ctx, t) == nil { // else follow tries again, and reports what fails
		r.routed = &t.Routed
	}

	missing, err := r.a.cfg.Balancer.Serve(ctx, r.container, t)
	if errdefs.IsConflict(err) {
		return true // the container has exited
	}
	if err != nil || len(missing) > 0 {
		r.a.log.Warn("some hosts do not route to a task yet", "task", r.id, "service", t.Name, "nodes", missing, "err", err)
	}
	r.a.reportPortsOf(ctx, t)
	r.served = ctx.Err() == nil
	r.reportWait("")
	return true
}

// isolated reports whether a task has its own network namespace, so that its sockets can be identified.
func isolated(t *object.Task) bool {
	return networkMode(t) != network.NetworkHost && !t.Options.SharesNetwork
}

// reachable reports whether a task can receive load-balanced traffic.
func reachable(t *object.Task) bool {
	return len(t.Spec.Networks) > 0 || len(awaited(t)) > 0
}

// awaited returns the ports that a task must listen on to be ready: those published on all hosts, and those of its options.
func awaited(t *object.Task) []swarm.PortConfig {
	ports := ingress(t.Endpoint.Ports)
	for _, p := range t.Options.Ports {
		ports = append(ports, p.PortConfig)
	}
	return ports
}

// ingress returns the ports that are published on all hosts.
func ingress(ports []api.ServicePort) (configs []swarm.PortConfig) {
	for _, p := range ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost {
			configs = append(configs, p.PortConfig)
		}
	}
	return configs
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

// fail reports a failed action. As in docker, a task that cannot be prepared is rejected, and one that cannot start has
// failed.
func (r *runner) fail(ctx context.Context, t *object.Task, o observed, during action, err error) {
	if during == stop {
		r.a.log.Error("stop a task", "task", r.id, "service", t.Name, "err", err)
		r.reportWait(apierror.Sentence(err))
		wait.Sleep(ctx, stopRetry)
		return
	}
	if now, inspectErr := r.observe(ctx); inspectErr == nil && o.id != "" && now.id == "" && during != prepare {
		return // a user has removed the container, which the next step reports
	}
	isRestart := o.state == container.StateRestarting || r.reported.Renewal.Run > 0
	if isRestart && !r.leaderResponds(ctx) { // only a leader could let an ended task run again
		r.a.log.Error("restart a task's container; will retry", "task", r.id, "service", t.Name, "err", err)
		wait.Sleep(ctx, replica.DefaultDelay)
		return
	}

	run := replica.Run{
		Number: r.reported.Run, End: time.Now().UTC(), ExitCode: exitcode.Of(err), Cause: replica.StartFailed, Detail: apierror.Sentence(err),
	}
	if during == prepare {
		run.Cause = replica.Rejected
	}
	r.reported = withExit(r.reported, o, run)
	st := object.EndStatus(run)
	st.Message = r.reported.Message
	r.report(t, o, st)
}

// report sends a status to the reporter if it advances the task's state, names another container, or shows that it has started.
func (r *runner) report(t *object.Task, o observed, st object.Status) {
	prepared := st.State == r.reported.State && r.container != r.reported.Container && st.State != ""
	started := st.State == swarm.TaskStateStarting && r.reported.State == st.State && r.reported.PID == 0 && o.pid != 0
	if object.Rank(st.State) <= object.Rank(r.reported.State) && !prepared && !started {
		return
	}
	st.Node = t.Node
	st.Time = cmp.Or(st.Time, time.Now().UTC())
	st.Container, st.PID, st.ExitCode = r.container, o.pid, o.exit
	st.Networks, st.Ports = r.reported.Networks, r.reported.Ports
	st.Started = r.reported.Started
	st.Anonymous = r.reported.Anonymous
	st.StopsFirst = r.reported.StopsFirst
	st.OOM = withFinalKill(r.reported.OOM, o)
	st.Run, st.Attempts = r.reported.Run, r.reported.Attempts
	st.Renewal, st.Earlier = r.reported.Renewal, r.reported.Earlier
	st.ExitCount, st.Exits = r.reported.ExitCount, r.reported.Exits
	if st.State == swarm.TaskStateRunning {
		st.Networks, st.Ports = r.a.endpoints(r.container, t)
		st.Started = cmp.Or(st.Started, st.Time)
		st.Portless, st.ReadyByAge = r.reported.Portless, r.reported.ReadyByAge
	}
	if st.State == swarm.TaskStateShutdown && !t.Displaced && !r.reported.UnhealthySince.IsZero() && st.Err == "" {
		st.Err, st.UnhealthySince = api.TaskFailsHealthCheck, r.reported.UnhealthySince // it explains a rollback
	}
	r.reported = st

	// Of a scheduled job, which may run every minute, the leader only waits for the container's creation and for its end.
	isProgress := st.State != swarm.TaskStateReady && object.Rank(st.State) <= object.Rank(swarm.TaskStateRunning)
	if t.Scheduled() && isProgress {
		r.a.reporter.putLater(r.id, st)
		return
	}
	r.a.reporter.put(r.id, st)
}

// reportDown reports why the task does not serve, or with "" that it does again. Its state stays.
func (r *runner) reportDown(t *object.Task, o observed, why string) {
	isSame := why == r.reported.Down && r.reported.Paused == (o.state == container.StatePaused)
	if isSame || r.reported.State != swarm.TaskStateRunning && r.reported.State != swarm.TaskStateStarting {
		return
	}

	r.reported.Down, r.reported.PID = why, o.pid
	r.reported.Paused = o.state == container.StatePaused
	if why == "" { // a restarted container may have other addresses
		r.reported.Networks, r.reported.Ports = r.a.endpoints(r.container, t)
	}
	r.a.reporter.put(t.ID, r.reported)
}

// remove removes the containers of a deleted or retired task. Unless it is disposable, the host keeps its anonymous volumes that hold data.
func (r *runner) remove(ctx context.Context) {
	for _, earlier := range r.reported.Earlier {
		r.a.removeContainer(ctx, earlier.ID, r.disposable)
	}
	if r.container != "" {
		r.a.remove(ctx, r.id, r.container, r.disposable)
	}
}

// hasDisposableVolumes reports whether a task's anonymous volumes do not matter: they are temporary, or the leader has ended
// the task and its service says so.
func hasDisposableVolumes(t *object.Task) bool {
	service := &swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: t.Labels}}
	isEndedByLeader := !t.Wanted() && !t.Lost
	return t.HasTemporaryVolumes() || (isEndedByLeader && volumebinding.HasDisposableData(service))
}

// errNoSpec rejects a task without a container spec, which the API never creates.
var errNoSpec = errors.New("only containers can be tasks")
