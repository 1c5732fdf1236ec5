package stack

import (
	"maps"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	keep    = api.ActionKeep
	create  = api.ActionCreate
	update  = api.ActionUpdate
	restart = api.ActionRestart
	replace = api.ActionReplace
	remove  = api.ActionRemove
)

// step is the plan for one service.
type step struct {
	Action api.Action
	api.ReleaseService
	ID      string   `json:",omitempty"` // of the service that is there
	Reasons []string `json:"-"`
	// ReplacesContainers is set if the service gets other containers, rather than more, fewer or the same again.
	ReplacesContainers bool `json:"-"`
	// RemoveFirst is set for a removal that frees something for another service. Others wait until the deploy has succeeded.
	RemoveFirst bool `json:"Early,omitempty"`
	// FreedPorts are the ports that the service gives up before all else, because another one takes them over.
	FreedPorts []swarm.PortConfig `json:"Yields,omitempty"`
	// HandsOverRoutes is set if the service has routes that are in the way of another. A new one gets their requests once it is ready, and
	// any other when its turn comes.
	HandsOverRoutes bool `json:"Cedes,omitempty"`
	// Inherited is set if the service runs what a release has brought that did not succeed. This one answers for it.
	Inherited bool `json:"Unproven,omitempty"`
}

// isResponsible reports whether the failure of a step's service is the plan's.
func (st step) isResponsible() bool { return st.Action != keep || st.Inherited }

func (st step) yields(p swarm.PortConfig) bool { return slices.Contains(st.FreedPorts, p) }

type plan []step

// newPlan returns the steps from a stack to a release. Of the services that the release lacks, it removes those in unwanted.
// The services in forced get new replicas in any case.
func newPlan(s *clusterState, r *api.ReleaseSpec, unwanted []string, forced ...string) (p plan) {
	var gained []exclusiveResource
	for _, want := range r.Services {
		p = append(p, p.stepFor(s, want, slices.Contains(forced, want.Spec.Name)))
		gained = append(gained, s.gains(want.Spec)...)
	}
	p.repeatOneShots(s)

	for _, v := range s.ownServices() {
		gained := append(s.edgeGains(r, v.Spec.Name), gained...)
		switch st := p.step(v.Spec.Name); {
		case st != nil:
			st.yield(v.Spec, gained)
			st.warnOfGap(v.Spec)
		case slices.Contains(unwanted, v.Spec.Name):
			p = append(p, removal(s.withNetworkNames(v.Spec), gained))
		default:
			continue
		}
		p.step(v.Spec.Name).ID = v.ID
		p.step(v.Spec.Name).cede(v.Spec, r)
	}

	p.awaitHeirs(s)
	return p
}

// repeatOneShots runs again what a service waits for that gets other containers, as compose does. A migration's files may have changed
// although its settings have not.
func (p plan) repeatOneShots(s *clusterState) {
	again := map[string]bool{}
	for _, st := range slices.Backward(p) {
		if !st.ReplacesContainers && st.Action != create && !again[st.Spec.Name] {
			continue
		}

		for _, d := range st.DependsOn {
			on := p.step(d.Service)
			if on == nil || d.Condition != api.ConditionCompleted || on.Action != keep && !s.onlyStarts(on) {
				continue
			}

			there := s.service(d.Service)
			if again[d.Service] = true; s.replicaCounts[there.ID].Whole() { // a run that is under way is left to end
				on.Action, on.Spec, on.Reasons = restart, succeeding(there.Spec, on.Spec, true), []string{st.Spec.Name + " waits for it"}
			}
		}
	}
}

// onlyStarts reports whether a step starts a stopped service with the containers that it had. That alone repeats no one-shot.
func (s *clusterState) onlyStarts(st *step) bool {
	return st.Action == update && !st.ReplacesContainers && s.service(st.Spec.Name).Spec.Labels[api.LabelStopped] != ""
}

// gains returns the claims that a spec has, and its service has not yet.
func (s *clusterState) gains(spec swarm.ServiceSpec) []exclusiveResource {
	var has []exclusiveResource
	if there := s.service(spec.Name); there != nil {
		has = claimsOf(there.Spec)
	}
	return slices.DeleteFunc(claimsOf(spec), func(c exclusiveResource) bool { return c.among(has) })
}

// yield plans to free those ports of a service's present spec that others gain.
func (st *step) yield(now swarm.ServiceSpec, gained []exclusiveResource) {
	for _, p := range portsOf(now) {
		if name := portName(p); (exclusiveResource{what: name}).among(gained) && !slices.Contains(portsOf(st.Spec), p) {
			st.FreedPorts, st.Reasons = append(st.FreedPorts, p), append(st.Reasons, name+" is closed before all else, until another service has it")
		}
	}
}

// warnOfGap says that a changed port is closed for a while, whatever the update's order.
func (st *step) warnOfGap(now swarm.ServiceSpec) {
	had, gets := portsOf(now), portsOf(st.Spec)
	for _, p := range had {
		renumbered := func(o swarm.PortConfig) bool { return o.TargetPort == p.TargetPort && !slices.Contains(had, o) }
		if p.PublishedPort != 0 && !st.yields(p) && !slices.Contains(gets, p) && slices.ContainsFunc(gets, renumbered) {
			st.Reasons = append(st.Reasons, portName(p)+" closes at once, and its successor opens only when a new replica has started")
		}
	}
}

// removal plans to remove a service: at once if another one takes something over, as after a change of its name.
func removal(spec swarm.ServiceSpec, gained []exclusiveResource) step {
	st := step{Action: remove, ReleaseService: api.ReleaseService{Spec: spec}}
	if c := find(claimsOf(spec), func(c *exclusiveResource) bool { return c.among(gained) }); c != nil {
		st.RemoveFirst, st.Reasons = true, []string{"before all else, because another service takes over " + c.what}
	} else if slices.ContainsFunc(claimsOf(spec), exclusiveResource.isData) && slices.ContainsFunc(gained, exclusiveResource.isData) {
		// Only a host can tell whether two names lead to the same files, and it holds a replica back only for a removed one.
		st.RemoveFirst, st.Reasons = true, []string{"before all else, because another service may take over its data"}
	}
	return st
}

// stepFor plans one service. p has the steps of its dependencies.
func (p plan) stepFor(s *clusterState, want api.ReleaseService, forced bool) step {
	there := s.service(want.Spec.Name)
	if there == nil {
		return step{Action: create, ReleaseService: want, Reasons: diffRoutes(swarm.ServiceSpec{}, want.Spec)}
	}

	why := p.whyRestart(s, there, want)
	if forced {
		why = "the command asks for it"
	}
	want.Spec = succeeding(there.Spec, want.Spec, why != "")

	switch changes := diff(s.withNetworkNames(there.Spec), want.Spec); {
	case modeOf(there.Spec) != modeOf(want.Spec):
		return step{Action: replace, ReleaseService: want, Reasons: changes, ReplacesContainers: true}
	case len(changes) > 0:
		return step{Action: update, ReleaseService: want, Reasons: changes, ReplacesContainers: len(diff(s.containersOf(there.Spec), s.containersOf(want.Spec))) > 0}
	case why != "":
		return step{Action: restart, ReleaseService: want, Reasons: []string{why}}
	}
	return step{Action: keep, ReleaseService: want}
}

// containersOf returns the part of a spec that its containers are made from.
func (s *clusterState) containersOf(spec swarm.ServiceSpec) swarm.ServiceSpec {
	return s.withNetworkNames(swarm.ServiceSpec{TaskTemplate: spec.TaskTemplate, EndpointSpec: spec.EndpointSpec})
}

// whyRestart says why a service needs new replicas even if its containers' settings stay, or returns "".
func (p plan) whyRestart(s *clusterState, there *swarm.Service, want api.ReleaseService) string {
	if s.replicaCounts[there.ID].Stopped || isPaused(there) {
		return "it has failed or stopped"
	}

	// Specs are compared by their files' names, and secret update gives a name other content.
	c := there.Spec.TaskTemplate.ContainerSpec
	for _, r := range c.Secrets {
		if id := idOf(s.secrets, r.SecretName); id != "" && id != r.SecretID {
			return "secret " + r.SecretName + " has newer content"
		}
	}
	for _, r := range c.Configs {
		if id := idOf(s.configs, r.ConfigName); id != "" && id != r.ConfigID {
			return "config " + r.ConfigName + " has newer content"
		}
	}

	for _, d := range want.DependsOn {
		if on := p.step(d.Service); d.Restart && on != nil && on.ReplacesContainers {
			return "it depends on " + d.Service
		}
	}
	return ""
}

// succeeding returns a spec with the counters of the one before it, so that they replace the replicas only in a restart.
func succeeding(was, spec swarm.ServiceSpec, restart bool) swarm.ServiceSpec {
	n := restartsOf(was)
	if restart {
		n++
	}

	spec = api.CloneSpec(spec)
	c, labels := spec.TaskTemplate.ContainerSpec, map[string]string{}
	maps.Copy(labels, c.Labels)
	if labels[api.LabelRestarts] = strconv.Itoa(n); n == 0 {
		delete(labels, api.LabelRestarts)
	}

	c.Labels, spec.TaskTemplate.ForceUpdate = labels, was.TaskTemplate.ForceUpdate
	return spec
}

func restartsOf(spec swarm.ServiceSpec) int {
	n, _ := strconv.Atoi(spec.TaskTemplate.ContainerSpec.Labels[api.LabelRestarts]) // most have none
	return n
}

// hasApplied reports whether a step's spec is the one that the daemon hasApplied. A user may have scaled it, as long as a replica is left to prove it.
func (s *clusterState) hasApplied(st step) bool {
	there := s.service(st.Spec.Name)
	if modeOf(there.Spec) == modeOf(st.Spec) && replicasOf(there.Spec) > 0 && !isRolledBack(there) {
		st.Spec.Mode = there.Spec.Mode
	}
	return s.hasSpec(st.Spec) && restartsOf(there.Spec) == restartsOf(st.Spec)
}

func (p plan) step(name string) *step {
	return find(p, func(s *step) bool { return s.Spec.Name == name })
}

// hasChanges reports whether the plan does anything.
func (p plan) hasChanges() bool {
	return slices.ContainsFunc(p, func(s step) bool { return s.Action != keep })
}

// follows reports whether all that a plan changes is still ahead of a rollout.
func (p plan) follows(r *api.StackRollout) bool {
	return !slices.ContainsFunc(p, func(st step) bool {
		v := find(r.Services, func(v *api.ServiceProgress) bool { return v.Service == st.Spec.Name })
		return st.Action != keep && st.Action != remove && (v == nil || v.Begun)
	})
}

// toAPI returns the plan as the API has it.
func (p plan) toAPI() (out []api.PlanStep) {
	for _, st := range p {
		out = append(out, api.PlanStep{
			Service: st.Spec.Name, Action: st.Action, Image: st.Spec.TaskTemplate.ContainerSpec.Image, Why: st.Reasons,
			Renews: st.ReplacesContainers || st.Action == restart,
		})
	}
	return out
}
