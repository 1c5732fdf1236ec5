package planning

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// An automatic rollback neither interrupts nor downgrades work on data. A replica that is still starting may be importing or
// migrating, which many programs do not resume. One that has become ready on a new image may have converted its files, which the
// earlier image then refuses. This file takes the steps for such services out of a rollback's plan.
//
// An image that a deploy has built is the user's own code, and goes back with the rest of its release.

// DataGuard decides which services a rollback keeps. It is stored with the rollback's plan, and applied before each step, because
// a replica may start on its data while the rollback is under way.
type DataGuard struct {
	// BuiltImages are those of the services' images that a deploy has built.
	BuiltImages []string `json:",omitempty"`
	// Crashing names the services that have failed by exiting. They go back, although they are starting most of the time.
	Crashing []string `json:",omitempty"`
	// Kept holds the services whose steps have been taken out of the plan.
	Kept []KeptService `json:",omitempty"`
}

// KeptService is a service that a rollback leaves as the failed release has left it.
type KeptService struct {
	Name string
	Why  string // a sentence about the service, without its subject
}

// NewDataGuard returns the guard for the rollback of a rollout that has failed.
func NewDataGuard(state *State, h *records.History, failed *Rollout) *DataGuard {
	return &DataGuard{BuiltImages: builtImagesOf(h, state), Crashing: failed.CrashingServices()}
}

// builtImagesOf returns those of the services' present images that a stored release lists as built.
func builtImagesOf(h *records.History, state *State) (refs []string) {
	for _, service := range state.RunningRelease().Services {
		for _, release := range h.Specs {
			if isBuilt(release, service.Image()) {
				refs = append(refs, service.Image())
			}
		}
	}
	return xslices.SortedUnique(refs)
}

func isBuilt(release *api.ReleaseSpec, ref string) bool {
	img := release.Image(ref)
	return img != nil && img.IsBuilt()
}

// CrashingServices returns the names of the services that have failed because a replica has exited.
func (r *Rollout) CrashingServices() (names []string) {
	exitCodes := []api.VerdictCode{api.VerdictCrashLoop, api.VerdictStopped, api.VerdictPaused}
	for _, p := range r.Services {
		if p.Failed != nil && slices.Contains(exitCodes, p.Failed.Code) {
			names = append(names, p.Spec.Name)
		}
	}
	return names
}

// Apply returns a rollback's steps without those that must not be taken, and records their services in g.Kept. hasBegun reports
// whether the named service's step has been applied already.
func (g *DataGuard) Apply(state *State, steps Plan, hasBegun func(name string) bool) Plan {
	for _, reasonToKeep := range []func(*State, Plan, Step) string{g.protectsData, g.protectsKeptService} {
		var remaining Plan
		for _, st := range steps {
			why := ""
			if st.Action != keep && !hasBegun(st.Spec.Name) {
				why = reasonToKeep(state, steps, st)
			}
			if why == "" {
				remaining = append(remaining, st)
			} else {
				g.Kept = append(g.Kept, KeptService{Name: st.Spec.Name, Why: why})
			}
		}
		steps = remaining
	}
	return steps
}

// protectsData says why a step would interrupt or downgrade its service's work on data, or returns "".
func (g *DataGuard) protectsData(state *State, steps Plan, st Step) string {
	current := state.Service(st.Spec.Name)
	if current == nil || !state.stopsReplicas(st) {
		return ""
	}
	if g.IsStartingOnData(state, current.Spec.Name) {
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
	successors := xslices.Filter(steps, func(other Step) bool { return state.takesOver(other, current.Spec) })
	isDowngrade := func(successor Step) bool {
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
func (g *DataGuard) protectsKeptService(state *State, _ Plan, st Step) string {
	for _, kept := range g.Kept {
		current := state.Service(kept.Name)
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

// IsStartingOnData reports whether the named service has a replica that must not be interrupted.
func (g *DataGuard) IsStartingOnData(state *State, name string) bool {
	return state.IsStartingOnData(name) && !slices.Contains(g.Crashing, name)
}

// IsStartingOnData reports whether a service has a replica that may be importing or migrating its data.
func (s *State) IsStartingOnData(name string) bool {
	service := s.Service(name)
	return service != nil && s.ReplicaCounts[service.ID].StartingOnData
}

// isReadyOnData reports whether a service has data, and a replica that has become ready with the service's present image. That
// replica may have turned unhealthy since.
func (s *State) isReadyOnData(service *swarm.Service) bool {
	return hasData(service.Spec) && slices.ContainsFunc(s.tasksOf(service), func(task *object.Task) bool {
		return task.State() == swarm.TaskStateRunning && task.Spec.ContainerSpec.Image == imageOfSpec(service.Spec)
	})
}

// stopsReplicas reports whether a step ends replicas of its service, which must exist.
func (s *State) stopsReplicas(st Step) bool {
	current := s.Service(st.Spec.Name).Spec
	if st.Action != update {
		return st.Action != keep
	}

	changesContainers := len(diff(s.containerSettings(current), s.containerSettings(st.Spec))) > 0
	scalesDown := ReplicasOf(st.Spec) < ReplicasOf(current) || st.Spec.Labels[api.LabelStopped] != ""
	return changesContainers || scalesDown || s.forcesRestart(&st)
}

// takesOver reports whether a step needs something that only one service can have, and that holder has now.
func (s *State) takesOver(st Step, holder swarm.ServiceSpec) bool {
	if st.Action == remove || st.Spec.Name == holder.Name {
		return false
	}
	held := newResourceSet(exclusiveResourcesOf(holder))
	isHeld := func(resource exclusiveResource) bool { return held.has(resource.name) }
	return slices.ContainsFunc(s.acquiredResources(st.Spec), isHeld) || losesRoutesTo(holder, st.Spec)
}

func sharesData(a, b swarm.ServiceSpec) bool {
	ofB := newResourceSet(exclusiveResourcesOf(b))
	return slices.ContainsFunc(exclusiveResourcesOf(a), func(resource exclusiveResource) bool {
		return resource.isData() && ofB.has(resource.name)
	})
}

// hasData reports whether a service's replicas write to storage that outlasts them. A job has rules of its own: see oneshot.go.
func hasData(spec swarm.ServiceSpec) bool {
	service := ServiceFromSpec(spec)
	writes := len(volumebinding.Writable(volumebinding.Example(service, 1))) > 0 || service.Options.SharesData
	return writes && !api.IsJob(spec) && !volumebinding.HasDisposableData(&spec)
}

func imageOfSpec(spec swarm.ServiceSpec) string { return spec.TaskTemplate.ContainerSpec.Image }

// withUpgradedServices returns a copy of the last successful release in which a service has its present spec, if a later release
// has given it a pulled image that works on its data. A rollback to the result does not downgrade that service.
func withUpgradedServices(h *records.History, state *State, release api.ReleaseSpec) *api.ReleaseSpec {
	builtImages := builtImagesOf(h, state)
	release.Services = slices.Clone(release.Services)
	for i, deployed := range release.Services {
		current := state.Service(deployed.Spec.Name)
		if current == nil {
			continue
		}
		image := imageOfSpec(current.Spec)
		worksOnData := state.isReadyOnData(current) || state.IsStartingOnData(current.Spec.Name)
		if worksOnData && image != deployed.Image() && !slices.Contains(builtImages, image) {
			release.Services[i].Spec = state.WithNetworkNames(current.Spec)
		}
	}
	return &release
}

// UpgradedServices returns the names of the services with data to which the deployment gives another pulled image.
func (d *Deployment) UpgradedServices() (names []string) {
	for _, st := range d.Steps {
		current := d.State.Service(st.Spec.Name)
		changesImage := current != nil && st.Action != remove && imageOfSpec(current.Spec) != st.Image()
		if changesImage && hasData(st.Spec) && !isBuilt(d.Target.Release, st.Image()) {
			names = append(names, st.Spec.Name)
		}
	}
	return names
}

// ExplainRisksToData marks the steps that do, at a user's command, what an automatic rollback would not do.
func (d *Deployment) ExplainRisksToData() {
	if IsRollbackRequest(d.Req) {
		for _, name := range d.UpgradedServices() {
			st := d.Steps.Step(name)
			st.Reasons = append(st.Reasons, "if that is a downgrade, the image may be unable to read the present data")
		}
	}
	for i, st := range d.Steps {
		if d.State.IsStartingOnData(st.Spec.Name) && d.State.stopsReplicas(st) {
			d.Steps[i].Reasons = append(st.Reasons, "interrupts a replica that is still starting, and may be importing or migrating its data")
		}
	}
}

// DescribeChoices says what a user can do about a service that is still starting on its data.
func DescribeChoices(h *records.History, service api.ReleaseService) string {
	name := service.Spec.Name
	lines := []string{
		name + " is still starting, and is left running, because it may be importing or migrating its data.",
		"To follow it:", "  minictl service logs -f " + name,
		"To go on waiting, and then finish the release:", "  minictl deploy",
	}

	current := h.Current()
	earlier := h.LastDeployedSpec().Service(name)
	switch {
	case current == nil: // the client names stack rm
	case earlier == nil:
		lines = append(lines, "To interrupt and remove it:", "  minictl service rm "+name)
	case !sameVersion(earlier.Spec, service.Spec):
		lines = append(lines, describeWayBack(h, service, current.Number)...)
	}
	return strings.Join(lines, "\n")
}

// describeWayBack returns the lines that take a service back to a release, with its data if that was copied before.
func describeWayBack(h *records.History, service api.ReleaseService, number int) []string {
	rollback := fmt.Sprintf("  minictl stack rollback --to %d %s", number, h.Name)
	copies := xslices.Filter(CopiesSince(h, number), func(c api.VolumeCopy) bool {
		return slices.Contains(WrittenVolumes(service.Spec), c.Volume)
	})
	if len(copies) == 0 {
		return []string{"To interrupt it and go back, although the earlier version may be unable to use the data as it is now:", rollback}
	}

	// The service must not run in between, or the new version would begin its work on the restored data.
	lines := []string{
		"To interrupt it and go back, with its data as of " + copies[0].Time.Format(time.RFC3339) + ":",
		"  minictl compose -p " + h.Name + " stop " + strings.TrimPrefix(service.Spec.Name, h.Name+"_"),
	}
	for _, c := range copies {
		lines = append(lines, "  "+c.RestoreCommand())
	}
	return append(lines, rollback)
}
