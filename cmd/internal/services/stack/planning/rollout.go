package planning

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// slowAfter is how long a task may stay in one state before the progress names its host and a command that shows more.
const slowAfter = 30 * time.Second

// Rollout tracks a plan while the leader applies it. A plan has one step for each service. Package verdict says whether
// a service is ready or has failed. From that, the rollout decides which steps may begin, and which failure ends the deploy.
type Rollout struct {
	Services []*StepProgress // all steps but removals
	// Orphans names the services that are removed last, for as long as the rollout cannot have removed them.
	Orphans []string

	// users are the services of the stack's users that the rollout has had to wait for; see RecordUserVerdict.
	users []*StepProgress

	tracker      verdict.Tracker
	earlierExits api.ExitCounts // from before the plan was made
	hasObserved  bool           // observe has run on this leader
	// EarlierSpecs are the services of the last successful release that the rollout changes. IsUndo is set if it returns to them.
	EarlierSpecs []api.ReleaseService
	IsUndo       bool

	// mustStopFirst holds the names, by ID, of the removed services whose replicas must have ended before any step begins. A
	// host makes a new replica wait for their data, but not for an address or a port on the host's own network.
	mustStopFirst map[string]string
	// stopping names a service in mustStopFirst that still has replicas, if there is one.
	stopping string
}

// StepProgress is how far one step has come.
type StepProgress struct {
	Step
	Begun     bool            // the step's spec has been written to the store
	Verdict   verdict.Verdict // the latest; zero until the step has begun
	Done      bool            // the latest verdict is "ready"
	Failed    *ServiceError   // from the first verdict that was "failed"; it stays even if the service recovers
	blockedBy *api.Dependency // the dependency that holds the step up, or would if the step had yet to begin
	// IsRestarting is set until the last of the step's Edit.Restarts is back.
	IsRestarting bool
	// IsMoving is set until a replica serves on the step's Edit.MoveTo.
	IsMoving bool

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

// ServiceError says why a service has failed.
type ServiceError struct {
	Service string
	Code    api.VerdictCode
	Reason  string
	Replica *verdict.Failure // nil if no task's log can tell more
}

func (e *ServiceError) Error() string { return e.Service + " has failed: " + e.Reason }

// NewRollout starts tracking a plan. earlierExits are those from before the plan was made.
func NewRollout(steps Plan, earlierExits api.ExitCounts) *Rollout {
	r := &Rollout{earlierExits: earlierExits, mustStopFirst: map[string]string{}}
	for _, st := range steps {
		if st.Action != remove {
			r.Services = append(r.Services, &StepProgress{Step: st, Begun: st.Action == keep, IsRestarting: len(st.Edit.Restarts) > 0})
		} else if !st.RemoveFirst {
			r.Orphans = append(r.Orphans, st.Spec.Name)
		}

		mayOverlap := st.Spec.UpdateConfig != nil && st.Spec.UpdateConfig.Order == swarm.UpdateOrderStartFirst
		if st.RemoveFirst && !mayOverlap {
			r.mustStopFirst[st.ID] = st.Spec.Name
		}
	}
	return r
}

// Restore takes over the stored progress, which is all that a new leader knows.
func (r *Rollout) Restore(recorded []api.ServiceProgress) {
	for _, entry := range recorded {
		p := r.ProgressOf(entry.Service)
		if p == nil {
			continue
		}
		p.Begun = entry.Begun
		// The other steps can still fail after they were done, so their verdicts decide anew.
		if entry.Done && p.IsOperationStep() && p.Edit.Content == nil {
			p.Done = true
			p.IsRestarting = false
		}
	}
}

// CountExits returns the exits that the stack's tasks have had so far.
func (s *State) CountExits() api.ExitCounts { return verdict.CountExits(s.Tasks) }

// Observe updates the progress of all steps from the cluster's state.
func (r *Rollout) Observe(state *State, now time.Time) {
	verdicts := r.evaluate(state, now)
	for _, p := range r.Services {
		if p.Edit.Content != nil {
			p.recordContentStep(verdicts[p.Spec.Name], state.Service(p.Spec.Name))
		} else if p.IsOperationStep() {
			r.recordOperationStep(p, verdicts[p.Spec.Name], state)
		} else if v, evaluated := verdicts[p.Spec.Name]; evaluated {
			p.RecordVerdict(v)
			p.updateStatusDetails(state, now)
		}
	}
	for _, p := range r.Services {
		p.blockedBy = r.blockingDependency(p)
	}

	for _, p := range r.users {
		p.Done = p.Failed == nil // until its routes fail again
	}

	r.stopping = ""
	for _, task := range state.Tasks {
		name, mustStop := r.mustStopFirst[task.Service]
		if mustStop && !task.Ended() && !state.isOnDownHost(task) {
			r.stopping = name
			break
		}
	}
}

// evaluate returns the verdicts on the steps that have begun, by service name.
func (r *Rollout) evaluate(state *State, now time.Time) map[string]verdict.Verdict {
	change := verdict.Change{EarlierExits: r.earlierExits, Resumed: !r.hasObserved}
	r.hasObserved = true
	cluster := verdict.ClusterState{Now: now, Nodes: state.Nodes, Tasks: state.Tasks, ClosedPorts: state.ClosedPorts, Witnesses: state.Witnesses}

	for _, p := range r.Services {
		service := state.Service(p.Spec.Name)
		// A step also fails before it begins if a user removes its service. A "replace" step removes the service itself.
		removedByUser := service == nil && p.ID != "" && p.Action != replace
		if !p.Begun && !removedByUser || p.Action == skip || p.endsReplicas() {
			continue
		}

		target := verdict.Target{WatchedService: api.WatchedService{Service: p.Spec.Name, Unchanged: !p.IsResponsible()}}
		if service != nil {
			// Other updates wait for the rollout, but a user may remove a service and create another of its name.
			target.SpecLost = p.ID != "" && p.Action != replace && service.ID != p.ID
			target.NewPorts = r.newPorts(p.Step, service)
			cluster.Services = append(cluster.Services, verdict.Service{Service: state.Stored[service.ID], Replicas: state.ReplicaCounts[service.ID]})
		}
		if p.IsOperationStep() {
			target = p.operationTarget(service)
		}
		change.Targets = append(change.Targets, target)
	}
	return r.tracker.Evaluate(change, cluster)
}

// RecordVerdict makes v the latest verdict on the step.
func (p *StepProgress) RecordVerdict(v verdict.Verdict) {
	p.Verdict = v
	p.Done = v.State == api.VerdictReady
	if v.State == api.VerdictFailed && p.Failed == nil {
		p.Failed = &ServiceError{Service: p.Spec.Name, Code: v.Code, Reason: v.Reason + adviseOnExit(p.Spec, v.Failure), Replica: v.Failure}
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
func (p *StepProgress) updateStatusDetails(state *State, now time.Time) {
	if service := state.Service(p.Spec.Name); service != nil && service.UpdateStatus != nil {
		p.scheduleSummary = service.UpdateStatus.Message // the API describes a scheduled job's runs in this field
	}

	task := state.task(p.Verdict.Replicas.Awaited)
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
func describeSlowTask(state *State, task *object.Task, service string) string {
	host := state.Node(task.Host()).Description.Hostname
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

// ReadySteps returns the steps that may begin now.
func (r *Rollout) ReadySteps() (ready []*StepProgress) {
	var members []*StepProgress
	for _, p := range r.Services {
		switch {
		case p.Begun || p.blockedBy != nil || r.stopping != "":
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
func (r *Rollout) blockingDependency(p *StepProgress) *api.Dependency {
	for _, dependency := range p.DependsOn {
		other := r.ProgressOf(dependency.Service)
		switch {
		case other == nil || other.IsUnchangedMissingMember():
		case !other.meets(dependency):
			return &dependency
		case other.IsUnchanged() && other.Failed == nil && other.blockedBy != nil:
			// As in compose, the order holds through an unchanged service: its dependents wait for its dependencies.
			return other.blockedBy
		}
	}
	return nil
}

// meets reports whether a step has come far enough for a step that depends on it.
func (p *StepProgress) meets(dependency api.Dependency) bool {
	switch {
	case p.Failed != nil:
		return !dependency.Required
	case p.Action == skip || p.endsReplicas():
		return p.Done
	case !p.Begun || p.IsRestarting || p.IsMoving:
		return false
	case p.Action == start && dependency.Condition != api.ConditionStarted && !p.Done:
		return false // the new replicas may be ready while the old ones still run
	}
	return api.MeetsCondition(p.Verdict.Replicas, dependency.Condition)
}

// ProgressOf returns the progress of the named service, or nil if the plan lacks or removes the service.
func (r *Rollout) ProgressOf(name string) *StepProgress {
	for _, p := range r.Services {
		if p.Spec.Name == name {
			return p
		}
	}
	return nil
}

// FatalError returns the failure that ends the rollout, or nil.
func (r *Rollout) FatalError() *ServiceError {
	for _, p := range r.Services {
		// A service that the plan does not touch is left out: a fault that was there before must not undo an unrelated update.
		if p.Failed != nil && p.IsResponsible() && !r.IsOptional(p) {
			return p.Failed
		}

		// But any failed service is fatal if another step cannot begin without it.
		if !p.Begun && p.blockedBy != nil {
			if failure := r.dependencyFailure(p); failure != nil {
				return failure
			}
		}
		if member := r.memberToWaitFor(p, nil); !p.Begun && member != nil && member.Failed != nil {
			return member.Failed
		}
	}
	return nil
}

// dependencyFailure returns the failure of the service that holds a step up, or nil.
func (r *Rollout) dependencyFailure(p *StepProgress) *ServiceError {
	dependency := r.ProgressOf(p.blockedBy.Service)
	if dependency.Failed == nil || dependency.IsResponsible() {
		return dependency.Failed
	}

	failure := *dependency.Failed
	nameInFile := strings.TrimPrefix(p.Spec.Name, p.Spec.Labels[api.LabelStack]+"_")
	failure.Reason += "; this deploy has not changed it, and `minictl deploy --no-deps " + nameInFile + "` does not wait for it"
	return &failure
}

// IsOptional reports whether a service has dependents, and all of them say "required: false".
func (r *Rollout) IsOptional(p *StepProgress) bool {
	hasDependents := false
	for _, other := range r.Services {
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

// Pending returns the steps that have neither succeeded nor failed.
func (r *Rollout) Pending() []*StepProgress {
	hasEnded := func(p *StepProgress) bool { return p.Done || p.Failed != nil || p.IsUnchangedMissingMember() }
	return slices.DeleteFunc(slices.Concat(r.Services, r.users), hasEnded)
}

// IsReady reports whether all replicas are ready. Updates may still be in their monitor period.
func (r *Rollout) IsReady() bool {
	lacksReplicas := func(p *StepProgress) bool { return !p.Begun || !p.Verdict.Replicas.HasAllReplicas() }
	return r.Failures() == nil && !slices.ContainsFunc(r.Pending(), lacksReplicas)
}

// HasSwitched reports whether some service's replicas are being replaced, all are ready, and only the new ones get visitors.
func (r *Rollout) HasSwitched() bool {
	isUpdating := func(p *StepProgress) bool { return p.IsResponsible() && p.Verdict.Code == api.VerdictMonitoring }
	servesOutdated := func(p *StepProgress) bool { return p.Verdict.Replicas.ServesOutdated }
	return r.IsReady() && slices.ContainsFunc(r.Services, isUpdating) && !slices.ContainsFunc(r.Services, servesOutdated)
}

// Status says in a few words where a step stands.
func (r *Rollout) Status(p *StepProgress) string {
	replicas := p.Verdict.Replicas
	switch {
	case p.IsUnchangedMissingMember():
		return "was down before"
	case p.Failed != nil:
		return "failed"

	case !p.Begun && r.stopping != "":
		return "waits for " + r.stopping + " to stop"
	case !p.Begun && p.blockedBy != nil:
		return "waits for " + p.blockedBy.Service
	case !p.Begun && r.memberToWaitFor(p, nil) != nil:
		return "waits for " + r.memberToWaitFor(p, nil).Spec.Name
	case !p.Begun:
		return ""

	case p.IsOperationStep():
		return "" // the client words the progress by the verb

	case p.Done && api.Scheduled(&p.Spec):
		return "scheduled, " + p.scheduleSummary
	case p.Done && p.Spec.Labels[api.LabelStopped] == "true":
		return "stopped"
	case p.Done && replicas.Completed > 0 && replicas.Running == 0:
		return "completed"
	case p.Done:
		return fmt.Sprintf("running (%d/%d)", replicas.Running, replicas.Wanted)

	case p.Verdict.Code == api.VerdictStarting && p.Verdict.Reason != "":
		return "waits: " + p.Verdict.Reason
	case replicas.HasAllReplicas():
		return "verifying the update"
	case p.awaitedTask != nil && verdict.WaitReason(p.awaitedTask) != "":
		return "waits: " + verdict.WaitReason(p.awaitedTask)
	case p.slowHint != "":
		return p.slowHint
	case p.Verdict.Failure != nil:
		return "restarting after: " + p.Verdict.Failure.Reason()
	}
	return p.startingStatus()
}

// startingStatus is the status of a step that is under way, and meets no obstacle.
func (p *StepProgress) startingStatus() string {
	if api.IsJob(p.Spec) && p.awaitedTask != nil && p.awaitedTask.State() == swarm.TaskStateRunning {
		return "at work: minictl service logs -f " + p.Spec.Name + " shows its output"
	}
	replicas := p.Verdict.Replicas
	return fmt.Sprintf("starting (%d/%d)", replicas.Running+replicas.Completed, replicas.Wanted)
}

// Failures returns the errors of the services that have failed and are not optional.
func (r *Rollout) Failures() error {
	var errs []error
	for _, p := range r.Services {
		if p.Failed != nil && !r.IsOptional(p) && !p.IsUnchangedMissingMember() {
			errs = append(errs, p.Failed)
		}
	}
	return errors.Join(errs...)
}

// FindProgress returns the entry for the named service, or nil.
func FindProgress(entries []api.ServiceProgress, service string) *api.ServiceProgress {
	return xslices.Find(entries, func(entry *api.ServiceProgress) bool { return entry.Service == service })
}

// ToAPI returns one entry for each element of r.Services, in the same order, and then those of the stack's users. recorded holds the
// entries stored so far.
func (r *Rollout) ToAPI(recorded []api.ServiceProgress) []api.ServiceProgress {
	var entries []api.ServiceProgress
	for _, progress := range slices.Concat(r.Services, r.users) {
		entry := api.ServiceProgress{
			Service: progress.Spec.Name,
			Action:  progress.Action,
			Status:  r.Status(progress),
			Begun:   progress.Begun,
			Done:    progress.Done,
		}
		entry.Routine = !progress.Begun || entry.Status == progress.startingStatus()
		if oldEntry := FindProgress(recorded, entry.Service); oldEntry != nil && progress.Failed != nil {
			// Keep the description of the failure, so that the replica's log is fetched only once.
			entry.Failure = oldEntry.Failure
		}
		entries = append(entries, entry)
	}
	return entries
}
