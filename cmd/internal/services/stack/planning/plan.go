package planning

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// The actions that a step can take on its service.
const (
	keep    = api.ActionKeep    // leave the service as it is
	create  = api.ActionCreate  // create a service that does not exist yet
	update  = api.ActionUpdate  // change the service's spec
	restart = api.ActionRestart // replace the replicas, although the spec stays the same
	replace = api.ActionReplace // remove the service and create it again, because its mode changes
	remove  = api.ActionRemove  // remove the service
)

const reasonStopped = "it has failed or stopped"

// Plan lists the steps that take a stack from its current services to a release, which is the desired version of those
// services. There is at most one step for each service.
type Plan []Step

// Step is the part of a plan that concerns one service. Steps are stored, so their JSON keys must not change.
type Step struct {
	Action api.Action
	// ReleaseService is the desired spec with its depends_on. In a removal, it is the current spec.
	api.ReleaseService
	// ID is the ID of the service that existed when the plan was made, if any.
	ID string `json:",omitempty"`
	// Reasons explain the step to the user.
	Reasons []string `json:"-"`
	// ReplacesContainers is set if the containers' settings change. Scaling and restarting do not set it.
	ReplacesContainers bool `json:"-"`
	// RemoveFirst is set for a removal that frees a resource for another service, and so comes before the other steps.
	// Other removals wait until the rest of the plan has succeeded.
	RemoveFirst bool `json:"Early,omitempty"`
	// FreedPorts are the ports that the service closes before any step begins, because another service takes them over.
	FreedPorts []swarm.PortConfig `json:"Yields,omitempty"`
	// HandsOverRoutes is set if the service has HTTP routes that are in the way of another service. If that other service
	// is new, it gets the requests once it is ready. Otherwise it gets them when its own step begins.
	HandsOverRoutes bool `json:"Cedes,omitempty"`
	// Inherited is set if the service has its current spec from a release that did not succeed.
	Inherited bool `json:"Unproven,omitempty"`
	// StartsStopped is set if the step starts the replicas that have ended, in the containers that they have.
	StartsStopped bool `json:",omitempty"`
	// DefersStart is set if the step leaves its service stopped, for compose start to complete the deploy.
	DefersStart bool `json:",omitempty"`
	// TakesTurnsWith names the other members of the service's database, if the step stops a member that serves.
	TakesTurnsWith []string `json:",omitempty"`
	// IsMissingMember is set if the service is a member of a database that was serving without it when the plan was made.
	IsMissingMember bool `json:",omitempty"`
	// GivenAttributes goes into the stack's site when the step begins, unless it is nil.
	GivenAttributes api.GivenAttributes `json:",omitzero"`
	// Edit is for the step of an operation.
	Edit serviceEdit `json:",omitzero"`
}

// IsResponsible reports whether the plan is responsible for the step's service. If so, a failure of the service is a
// failure of the plan, and a rollback restores the service.
func (st Step) IsResponsible() bool { return !st.IsUnchanged() || st.Inherited }

// IsUnchanged reports whether the step leaves its service's replicas and settings as they are.
func (st Step) IsUnchanged() bool { return st.Action == keep }

// replacesReplicas reports whether the step gives its service new containers.
func (st Step) replacesReplicas() bool {
	return st.ReplacesContainers || (st.Action == restart && !st.StartsStopped)
}

// NewPlan returns the steps from the stack's current services to a release. A service that is not in the release is
// removed only if toRemove names it. The services in toRecreate get new replicas even if they are unchanged.
func NewPlan(state *State, release *api.ReleaseSpec, toRemove []string, toRecreate ...string) Plan {
	// First plan the release's services, and collect the ports and other exclusive resources that they newly need.
	var p Plan
	var acquiredByServices []exclusiveResource
	for _, desired := range release.Services {
		st := p.stepFor(state, desired, slices.Contains(toRecreate, desired.Spec.Name))
		st.warnOfRoot(state.Service(desired.Spec.Name))
		p = append(p, st)
		acquiredByServices = append(acquiredByServices, state.acquiredResources(desired.Spec)...)
	}
	p.rerunOneShots(state)

	// Then plan the removals, and how the current services give up those resources and their routes.
	withoutProxy := newResourceSet(acquiredByServices)
	withProxy := newResourceSet(slices.Concat(proxyPorts(), acquiredByServices))
	newlyRouted := state.newlyRoutedServices(release)
	for _, current := range state.OwnServices() {
		name := current.Spec.Name
		acquired := withoutProxy
		// A service that publishes the proxy's ports itself must free them for another service's first route.
		if slices.ContainsFunc(newlyRouted, func(other string) bool { return other != name }) {
			acquired = withProxy
		}

		st := p.Step(name)
		switch {
		case st != nil:
			st.planFreedPorts(current.Spec, acquired)
			st.warnOfPortDowntime(current.Spec)
			st.explainOrder(state)
		case slices.Contains(toRemove, name):
			p = append(p, removalStep(state.WithNetworkNames(current.Spec), acquired))
			st = p.Step(name)
		default:
			// The deploy does not concern this service.
			continue
		}
		st.ID = current.ID
		st.planRouteHandover(current.Spec, release)
	}

	p.addRouteHandoverDependencies(state)
	p.markDatabaseMembers(state)
	return p
}

// stepFor returns the step for one service of a release. p must already have the steps of the service's dependencies.
func (p Plan) stepFor(state *State, desired api.ReleaseService, recreate bool) Step {
	current := state.Service(desired.Spec.Name)
	if current == nil {
		reasons := append(diffSchedule(swarm.ServiceSpec{}, desired.Spec), diffRoutes(swarm.ServiceSpec{}, desired.Spec)...)
		return Step{Action: create, ReleaseService: desired, Reasons: reasons}
	}

	restartReason := p.restartReason(state, current, desired)
	if recreate {
		restartReason = "the command asks for it"
	}
	desired.Spec = withRestartCounter(current.Spec, desired.Spec, restartReason != "")

	changes := state.changesTo(current, desired.Spec)
	count := state.ReplicaCounts[current.ID]
	startsStopped := count.Stopped && count.KeepsContainers
	switch {
	case modeOf(current.Spec) != modeOf(desired.Spec):
		// An update cannot change a service's mode.
		return Step{Action: replace, ReleaseService: desired, Reasons: changes, ReplacesContainers: true}
	case len(changes) > 0:
		containerChanges := diff(state.containerSettings(current.Spec), state.containerSettings(desired.Spec))
		st := Step{Action: update, ReleaseService: desired, Reasons: changes, ReplacesContainers: len(containerChanges) > 0}
		st.StartsStopped = startsStopped && !st.ReplacesContainers
		if !st.ReplacesContainers && restartReason == "" {
			st.Spec = withContainersOf(state.WithNetworkNames(current.Spec), st.Spec)
		}
		return st
	case restartReason != "":
		return Step{Action: restart, ReleaseService: desired, Reasons: []string{restartReason}}
	case startsStopped:
		return Step{Action: restart, ReleaseService: desired, Reasons: []string{reasonStopped}, StartsStopped: true}
	}
	return Step{Action: keep, ReleaseService: desired}
}

// containerSettings returns the part of a spec that the service's containers are created from.
func (s *State) containerSettings(spec swarm.ServiceSpec) swarm.ServiceSpec {
	return s.WithNetworkNames(swarm.ServiceSpec{TaskTemplate: spec.TaskTemplate, EndpointSpec: spec.EndpointSpec})
}

// withContainersOf returns desired with the equivalent settings of the containers that current has. diff ignores such things as the
// order of variables, for which the orchestrator would replace the replicas.
func withContainersOf(current, desired swarm.ServiceSpec) swarm.ServiceSpec {
	placement := desired.TaskTemplate.Placement // diff ignores its platforms too, but they count
	desired.TaskTemplate = current.TaskTemplate
	desired.TaskTemplate.Placement = placement
	desired.EndpointSpec = current.EndpointSpec
	return desired
}

// restartReason says why a service needs new replicas even if its spec stays the same. It returns "" if it needs none.
func (p Plan) restartReason(state *State, current *swarm.Service, desired api.ReleaseService) string {
	count := state.ReplicaCounts[current.ID]
	if count.Stopped && !count.KeepsContainers {
		return reasonStopped
	}

	// A paused update is tried again. Another spec needs no such help, and a rollback must find the earlier containers up to date.
	if verdict.IsPaused(current.UpdateStatus) {
		unforced := withRestartCounter(current.Spec, desired.Spec, false)
		if len(diff(state.containerSettings(current.Spec), state.containerSettings(unforced))) == 0 {
			return reasonStopped
		}
	}

	// diff compares secrets and configs by name, but `secret update` gives a name new content under a new ID.
	containerSpec := current.Spec.TaskTemplate.ContainerSpec
	for _, ref := range containerSpec.Secrets {
		if id := idByName(state.Secrets, ref.SecretName); id != "" && id != ref.SecretID {
			return "secret " + ref.SecretName + " has newer content"
		}
	}
	for _, ref := range containerSpec.Configs {
		if id := idByName(state.Configs, ref.ConfigName); id != "" && id != ref.ConfigID {
			return "config " + ref.ConfigName + " has newer content"
		}
	}

	// With `restart: true` in depends_on, a service restarts when its dependency is updated.
	for _, dependency := range desired.DependsOn {
		dependencyStep := p.Step(dependency.Service)
		if dependency.Restart && dependencyStep != nil && dependencyStep.ReplacesContainers {
			return "it depends on " + dependency.Service
		}
	}
	return ""
}

// withRestartCounter returns a copy of desired with the current spec's ForceUpdate. Any change of that counter replaces the replicas,
// so it counts up only if forceRestart is set.
func withRestartCounter(current, desired swarm.ServiceSpec, forceRestart bool) swarm.ServiceSpec {
	desired = api.CloneSpec(desired)
	desired.TaskTemplate.ForceUpdate = current.TaskTemplate.ForceUpdate
	if forceRestart {
		desired.TaskTemplate.ForceUpdate++
	}
	return desired
}

// WithInheritedServices makes the plan responsible for the services that a failed or superseded release has changed.
// These are the services that differ from the last successful release, lastDeployed, which may be nil.
func (p Plan) WithInheritedServices(state *State, lastDeployed *api.ReleaseSpec) Plan {
	for _, current := range state.OwnServices() {
		spec := state.WithNetworkNames(current.Spec)
		if deployed := lastDeployed.Service(spec.Name); deployed != nil && state.hasSpec(deployed.Spec) {
			continue
		}

		if p.Step(spec.Name) == nil {
			p = append(p, Step{Action: keep, ReleaseService: api.ReleaseService{Spec: spec}, ID: current.ID})
		}
		p.Step(spec.Name).Inherited = true
	}
	return p
}

// Step returns the step for the named service, or nil.
func (p Plan) Step(name string) *Step {
	return xslices.Find(p, func(st *Step) bool { return st.Spec.Name == name })
}

// ServiceNames returns the names of the steps' services.
func (p Plan) ServiceNames() (names []string) {
	for _, st := range p {
		names = append(names, st.Spec.Name)
	}
	return names
}

// HasChanges reports whether the plan changes any service.
func (p Plan) HasChanges() bool {
	return slices.ContainsFunc(p, func(st Step) bool { return st.Action != keep })
}

// isCoveredBy reports whether an active rollout has yet to write every service that the plan would create or change.
func (p Plan) isCoveredBy(active *api.StackRollout) bool {
	for _, st := range p {
		if st.Action == keep || st.Action == remove {
			continue
		}
		if progress := FindProgress(active.Services, st.Spec.Name); progress == nil || progress.Begun {
			return false
		}
	}
	return true
}

// ToAPI converts the plan to the form that clients get.
func (p Plan) ToAPI() []api.PlanStep {
	var steps []api.PlanStep
	for _, st := range p {
		steps = append(steps, api.PlanStep{
			Service:          st.Spec.Name,
			Action:           st.Action,
			Image:            st.Image(),
			Why:              st.Reasons,
			ReplacesReplicas: st.replacesReplicas(),
		})
	}
	return steps
}
