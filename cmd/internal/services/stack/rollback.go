package stack

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// rollbackPlan is what is done if a plan fails.
type rollbackPlan struct {
	Site    api.StackSite        `json:",omitzero"`
	Restore []api.ReleaseService `json:",omitempty"`
	Remove  []string             `json:",omitempty"`
	// OneShots are restored without being run; see halt.
	OneShots []api.ReleaseService `json:",omitempty"`
}

// withInheritedServices makes a plan answer for the services that differ from the last release that succeeded, which may be nil. A release
// that was superseded or has failed has left them so.
func (p plan) withInheritedServices(s *clusterState, proven *api.ReleaseSpec) plan {
	for _, v := range s.ownServices() {
		spec := s.withNetworkNames(v.Spec)
		if was := proven.Service(spec.Name); was != nil && s.hasSpec(was.Spec) {
			continue
		}

		if p.step(spec.Name) == nil {
			p = append(p, step{Action: keep, ReleaseService: api.ReleaseService{Spec: spec}, ID: v.ID})
		}
		p.step(spec.Name).Inherited = true
	}
	return p
}

// newRollbackPlan returns the way from a plan back to a baseline. What had failed and may be a one-shot service counts as one, since it
// would only fail again.
func newRollbackPlan(s *clusterState, p plan, baseline *api.ReleaseSpec) (back rollbackPlan) {
	for _, v := range baseline.Services {
		st, there := p.step(v.Spec.Name), s.service(v.Spec.Name)
		switch {
		case there != nil && (st == nil || !st.isResponsible()):
		case s.oneShot(v), there != nil && !st.Inherited && s.replicaCounts[there.ID].Stopped && (st.Action == restart || mayComplete(v.Spec)):
			back.OneShots = append(back.OneShots, v)
		default:
			back.Restore = append(back.Restore, v)
		}
	}

	for _, st := range p {
		if baseline.Service(st.Spec.Name) == nil {
			back.Remove = append(back.Remove, st.Spec.Name)
		}
	}
	return back
}

// plan returns the steps that undo a failed rollout. A service that it has not touched stays, and one that a user has removed stays away.
func (b rollbackPlan) plan(s *clusterState, failed *rollout) plan {
	r := &api.ReleaseSpec{}
	for _, v := range b.OneShots {
		p := failed.progressOf(v.Spec.Name)
		r.Services = append(r.Services, s.halt(v, p != nil && p.failed != nil)...)
	}

	for _, v := range b.Restore {
		p, gone := failed.progressOf(v.Spec.Name), s.service(v.Spec.Name) == nil
		switch {
		case gone && slices.Contains(failed.orphans, v.Spec.Name) && failed.fatalError() != nil: // the rollout has not come that far
		case p == nil, gone && (p.Action == replace || p.Action == create), !gone && (p.begun || p.FreedPorts != nil || p.HandsOverRoutes || p.Inherited):
			r.Services = append(r.Services, v)
		}
	}
	return newPlan(s, r, b.Remove)
}

// withOneShotsStopped returns a release as a rollback applies it, and names the one-shot services in which it differs from the stack.
func withOneShotsStopped(s *clusterState, r *api.ReleaseSpec) (_ *api.ReleaseSpec, left []string) {
	out := *r
	out.Services = nil
	for _, want := range r.Services {
		if !s.oneShot(want) {
			out.Services = append(out.Services, want)
			continue
		}

		if out.Services = append(out.Services, s.halt(want, false)...); !s.hasSpec(want.Spec) {
			left = append(left, want.Spec.Name)
		}
	}
	return &out, left
}

// oneShot reports whether a service runs once, to completion. Unless it is a job, only what has become of it tells.
func (s *clusterState) oneShot(v api.ReleaseService) bool {
	if api.Scheduled(&v.Spec) {
		return false
	}

	there := s.service(v.Spec.Name)
	return api.IsJob(v.Spec) || there != nil && !api.Periodic(v.Spec.TaskTemplate) &&
		(s.replicaCounts[there.ID].Completed > 0 || there.Spec.Labels[api.LabelStopped] == "true" && mayComplete(v.Spec))
}

// halt returns a one-shot service as going back leaves it: with its former spec, so that nothing can start the later one, and
// stopped, because an old migration must not be repeated. It returns none if that needs no change, or would cut a run short.
func (s *clusterState) halt(v api.ReleaseService, failed bool) []api.ReleaseService {
	there := s.service(v.Spec.Name)
	if there == nil {
		return nil
	}

	count := s.replicaCounts[there.ID]
	if busy := !count.Whole() && !count.Stopped && len(count.Restarts) == 0; !failed && (busy || s.hasSpec(v.Spec)) {
		return nil
	}

	spec := api.CloneSpec(v.Spec)
	spec.Labels[api.LabelStopped] = "true"
	return []api.ReleaseService{{Spec: spec}}
}

// hasSpec reports whether the stack has a service with a spec.
func (s *clusterState) hasSpec(spec swarm.ServiceSpec) bool {
	there := s.service(spec.Name)
	return there != nil && len(diff(s.withNetworkNames(there.Spec), spec)) == 0
}

// missingServices returns the names of the services that from has and to lacks.
func missingServices(from, to *api.ReleaseSpec) (names []string) {
	for _, s := range from.Services {
		if to.Service(s.Spec.Name) == nil {
			names = append(names, s.Spec.Name)
		}
	}
	return names
}
