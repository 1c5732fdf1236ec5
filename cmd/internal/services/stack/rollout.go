package stack

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// slowAfter is how long a task may stay in one state before the progress names its host and a command that shows more.
const slowAfter = 30 * time.Second

// rollout tracks a deploy's plan while the leader applies it. A plan has one step for each service. Package verdict says whether
// a service is ready or has failed. From that, the rollout decides which steps may begin, and which failure ends the deploy.
type rollout struct {
	services []*stepProgress // all steps but removals
	// orphans names the services that are removed last, for as long as the rollout cannot have removed them.
	orphans []string

	tracker      verdict.Tracker
	earlierTasks []string // IDs of the tasks that had ended when the plan was made
	hasObserved  bool     // observe has run on this leader
	// earlierSpecs are the services of the last successful release that the rollout changes. isUndo is set if it returns to them.
	earlierSpecs []api.ReleaseService
	isUndo       bool

	// mustStopFirst holds the names, by ID, of the removed services whose replicas must have ended before any step begins. A
	// host makes a new replica wait for their data, but not for an address or a port on the host's own network.
	mustStopFirst map[string]string
	// stopping names a service in mustStopFirst that still has replicas, if there is one.
	stopping string
}

// stepProgress is how far one step has come.
type stepProgress struct {
	step
	begun     bool            // the step's spec has been written to the store
	verdict   verdict.Verdict // the latest; zero until the step has begun
	done      bool            // the latest verdict is "ready"
	failed    *serviceError   // from the first verdict that was "failed"; it stays even if the service recovers
	blockedBy *api.Dependency // the dependency that holds the step up, or would if the step had yet to begin
	// isRestarting is set until the last of the step's Edit.Restarts is back.
	isRestarting bool

	// These fields serve only the status text.
	scheduleSummary string       // the last and the next run of a scheduled job
	awaitedTask     *object.Task // the task that the service is chiefly waiting for
	awaitedStage    taskStage    // of the last awaited task that had a host
	stageSince      time.Time    // when awaitedStage last changed
	slowHint        string       // set once the stage has lasted for slowAfter
}

// taskStage is one task in one state.
type taskStage struct {
	taskID string
	state  swarm.TaskState
}

// serviceError says why a service has failed.
type serviceError struct {
	service string
	code    api.VerdictCode
	reason  string
	replica *verdict.Failure // nil if no task's log can tell more
}

func (e *serviceError) Error() string { return e.service + " has failed: " + e.reason }

// newRollout starts tracking a plan. earlierTasks are the IDs of the tasks that had ended when the plan was made.
func newRollout(steps plan, earlierTasks []string) *rollout {
	r := &rollout{earlierTasks: earlierTasks, mustStopFirst: map[string]string{}}
	for _, st := range steps {
		if st.Action != remove {
			r.services = append(r.services, &stepProgress{step: st, begun: st.Action == keep, isRestarting: len(st.Edit.Restarts) > 0})
		} else if !st.RemoveFirst {
			r.orphans = append(r.orphans, st.Spec.Name)
		}

		mayOverlap := st.Spec.UpdateConfig != nil && st.Spec.UpdateConfig.Order == swarm.UpdateOrderStartFirst
		if st.RemoveFirst && !mayOverlap {
			r.mustStopFirst[st.ID] = st.Spec.Name
		}
	}
	return r
}

// endedTasks returns the stack's tasks that have ended, and the exits of the others, as verdict.Change.EarlierTasks.
func (s *clusterState) endedTasks() []string { return verdict.EarlierTasks(s.tasks) }

// observe updates the progress of all steps from the cluster's state.
func (r *rollout) observe(state *clusterState, now time.Time) {
	verdicts := r.evaluate(state, now)
	for _, p := range r.services {
		if p.Edit.Content != nil {
			p.recordContentStep(verdicts[p.Spec.Name], state.service(p.Spec.Name))
		} else if p.isOperationStep() {
			r.recordOperationStep(p, verdicts[p.Spec.Name], state)
		} else if v, evaluated := verdicts[p.Spec.Name]; evaluated {
			p.recordVerdict(v)
			p.updateStatusDetails(state, now)
		}
	}
	for _, p := range r.services {
		p.blockedBy = r.blockingDependency(p)
	}

	r.stopping = ""
	for _, task := range state.tasks {
		name, mustStop := r.mustStopFirst[task.Service]
		if mustStop && !task.Ended() && !state.isOnDownHost(task) {
			r.stopping = name
			break
		}
	}
}

// evaluate returns the verdicts on the steps that have begun, by service name.
func (r *rollout) evaluate(state *clusterState, now time.Time) map[string]verdict.Verdict {
	change := verdict.Change{EarlierTasks: r.earlierTasks, Resumed: !r.hasObserved}
	r.hasObserved = true
	cluster := verdict.ClusterState{Now: now, Nodes: state.nodes, Tasks: state.tasks, ClosedPorts: state.closedPorts, Witnesses: state.witnesses}

	for _, p := range r.services {
		service := state.service(p.Spec.Name)
		// A step also fails before it begins if a user removes its service. A "replace" step removes the service itself.
		removedByUser := service == nil && p.ID != "" && p.Action != replace
		if !p.begun && !removedByUser || p.Action == skip || p.endsReplicas() {
			continue
		}

		target := verdict.Target{WatchedService: api.WatchedService{Service: p.Spec.Name, Unchanged: !p.isResponsible()}}
		if service != nil {
			// Other updates wait for the rollout, but a user may remove a service and create another of its name.
			target.SpecLost = p.ID != "" && p.Action != replace && service.ID != p.ID
			target.NewPorts = r.newPorts(p.step, service)
			cluster.Services = append(cluster.Services, verdict.Service{Service: state.stored[service.ID], Replicas: state.replicaCounts[service.ID]})
		}
		if p.isOperationStep() {
			target = p.operationTarget(service)
		}
		change.Targets = append(change.Targets, target)
	}
	return r.tracker.Evaluate(change, cluster)
}

func (p *stepProgress) recordVerdict(v verdict.Verdict) {
	p.verdict = v
	p.done = v.State == api.VerdictReady
	if v.State == api.VerdictFailed && p.failed == nil {
		p.failed = &serviceError{service: p.Spec.Name, code: v.Code, reason: v.Reason + adviseOnExit(p.Spec, v.Failure), replica: v.Failure}
	}
}

// adviseOnExit names the way out for a program that exits with 0 in order to be restarted. To a deploy, that looks like a server
// which does not stay up. failed may be nil.
func adviseOnExit(spec swarm.ServiceSpec, failed *verdict.Failure) string {
	policy := spec.TaskTemplate.RestartPolicy
	alwaysRestarts := policy != nil && policy.Condition == swarm.RestartPolicyConditionAny
	if failed == nil || failed.Run.Cause != replica.Completed || !alwaysRestarts {
		return ""
	}
	return "; if it is meant to run again and again, set deploy: {restart_policy: {delay: 1m}}, " +
		"or repeat it in its command: sh -c 'while COMMAND; do sleep 1; done'"
}

// updateStatusDetails refreshes the fields that only the status text needs.
func (p *stepProgress) updateStatusDetails(state *clusterState, now time.Time) {
	if service := state.service(p.Spec.Name); service != nil && service.UpdateStatus != nil {
		p.scheduleSummary = service.UpdateStatus.Message // the API describes a scheduled job's runs in this field
	}

	task := state.task(p.verdict.Replicas.Awaited)
	p.awaitedTask = task
	p.slowHint = ""
	if task == nil || task.Host() == "" {
		return
	}

	stage := taskStage{taskID: task.ID, state: task.State()}
	if stage != p.awaitedStage {
		p.awaitedStage = stage
		p.stageSince = now
	}
	if now.Sub(p.stageSince) >= slowAfter {
		p.slowHint = describeSlowTask(state, task, p.Spec.Name)
	}
}

// describeSlowTask says what a task is doing, and which command shows more.
func describeSlowTask(state *clusterState, task *object.Task, service string) string {
	host := state.node(task.Host()).Description.Hostname
	if state.isOnDownHost(task) { // the task's state is then only the last one that was reported
		return fmt.Sprintf("the daemon of %s does not respond: see minictl cluster status", host)
	}

	switch task.State() {
	case swarm.TaskStatePreparing:
		image := task.Spec.ContainerSpec.Image
		return fmt.Sprintf("%s is still getting the image: minictl --node %s pull %s shows how that goes", host, host, image)
	case swarm.TaskStateStarting:
		return fmt.Sprintf("its replica on %s is not ready yet: see minictl service logs %s", host, service)
	case swarm.TaskStateRunning:
		return fmt.Sprintf("its replica on %s has not completed yet: see minictl service logs %s", host, service)
	}
	return fmt.Sprintf("its replica on %s has not started yet: see minictl service ps --no-trunc %s", host, service)
}

// readySteps returns the steps that may begin now.
func (r *rollout) readySteps() (ready []*stepProgress) {
	var members []*stepProgress
	for _, p := range r.services {
		switch {
		case p.begun || p.blockedBy != nil || r.stopping != "":
		case len(p.TakesTurnsWith) > 0:
			members = append(members, p)
		default:
			ready = append(ready, p)
		}
	}

	for _, p := range members {
		if r.memberToWaitFor(p, ready) == nil {
			ready = append(ready, p)
		}
	}
	return ready
}

// blockingDependency returns an entry of depends_on that a step has to wait for, or nil.
func (r *rollout) blockingDependency(p *stepProgress) *api.Dependency {
	for _, dependency := range p.DependsOn {
		other := r.progressOf(dependency.Service)
		if p.isOperationStep() && !other.meets(dependency) {
			return &dependency
		}
		if p.isOperationStep() || other == nil || other.isUnchangedMissingMember() || (other.failed != nil && !dependency.Required) {
			continue
		}
		if !other.begun || other.failed != nil || !api.MeetsCondition(other.verdict.Replicas, dependency.Condition) {
			return &dependency
		}
		if other.isUnchanged() && other.blockedBy != nil {
			// As in compose, the order holds through an unchanged service: its dependents wait for its dependencies.
			return other.blockedBy
		}
	}
	return nil
}

// progressOf returns the progress of the named service, or nil if the plan lacks or removes the service.
func (r *rollout) progressOf(name string) *stepProgress {
	for _, p := range r.services {
		if p.Spec.Name == name {
			return p
		}
	}
	return nil
}

// fatalError returns the failure that ends the rollout, or nil.
func (r *rollout) fatalError() *serviceError {
	for _, p := range r.services {
		// A service that the plan does not touch is left out: a fault that was there before must not undo an unrelated update.
		if p.failed != nil && p.isResponsible() && !r.isOptional(p) {
			return p.failed
		}

		// But any failed service is fatal if another step cannot begin without it.
		if !p.begun && p.blockedBy != nil {
			if failure := r.dependencyFailure(p); failure != nil {
				return failure
			}
		}
		if member := r.memberToWaitFor(p, nil); !p.begun && member != nil && member.failed != nil {
			return member.failed
		}
	}
	return nil
}

// dependencyFailure returns the failure of the service that holds a step up, or nil.
func (r *rollout) dependencyFailure(p *stepProgress) *serviceError {
	dependency := r.progressOf(p.blockedBy.Service)
	if dependency.failed == nil || dependency.isResponsible() {
		return dependency.failed
	}

	failure := *dependency.failed
	nameInFile := strings.TrimPrefix(p.Spec.Name, p.Spec.Labels[api.LabelStack]+"_")
	failure.reason += "; this deploy has not changed it, and `minictl deploy --no-deps " + nameInFile + "` does not wait for it"
	return &failure
}

// isOptional reports whether a service has dependents, and all of them say "required: false".
func (r *rollout) isOptional(p *stepProgress) bool {
	hasDependents := false
	for _, other := range r.services {
		for _, dependency := range other.DependsOn {
			if dependency.Service != p.Spec.Name {
				continue
			}
			if dependency.Required {
				return false
			}
			hasDependents = true
		}
	}
	return hasDependents
}

// pending returns the steps that have neither succeeded nor failed.
func (r *rollout) pending() []*stepProgress {
	return slices.DeleteFunc(slices.Clone(r.services), func(p *stepProgress) bool { return p.done || p.failed != nil || p.isUnchangedMissingMember() })
}

// isReady reports whether all replicas are ready. Updates may still be in their monitor period.
func (r *rollout) isReady() bool {
	lacksReplicas := func(p *stepProgress) bool { return !p.begun || !p.verdict.Replicas.HasAllReplicas() }
	return r.failures() == nil && !slices.ContainsFunc(r.pending(), lacksReplicas)
}

// status says in a few words where a step stands.
func (r *rollout) status(p *stepProgress) string {
	replicas := p.verdict.Replicas
	switch {
	case p.isUnchangedMissingMember():
		return "was down before"
	case p.failed != nil:
		return "failed"

	case !p.begun && r.stopping != "":
		return "waits for " + r.stopping + " to stop"
	case !p.begun && p.blockedBy != nil:
		return "waits for " + p.blockedBy.Service
	case !p.begun && r.memberToWaitFor(p, nil) != nil:
		return "waits for " + r.memberToWaitFor(p, nil).Spec.Name
	case !p.begun:
		return ""

	case p.isOperationStep():
		return "" // the client words the progress by the verb

	case p.done && api.Scheduled(&p.Spec):
		return "scheduled, " + p.scheduleSummary
	case p.done && p.Spec.Labels[api.LabelStopped] == "true":
		return "stopped"
	case p.done && replicas.Completed > 0 && replicas.Running == 0:
		return "completed"
	case p.done:
		return fmt.Sprintf("running (%d/%d)", replicas.Running, replicas.Wanted)

	case p.verdict.Code == api.VerdictStarting && p.verdict.Reason != "":
		return "waits: " + p.verdict.Reason
	case replicas.HasAllReplicas():
		return "verifying the update"
	case p.awaitedTask != nil && verdict.WaitReason(p.awaitedTask) != "":
		return "waits: " + verdict.WaitReason(p.awaitedTask)
	case p.slowHint != "":
		return p.slowHint
	case p.verdict.Failure != nil:
		return "restarting after: " + p.verdict.Failure.Reason()
	}
	return p.startingStatus()
}

// startingStatus is the status of a step that is under way, and meets no obstacle.
func (p *stepProgress) startingStatus() string {
	if api.IsJob(p.Spec) && p.awaitedTask != nil && p.awaitedTask.State() == swarm.TaskStateRunning {
		return "at work: minictl service logs -f " + p.Spec.Name + " shows its output"
	}
	replicas := p.verdict.Replicas
	return fmt.Sprintf("starting (%d/%d)", replicas.Running+replicas.Completed, replicas.Wanted)
}

// failures returns the errors of the services that have failed and are not optional.
func (r *rollout) failures() error {
	var errs []error
	for _, p := range r.services {
		if p.failed != nil && !r.isOptional(p) && !p.isUnchangedMissingMember() {
			errs = append(errs, p.failed)
		}
	}
	return errors.Join(errs...)
}
