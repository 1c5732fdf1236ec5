package planning

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// This file plans an operation. Its steps edit the service as it is when they begin, whereas a release's steps bring a whole spec.

// The actions of an operation's steps.
const (
	start    = api.ActionStart
	stop     = api.ActionStop
	takeDown = api.ActionDown
	skip     = api.ActionSkip
)

// serviceEdit is what the step of an operation does to its service, apart from starting it.
type serviceEdit struct {
	// Writes is set if the step updates the service. Without it, the step only waits for the service. For a stop, see WritesTo.
	Writes   bool    `json:",omitempty"`
	Replicas *uint64 `json:",omitempty"`
	Renews   bool    `json:",omitempty"` // the replicas get new containers
	// Restarts are the replicas to restart in their containers, one after the other.
	Restarts []replicaRun `json:",omitempty"`
	// MoveTo is the ID of the node that is to get one of the replicas.
	MoveTo string `json:",omitempty"`
	// Content is set if the step gives the service the current version of a secret or config.
	Content *object.Replacement `json:",omitempty"`

	IgnoresExits  bool                `json:",omitempty"` // see api.StackOperation
	EarlierUpdate *swarm.UpdateStatus `json:",omitempty"` // see api.WatchedService
}

// replicaRun identifies the run of a replica that a restart ends.
type replicaRun struct {
	Task  string
	Place string
	Run   int
}

// IsOperationStep reports whether the step edits its service as that is.
func (st Step) IsOperationStep() bool {
	return st.Action == start || st.Action == skip || st.endsReplicas() || st.Edit.Content != nil
}

// endsReplicas reports whether an operation's step leaves no replica running.
func (st Step) endsReplicas() bool { return st.Action == stop || st.Action == takeDown }

// shortName returns the name of the step's service in the compose files.
func (st Step) shortName() string {
	if name := st.Spec.TaskTemplate.ContainerSpec.Labels[api.LabelComposeService]; name != "" {
		return name
	}
	return strings.TrimPrefix(st.Spec.Name, st.Spec.Labels[api.LabelStack]+"_")
}

// NewOperationPlan returns the steps of an operation, each after those that it waits for.
func NewOperationPlan(state *State, req api.StackOperation) (Plan, error) {
	chosen := &api.ReleaseSpec{}
	for _, service := range state.OwnServices() {
		if slices.Contains(req.Services, service.Spec.Name) || req.Removal != nil && req.Removal.All {
			chosen.Services = append(chosen.Services, api.ReleaseService{Spec: service.Spec})
		}
	}
	slices.SortFunc(chosen.Services, func(a, b api.ReleaseService) int { return strings.Compare(a.Spec.Name, b.Spec.Name) })
	addDependencies(chosen, req)
	moveTo, err := state.moveTarget(req)
	if err != nil {
		return nil, err
	}

	var steps Plan
	for _, service := range inDependencyOrder(chosen) {
		for _, dependency := range service.DependsOn {
			if steps.Step(dependency.Service) == nil {
				return nil, apierror.Invalid("invalid depends_on: %s and %s wait for each other", service.Spec.Name, dependency.Service)
			}
		}

		current := state.rolloutOf(service.Spec.Name)
		if _, isScaled := req.Replicas[service.Spec.Name]; isScaled && current.Service.Spec.Mode.Replicated == nil {
			return nil, apierror.Invalid("service %s is %s, and has no number of replicas to change", service.Spec.Name, modeOf(service.Spec))
		}
		st := operationStep(current, req)
		if moveTo != "" {
			st = moveStep(current, moveTo)
		}
		st.ReleaseService = service
		st.ID = current.Service.ID
		if st.Action == start && req.Verb == api.VerbRestart && !st.Edit.Renews {
			st.Edit.Restarts = state.runsOf(st.ID)
		}
		steps = append(steps, st)
	}
	return steps, checkDeferredStart(state, steps)
}

// addDependencies gives each service those of the others that it has to wait for.
func addDependencies(chosen *api.ReleaseSpec, req api.StackOperation) {
	for i := range chosen.Services {
		dependent := &chosen.Services[i]
		for _, dependency := range req.DependsOn[dependent.Spec.Name] {
			other := chosen.Service(dependency.Service)
			switch {
			case other == nil:
			case req.Verb.EndsReplicas():
				other.DependsOn = append(other.DependsOn, api.Dependency{Service: dependent.Spec.Name, Required: true})
			default:
				dependent.DependsOn = append(dependent.DependsOn, dependency)
			}
		}
	}
}

// operationStep decides what a verb does to one service.
func operationStep(current api.Rollout, req api.StackOperation) Step {
	spec := current.Service.Spec
	isStopped := spec.Labels[api.LabelStopped] == "true"
	isNamed := slices.Contains(req.Named, spec.Name)

	// Only a deploy, or a command that names it, runs a one-shot service. After a rollback it has an earlier release's spec, which must
	// not meet the later release's data. A start after compose create is the rest of that deploy, and the start of a scheduled job only
	// resumes its schedule.
	isSkipped := current.IsOneShot() && !isNamed && !current.StartDeferred && !api.Scheduled(&spec)
	switch {
	case req.Verb == api.VerbDown:
		return Step{Action: takeDown}
	case req.Verb == api.VerbStop:
		return Step{Action: stop}
	case isSkipped:
		// No replica is left to run. If the service stayed stopped, the next deploy would take that for a change.
		return Step{Action: skip, Edit: serviceEdit{Writes: isStopped && current.HasCompleted()}}
	}

	st := Step{Action: start, Edit: serviceEdit{IgnoresExits: req.IgnoresExits, EarlierUpdate: current.Service.UpdateStatus}}
	switch req.Verb {
	case api.VerbStart:
		runsAgain := current.Stopped || isNamed && current.Completed > 0 && current.Running == 0
		st.StartsStopped = runsAgain && current.KeepsContainers
		st.Edit.Renews = runsAgain && !current.KeepsContainers
	case api.VerbRestart:
		runsAgain := isNamed || !current.IsOneShot()
		isInPlace := replica.RulesOf(spec.TaskTemplate, spec.Labels, api.IsJob(spec)).KeepsContainer
		st.StartsStopped = runsAgain && isInPlace && (current.Stopped || current.Completed > 0)
		st.Edit.Renews = runsAgain && !isInPlace
	case api.VerbRenew:
		st.Edit.Renews = isNamed || !current.IsOneShot()
	case api.VerbScale:
		if count, isGiven := req.Replicas[spec.Name]; isGiven {
			st.Edit.Replicas = &count
		}
	}

	// An update that changes nothing ends the back-off. But it would make a job start over.
	awaitsRestart := len(current.Restarts) > 0 && !api.IsJob(spec)
	st.Edit.Writes = isStopped || awaitsRestart || st.StartsStopped || st.Edit.Renews || st.Edit.Replicas != nil
	return st
}

// rolloutOf returns a service, which must exist, with the count of its replicas.
func (s *State) rolloutOf(name string) api.Rollout {
	service := s.Service(name)
	return api.Rollout{Service: *service, ReplicaCount: s.ReplicaCounts[service.ID]}
}

// runsOf returns the present runs of a service's replicas on the hosts that are up. Those that do not serve come first, so that a
// restart does not begin with the only one that does.
func (s *State) runsOf(serviceID string) []replicaRun {
	var idle, serving []replicaRun
	for _, t := range slices.SortedFunc(slices.Values(s.Tasks), object.Older) {
		if t.Service != serviceID || !t.Wanted() || t.Ended() || !s.IsUp(t.Node) {
			continue
		}
		run := replicaRun{Task: t.ID, Place: t.Place(), Run: t.Status.Run}
		if t.Serves() {
			serving = append(serving, run)
		} else {
			idle = append(idle, run)
		}
	}
	return append(idle, serving...)
}

// checkDeferredStart refuses to finish a compose create without a one-shot service that an earlier start has begun, and that has not
// completed. Skipping it would start its dependents on data that is not migrated.
func checkDeferredStart(state *State, steps Plan) error {
	for _, dependent := range slices.Backward(steps) { // names a service rather than its pre_start hook
		for _, dependency := range dependent.DependsOn {
			oneShot := steps.Step(dependency.Service)
			awaitsCompletion := dependency.Required && dependency.Condition == api.ConditionCompleted
			isPassedOver := oneShot.Action == skip && !state.rolloutOf(dependency.Service).HasCompleted()
			if awaitsCompletion && isPassedOver && state.rolloutOf(dependent.Spec.Name).StartDeferred {
				return apierror.Conflict("%s waits for %s, which has not completed since compose create, and runs again only if you name it. "+
					"Run it, and repeat the command:\n  minictl compose -p %s start %[2]s", dependent.shortName(), oneShot.shortName(), state.Name)
			}
		}
	}
	return nil
}

// WritesTo reports whether an operation's step updates its service. A user may have started that by its container since the plan was made.
func (st Step) WritesTo(current swarm.ServiceSpec) bool {
	if st.Action == stop {
		return current.Labels[api.LabelStopped] != "true"
	}
	return st.Edit.Writes
}

// Edited returns the spec that an operation's step gives its service.
func (st Step) Edited(current swarm.ServiceSpec) swarm.ServiceSpec {
	spec := api.CloneSpec(current)
	if st.Edit.Renews {
		spec.TaskTemplate.ForceUpdate++
	}
	if st.Edit.Replicas != nil {
		spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: st.Edit.Replicas}
	}
	if st.Action == stop {
		return asStopped(api.ReleaseService{Spec: spec}).Spec
	}
	delete(spec.Labels, api.LabelStopped)
	return spec
}
