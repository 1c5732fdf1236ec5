package stack

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// An automatic rollback neither interrupts nor downgrades work on data. A replica that is still starting may be importing or
// migrating, which many programs do not resume. One that has become ready on a new image may have converted its files, which the
// earlier image then refuses. This file takes the steps for such services out of a rollback's plan.
//
// An image that a deploy has built is the user's own code, and goes back with the rest of its release.

// dataGuard decides which services a rollback keeps. It is stored with the rollback's plan, and applied before each step, because
// a replica may start on its data while the rollback is under way.
type dataGuard struct {
	// BuiltImages are those of the services' images that a deploy has built.
	BuiltImages []string `json:",omitempty"`
	// Crashing names the services that have failed by exiting. They go back, although they are starting most of the time.
	Crashing []string `json:",omitempty"`
	// Kept holds the services whose steps have been taken out of the plan.
	Kept []keptService `json:",omitempty"`
}

// keptService is a service that a rollback leaves as the failed release has left it.
type keptService struct {
	Name string
	Why  string // a sentence about the service, without its subject
}

func newDataGuard(state *clusterState, h *history, failed *rollout) *dataGuard {
	return &dataGuard{BuiltImages: h.builtImagesOf(state), Crashing: failed.crashingServices()}
}

// builtImagesOf returns those of the services' present images that a stored release lists as built.
func (h *history) builtImagesOf(state *clusterState) (refs []string) {
	for _, service := range state.runningRelease().Services {
		for _, release := range h.specs {
			if isBuilt(release, service.Image()) {
				refs = append(refs, service.Image())
			}
		}
	}
	return sortedUnique(refs)
}

func isBuilt(release *api.ReleaseSpec, ref string) bool {
	img := release.Image(ref)
	return img != nil && img.IsBuilt()
}

// crashingServices returns the names of the services that have failed because a replica has exited.
func (r *rollout) crashingServices() (names []string) {
	exitCodes := []api.VerdictCode{api.VerdictCrashLoop, api.VerdictStopped, api.VerdictPaused}
	for _, p := range r.services {
		if p.failed != nil && slices.Contains(exitCodes, p.failed.code) {
			names = append(names, p.Spec.Name)
		}
	}
	return names
}

// apply returns a rollback's steps without those that must not be taken, and records their services in g.Kept. hasBegun reports
// whether the named service's step has been applied already.
func (g *dataGuard) apply(state *clusterState, steps plan, hasBegun func(name string) bool) plan {
	for _, reasonToKeep := range []func(*clusterState, plan, step) string{g.protectsData, g.protectsKeptService} {
		var remaining plan
		for _, st := range steps {
			why := ""
			if st.Action != keep && !hasBegun(st.Spec.Name) {
				why = reasonToKeep(state, steps, st)
			}
			if why == "" {
				remaining = append(remaining, st)
			} else {
				g.Kept = append(g.Kept, keptService{Name: st.Spec.Name, Why: why})
			}
		}
		steps = remaining
	}
	return steps
}

// protectsData says why a step would interrupt or downgrade its service's work on data, or returns "".
func (g *dataGuard) protectsData(state *clusterState, steps plan, st step) string {
	current := state.service(st.Spec.Name)
	if current == nil || !state.stopsReplicas(st) {
		return ""
	}
	if g.isStartingOnData(state, current.Spec.Name) {
		return "was not rolled back, because it was still starting on its data"
	}

	image := imageOfSpec(current.Spec)
	if slices.Contains(g.Crashing, st.Spec.Name) || slices.Contains(g.BuiltImages, image) || !state.isReadyOnData(current) {
		return ""
	}
	keepsImage := "keeps the image " + api.ShortImage(image) + ", because it has become ready on its data, and the earlier image " +
		"may be unable to read that now"
	if st.Action != remove {
		if st.Image() == image {
			return ""
		}
		return keepsImage
	}

	// The failed release has created the service, perhaps in place of another one.
	successors := xslices.Filter(steps, func(other step) bool { return state.takesOver(other, current.Spec) })
	isDowngrade := func(successor step) bool {
		return successor.Image() != image && sharesData(successor.Spec, current.Spec)
	}
	switch {
	case len(successors) == 0:
		return "is new and was not removed, because it has begun to work on its data"
	case slices.ContainsFunc(successors, isDowngrade):
		return keepsImage
	}
	return ""
}

// protectsKeptService says why a step cannot be taken while the services in g.Kept stay as they are, or returns "".
func (g *dataGuard) protectsKeptService(state *clusterState, _ plan, st step) string {
	for _, kept := range g.Kept {
		current := state.service(kept.Name)
		switch {
		case current == nil:
		case state.takesOver(st, current.Spec):
			return "was not rolled back, because " + kept.Name + " has taken over its data, port, name or route"
		case slices.Contains(st.TakesTurnsWith, kept.Name) && !state.hasReadyReplica(kept.Name):
			return "was not rolled back, because its database is without " + kept.Name + " already"
		}
	}
	return ""
}

// isStartingOnData reports whether the named service has a replica that must not be interrupted.
func (g *dataGuard) isStartingOnData(state *clusterState, name string) bool {
	return state.isStartingOnData(name) && !slices.Contains(g.Crashing, name)
}

func (s *clusterState) isStartingOnData(name string) bool {
	service := s.service(name)
	return service != nil && s.replicaCounts[service.ID].StartingOnData
}

// isReadyOnData reports whether a service has data, and a replica that has become ready with the service's present image. That
// replica may have turned unhealthy since.
func (s *clusterState) isReadyOnData(service *swarm.Service) bool {
	return hasData(service.Spec) && slices.ContainsFunc(s.tasksOf(service), func(task *object.Task) bool {
		return task.State() == swarm.TaskStateRunning && task.Spec.ContainerSpec.Image == imageOfSpec(service.Spec)
	})
}

// stopsReplicas reports whether a step ends replicas of its service, which must exist.
func (s *clusterState) stopsReplicas(st step) bool {
	current := s.service(st.Spec.Name).Spec
	if st.Action != update {
		return st.Action != keep
	}

	changesContainers := len(diff(s.containerSettings(current), s.containerSettings(st.Spec))) > 0
	scalesDown := replicasOf(st.Spec) < replicasOf(current) || st.Spec.Labels[api.LabelStopped] != ""
	return changesContainers || scalesDown || s.forcesRestart(&st)
}

// takesOver reports whether a step needs something that only one service can have, and that holder has now.
func (s *clusterState) takesOver(st step, holder swarm.ServiceSpec) bool {
	if st.Action == remove || st.Spec.Name == holder.Name {
		return false
	}
	held := exclusiveResourcesOf(holder)
	isHeld := func(resource exclusiveResource) bool { return containsResource(held, resource.name) }
	return slices.ContainsFunc(s.acquiredResources(st.Spec), isHeld) || losesRoutesTo(holder, st.Spec)
}

func sharesData(a, b swarm.ServiceSpec) bool {
	return slices.ContainsFunc(exclusiveResourcesOf(a), func(resource exclusiveResource) bool {
		return resource.isData() && containsResource(exclusiveResourcesOf(b), resource.name)
	})
}

// hasData reports whether a service's replicas write to storage that outlasts them. A job has rules of its own: see oneshot.go.
func hasData(spec swarm.ServiceSpec) bool {
	service := serviceFromSpec(spec)
	writes := len(volumebinding.Writable(volumebinding.Example(service, 1))) > 0 || service.Options.SharesData
	return writes && !api.IsJob(spec) && !volumebinding.HasDisposableData(&spec)
}

func imageOfSpec(spec swarm.ServiceSpec) string { return spec.TaskTemplate.ContainerSpec.Image }

// withUpgradedServices returns a copy of the last successful release in which a service has its present spec, if a later release
// has given it a pulled image that works on its data. A rollback to the result does not downgrade that service.
func (h *history) withUpgradedServices(state *clusterState, release api.ReleaseSpec) *api.ReleaseSpec {
	builtImages := h.builtImagesOf(state)
	release.Services = slices.Clone(release.Services)
	for i, deployed := range release.Services {
		current := state.service(deployed.Spec.Name)
		if current == nil {
			continue
		}
		image := imageOfSpec(current.Spec)
		worksOnData := state.isReadyOnData(current) || state.isStartingOnData(current.Spec.Name)
		if worksOnData && image != deployed.Image() && !slices.Contains(builtImages, image) {
			release.Services[i].Spec = state.withNetworkNames(current.Spec)
		}
	}
	return &release
}

// upgradedServices returns the names of the services with data to which the deployment gives another pulled image.
func (d *deployment) upgradedServices() (names []string) {
	for _, st := range d.steps {
		current := d.state.service(st.Spec.Name)
		changesImage := current != nil && st.Action != remove && imageOfSpec(current.Spec) != st.Image()
		if changesImage && hasData(st.Spec) && !isBuilt(d.target.release, st.Image()) {
			names = append(names, st.Spec.Name)
		}
	}
	return names
}

// explainRisksToData marks the steps that do, at a user's command, what an automatic rollback would not do.
func (d *deployment) explainRisksToData() {
	if isRollbackRequest(d.req) {
		for _, name := range d.upgradedServices() {
			st := d.steps.step(name)
			st.Reasons = append(st.Reasons, "if that is a downgrade, the image may be unable to read the present data")
		}
	}
	for i, st := range d.steps {
		if d.state.isStartingOnData(st.Spec.Name) && d.state.stopsReplicas(st) {
			d.steps[i].Reasons = append(st.Reasons, "interrupts a replica that is still starting, and may be importing or migrating its data")
		}
	}
}
