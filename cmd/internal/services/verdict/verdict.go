// Package verdict decides whether a service is converging, ready or failed after a change, and whether it meets a condition
// of depends_on. A change is one operation on one or more services: a deploy, `compose start`, `service update` or
// `secret update`.
//
// The package is pure, and reads the stored services and tasks. Package replica says which of their runs have failed. The leader
// uses a Tracker for its plans, and the daemon answers clients with Respond.
package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

const (
	// MaxFailures is the number of failures of one replica at which its service has failed.
	MaxFailures = 3
	// StuckTimeout is how long a replica may find no host, or a service may lack a replica for which no task is under way.
	StuckTimeout = 30 * time.Second
	// refusalTimeout is how long a host may refuse a replica as a second server. It may not know yet that the first is being removed.
	refusalTimeout = 5 * time.Second
	// StablePeriod is how long after a failed replica's return its service is not ready. In a crash loop, all replicas run now and then.
	StablePeriod = 5 * time.Second
	// DataStartTimeout is how long a replica that is starting on its data may fail its checks before the wait for it is given up.
	DataStartTimeout = 10 * time.Minute
	// defaultCheckInterval is docker's, for a health check whose interval the service's spec does not give.
	defaultCheckInterval = 30 * time.Second
)

// Change describes the operation that is waited for.
type Change struct {
	// Targets are the services on which the operation has begun.
	Targets []Target
	// EarlierExits are those from before the operation, which are ignored; see CountExits.
	EarlierExits api.ExitCounts
	// Resumed is set in the first evaluation of a leader that may have taken the operation over. That leader cannot tell
	// which of the existing failures were excused, so it excuses them all.
	Resumed bool
}

// Target is one service of a Change.
type Target struct {
	api.WatchedService
	// SpecLost is set if the service no longer has the spec that the change gave it.
	SpecLost bool
	// NewPorts are the ingress ports that the change opens, as in 80/tcp. The service fails if one is open on no host.
	NewPorts []string
}

// Verdict says whether a service is converging, ready or failed after a change. The first four fields are as in api.Verdict.
type Verdict struct {
	State    api.VerdictState
	Code     api.VerdictCode
	Reason   string
	Replicas api.ReplicaCount
	// Failure is the latest since the change. It is nil if the service has failed for a reason that no task's log can explain.
	Failure *Failure
	// NewFailures are those since the previous verdict, newest first.
	NewFailures []Failure
	// HasSurplus is set after scaling down, until the leader has chosen the replicas to remove.
	HasSurplus bool
}

// Tracker follows one change. It remembers what a single ClusterState cannot show: how often replicas have failed, and how
// long they have waited. The zero value is ready for use.
type Tracker struct {
	histories map[string]*history // by Target.Service
}

// Evaluate records the cluster's present state, and returns the verdict on each target, by Target.Service. A failure is not
// final: if a service recovers, a later verdict says so.
func (t *Tracker) Evaluate(change Change, cluster ClusterState) map[string]Verdict {
	verdicts := map[string]Verdict{}
	var services []*evaluation
	for _, target := range change.Targets {
		service := cluster.findService(target.Service)
		if service == nil {
			verdicts[target.Service] = failed(api.VerdictRemoved, "it was removed meanwhile")
			continue
		}

		e := &evaluation{
			target:   target,
			service:  service.Service,
			replicas: service.Replicas,
			tasks:    cluster.tasksOf(service.ID),
			earlier:  change.EarlierExits,
			cluster:  cluster,
			history:  t.historyOf(target.Service),
		}
		e.recordFailures()
		e.updateTimers()
		services = append(services, e)
	}

	// Many programs exit until their database is up, so failures are excused while a service is on its first start. A service
	// never excuses itself, because its first start ends with its first failure.
	excuseFailures := change.Resumed || slices.ContainsFunc(services, (*evaluation).isOnFirstStart)

	for _, e := range services {
		if excuseFailures {
			clear(e.history.FailureCounts)
			e.history.UnhealthySince = time.Time{}
		}
		verdict := e.decide()
		verdict.Replicas = e.replicas
		verdict.NewFailures = e.newFailures
		verdict.HasSurplus = e.hasSurplus()
		verdicts[e.target.Service] = verdict
	}
	return verdicts
}

func (t *Tracker) historyOf(service string) *history {
	if t.histories == nil {
		t.histories = map[string]*history{}
	}
	if t.histories[service] == nil {
		t.histories[service] = &history{}
	}
	return t.histories[service]
}

// evaluation holds the inputs for one verdict on one service.
type evaluation struct {
	target      Target
	service     *object.Service
	replicas    api.ReplicaCount
	tasks       []*object.Task // of the service, newest first
	newFailures []Failure      // since the previous evaluation
	earlier     api.ExitCounts
	cluster     ClusterState
	history     *history
}

// decide is the rule. The first case that applies wins.
func (e *evaluation) decide() Verdict {
	update := e.service.Update
	allReady := e.replicas.HasAllReplicas()

	portFailure := e.portFailure()
	switch {
	case e.target.SpecLost && IsRolledBack(update):
		return e.failedWithLastTask(api.VerdictRolledBack, "it was changed meanwhile")
	case e.target.SpecLost:
		return e.failedWithLastTask(api.VerdictSuperseded, "it was changed meanwhile")
	case IsPaused(update) && !wasAbortedEarlier(update, e.target.EarlierUpdate):
		return e.failedWithLastTask(api.VerdictPaused, update.Message)
	case e.replicas.Stopped && !e.awaitsSilentHost():
		return e.failedWithLastTask(api.VerdictStopped, "it has stopped")
	case portFailure != "":
		return failed(api.VerdictPortClosed, portFailure)

	case allReady && e.isStable() && !IsUpdating(update) && !e.awaitsPortReports():
		return Verdict{State: api.VerdictReady}

	case e.replicas.Refusal != "" && e.cluster.Now.Sub(e.history.RefusedSince) >= refusalTimeout:
		return failed(api.VerdictUnschedulable, e.replicas.Refusal)
	case e.history.hasCrashLoop():
		return e.failedWithLastTask(api.VerdictCrashLoop, "a replica keeps failing")
	case e.hasStayedUnhealthy():
		return e.failedWithUnhealthyTask(api.VerdictUnhealthy)
	case e.isStillStarting():
		verdict := failed(api.VerdictStillStarting, e.waitReason())
		if task := e.awaitedTask(); task != nil {
			verdict.Failure = FailureAt(task)
		}
		return verdict
	case e.hasTimedOut(e.history.StuckSince) && e.isUnschedulable():
		return failed(api.VerdictUnschedulable, e.waitReason())
	case e.hasTimedOut(e.history.StuckSince):
		return failed(api.VerdictMissingReplicas, cmp.Or(e.pauseReason(), "it lacks replicas: see minictl service ps --no-trunc "+e.service.Spec.Name))

	case allReady && e.isStable():
		return e.converging(api.VerdictMonitoring, "")
	case allReady:
		return e.converging(api.VerdictUnstable, "")
	case e.hasTimedOut(e.history.WaitingSince):
		return e.converging(api.VerdictBlocked, e.waitReason())
	}
	return e.converging(api.VerdictStarting, cmp.Or(e.pauseReason(), e.unhealthyReason()))
}

func failed(code api.VerdictCode, reason string) Verdict {
	return Verdict{State: api.VerdictFailed, Code: code, Reason: reason}
}

// failedWithLastTask returns a failure whose reason is the error of the last failed task, or defaultReason if no task has failed.
func (e *evaluation) failedWithLastTask(code api.VerdictCode, defaultReason string) Verdict {
	verdict := failed(code, defaultReason)
	if failure := e.history.LastFailure; failure != nil {
		verdict.Failure = failure
		verdict.Reason = failure.Reason()
	} else if e.healthFailure() != nil {
		return e.failedWithUnhealthyTask(code)
	}
	return verdict
}

// failedWithUnhealthyTask returns a failure that a health check has caused.
func (e *evaluation) failedWithUnhealthyTask(code api.VerdictCode) Verdict {
	verdict := failed(code, api.TaskFailsHealthCheck)
	verdict.Failure = e.healthFailure()
	return verdict
}

// healthFailure returns the failure of the newest task that fails its health check, or did so until it was stopped, or nil.
func (e *evaluation) healthFailure() *Failure {
	for _, task := range e.tasks {
		_, isEarlier := e.earlier[task.ID]
		if since := task.Life().UnhealthySince; !since.IsZero() && !(isEarlier && task.Ended()) {
			failure := FailureAt(task)
			failure.Run = replica.Run{End: since, Cause: replica.Unhealthy, Detail: cmp.Or(task.Status.Err, api.TaskFailsHealthCheck)}
			return failure
		}
	}
	return nil
}

// isUnhealthy reports whether a replica fails its health check, and no work on data may explain that.
func (e *evaluation) isUnhealthy() bool {
	return e.replicas.Unhealthy != "" && !e.replicas.StartingOnData
}

// hasStayedUnhealthy reports whether a replica has had time for another health check, and still fails.
func (e *evaluation) hasStayedUnhealthy() bool {
	interval := defaultCheckInterval
	if container := e.service.Spec.TaskTemplate.ContainerSpec; container != nil && container.Healthcheck != nil {
		interval = cmp.Or(container.Healthcheck.Interval, interval)
	}
	since := e.history.UnhealthySince
	return !since.IsZero() && e.cluster.Now.Sub(since) >= interval+StablePeriod
}

// isStillStarting reports whether a replica that is starting on its data has been waited for long enough.
func (e *evaluation) isStillStarting() bool {
	timeout := DataStartTimeout
	if update := e.service.Spec.UpdateConfig; update != nil {
		timeout = max(timeout, update.Monitor)
	}
	since := e.history.WaitingSince
	return e.replicas.StartingOnData && !since.IsZero() && e.cluster.Now.Sub(since) >= timeout
}

func (e *evaluation) converging(code api.VerdictCode, reason string) Verdict {
	return Verdict{State: api.VerdictConverging, Code: code, Reason: reason, Failure: e.history.LastFailure}
}

// awaitsSilentHost reports whether a replica may only seem to have stopped, because its host has just gone silent. A migration
// goes on while its host's daemon restarts, and the rollback after a failure would stop it halfway.
func (e *evaluation) awaitsSilentHost() bool {
	return e.replicas.StopUnconfirmed && !e.hasTimedOut(e.history.HostDownSince)
}

// isOnFirstStart reports whether the service still lacks replicas, and nothing has gone wrong with it so far.
func (e *evaluation) isOnFirstStart() bool {
	hasFailed := e.history.LastFailure != nil || e.isUnhealthy()
	return !e.replicas.HasAllReplicas() && !hasFailed && e.decide().State != api.VerdictFailed
}

// isStable reports whether the running replicas can be trusted to keep running.
func (e *evaluation) isStable() bool {
	if e.target.Unchanged || e.replicas.Running == 0 || e.history.LastUnstable.IsZero() {
		return true
	}
	return e.cluster.Now.Sub(e.history.LastUnstable) >= StablePeriod
}

// awaitedTask returns the task that the service is chiefly waiting for, or nil if no task is under way.
func (e *evaluation) awaitedTask() *object.Task {
	for _, task := range e.tasks {
		if task.ID == e.replicas.Awaited {
			return task
		}
	}
	return nil
}

// waitReason returns the reason why the awaited task cannot start, or "".
func (e *evaluation) waitReason() string {
	if task := e.awaitedTask(); task != nil {
		return WaitReason(task)
	}
	return ""
}

// pauseReason says how to resume a paused replica. It returns "" if no replica is paused.
func (e *evaluation) pauseReason() string {
	if e.replicas.UnpauseCommand == "" {
		return ""
	}
	return "a replica is paused: run " + e.replicas.UnpauseCommand
}

// unhealthyReason explains the wait for a replica that has been ready. One that has not has a waitReason.
func (e *evaluation) unhealthyReason() string {
	if e.waitReason() != "" {
		return ""
	}
	return e.replicas.Unhealthy
}

// isUnschedulable reports whether the awaited task cannot start on the hosts as they are.
func (e *evaluation) isUnschedulable() bool {
	task := e.awaitedTask()
	if task == nil || WaitReason(task) == "" {
		return false
	}
	if task.State() == swarm.TaskStatePending {
		return true
	}
	// The leader holds a task at "ready" until its predecessor has stopped, which an unreachable host cannot confirm.
	return task.Desired == swarm.TaskStateReady && e.cluster.hasUnreachableTask()
}

// lacksTasks reports whether replicas are missing although no task, update or health check may bring them.
func (e *evaluation) lacksTasks() bool {
	isUnderWay := e.awaitedTask() != nil || IsUpdating(e.service.Update) || e.replicas.Unhealthy != ""
	return !e.replicas.HasAllReplicas() && !isUnderWay
}

// hasSurplus reports whether more replicas are meant to go on than a replicated service wants.
func (e *evaluation) hasSurplus() bool {
	replicated := e.service.Spec.Mode.Replicated
	if replicated == nil || replicated.Replicas == nil {
		return false
	}

	keptSlots := map[int]bool{}
	for _, task := range e.tasks {
		// A task on a dead host only seems to run, because that host cannot report its end.
		if isStarted(task) && task.Desired != swarm.TaskStateRemove && e.cluster.nodeState(task.Node) != swarm.NodeStateDown {
			keptSlots[task.Slot] = true
		}
	}
	return uint64(len(keptSlots)) > *replicated.Replicas
}

func isStarted(task *object.Task) bool {
	return task.State() == swarm.TaskStateStarting || task.State() == swarm.TaskStateRunning
}
