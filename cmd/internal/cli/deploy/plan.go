package deploy

import (
	"maps"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/swarm"
)

// action is what a plan does with a service.
type action string

const (
	keep    action = "keep"
	create  action = "create"
	update  action = "update"
	restart action = "restart" // the same spec, with new replicas
	replace action = "replace" // removed and created, because a service's mode cannot change
	remove  action = "remove"
)

// labelRestarts is a container label that counts up to get new replicas. A forced update would also move the image with its tag.
const labelRestarts = "io.minictl.deploy.restarts"

// step is the plan for one service.
type step struct {
	action action
	service
	why []string
	// early is set for a removal that frees a port for another service. Others wait until the deploy has succeeded.
	early bool
}

type plan []step

// newPlan returns the steps from a stack to a release. Of the services that the release lacks, it removes those in unwanted.
func newPlan(s *stack, r *release, unwanted []string) (p plan) {
	for _, want := range r.Services {
		p = append(p, p.stepFor(s, want))
	}

	for _, v := range s.own() {
		if r.service(v.Spec.Name) == nil && slices.Contains(unwanted, v.Spec.Name) {
			early := slices.ContainsFunc(r.Services, func(want service) bool { return sharedPort(v.Spec, want.Spec) != nil })
			p = append(p, step{action: remove, service: service{Spec: v.Spec}, early: early})
			if early {
				p[len(p)-1].why = []string{"before all else, to free its port, which is closed until its successor runs"}
			}
		}
	}
	return p
}

// stepFor plans one service. p has the steps of its dependencies.
func (p plan) stepFor(s *stack, want service) step {
	there := s.service(want.Spec.Name)
	if there == nil {
		return step{action: create, service: want}
	}

	why := p.whyRestart(s, there, want)
	want.Spec = succeeding(there.Spec, want.Spec, why != "")

	switch changes := diff(s.byName(there.Spec), want.Spec); {
	case modeOf(there.Spec) != modeOf(want.Spec):
		return step{action: replace, service: want, why: changes}
	case len(changes) > 0:
		return step{action: update, service: want, why: changes}
	case why != "":
		return step{action: restart, service: want, why: []string{why}}
	}
	return step{action: keep, service: want}
}

// whyRestart says why a service needs new replicas even if its containers' settings stay, or returns "".
func (p plan) whyRestart(s *stack, there *swarm.Service, want service) string {
	if countOf(there, s.tasksOf(there)).stopped || paused(there) {
		return "it has failed or stopped"
	}

	for _, d := range want.DependsOn {
		if on := p.step(d.Service); d.Restart && on != nil && on.action != keep {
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

	spec = clone(spec)
	c, labels := spec.TaskTemplate.ContainerSpec, map[string]string{}
	maps.Copy(labels, c.Labels)
	if labels[labelRestarts] = strconv.Itoa(n); n == 0 {
		delete(labels, labelRestarts)
	}

	c.Labels, spec.TaskTemplate.ForceUpdate = labels, was.TaskTemplate.ForceUpdate
	return spec
}

func restartsOf(spec swarm.ServiceSpec) int {
	n, _ := strconv.Atoi(spec.TaskTemplate.ContainerSpec.Labels[labelRestarts]) // most have none
	return n
}

// has reports whether a step's spec is the one that the daemon has.
func (s *stack) has(st step) bool {
	there := s.service(st.Spec.Name)
	return there != nil && restartsOf(there.Spec) == restartsOf(st.Spec) && len(diff(s.byName(there.Spec), st.Spec)) == 0
}

func (p plan) step(name string) *step {
	return find(p, func(s *step) bool { return s.Spec.Name == name })
}

// changes reports whether the plan does anything.
func (p plan) changes() bool {
	return slices.ContainsFunc(p, func(s step) bool { return s.action != keep })
}

// withoutOneShots returns r without the services that run to completion. Going back must not repeat an old migration.
func withoutOneShots(s *stack, r *release) (_ *release, left []string) {
	out := *r
	out.Services = slices.DeleteFunc(slices.Clone(r.Services), func(want service) bool {
		there := s.service(want.Spec.Name)
		once := isJob(want.Spec) || there != nil && countOf(there, s.tasksOf(there)).completed > 0
		if once && (there == nil || len(diff(s.byName(there.Spec), want.Spec)) > 0) {
			left = append(left, want.Spec.Name)
		}
		return once
	})
	return &out, left
}

// wayBack returns what to restore if a plan fails: the services that it changes or removes, as they are now. It leaves out what
// may be a one-shot service that has failed, which would only fail again.
func wayBack(s *stack, p plan) *release {
	back, _ := withoutOneShots(s, s.running())
	back.Services = slices.DeleteFunc(back.Services, func(v service) bool {
		st, there := p.step(v.Spec.Name), s.service(v.Spec.Name)
		stopped := countOf(there, s.tasksOf(there)).stopped
		return st == nil || st.action == keep || stopped && (st.action == restart || mayComplete(v.Spec))
	})
	return back
}

// absent returns the names of the services that from has and to lacks.
func absent(from, to *release) (names []string) {
	for _, s := range from.Services {
		if to.service(s.Spec.Name) == nil {
			names = append(names, s.Spec.Name)
		}
	}
	return names
}

// sharedPort returns a port that both services publish on all hosts, or nil.
func sharedPort(a, b swarm.ServiceSpec) *swarm.PortConfig {
	public := func(p swarm.PortConfig) swarm.PortConfig {
		return swarm.PortConfig{Protocol: p.Protocol, PublishedPort: p.PublishedPort}
	}

	taken := map[swarm.PortConfig]swarm.PortConfigPublishMode{}
	for _, p := range portsOf(a) {
		taken[public(p)] = p.PublishMode
	}

	const ingress = swarm.PortConfigPublishModeIngress
	return find(portsOf(b), func(p *swarm.PortConfig) bool {
		mode, both := taken[public(*p)]
		return both && p.PublishedPort != 0 && (mode == ingress || p.PublishMode == ingress)
	})
}
