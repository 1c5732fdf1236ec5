package stack

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/checks"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/image"
)

// This file reads the inputs of the packages planning and checks.

// planCopies adds to a deployment what concerns copies of volumes. Its steps must be planned.
func (s *Stacks) planCopies(ctx context.Context, d *planning.Deployment) error {
	if planning.IsRollbackRequest(d.Req) {
		d.Target.Notes = append(d.Target.Notes, planning.NotesOnData(d.State, d.Steps, planning.CopiesSince(d.History, d.Target.RollbackTo))...)
	}

	schedules, err := s.cluster().Schedules(ctx)
	if err != nil {
		return err
	}
	d.PlanSchedules(schedules)
	if d.Req.SkipCopy {
		return nil
	}

	bindings, err := object.Bindings(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return err
	}
	for _, sched := range d.Target.Release.Schedules {
		if old, exists := schedules[sched.Volume]; exists {
			sched.Keep = old.Keep // the release may yet fail
		}
		schedules[sched.Volume] = sched
	}
	maps.DeleteFunc(schedules, func(name string, _ api.CopySchedule) bool {
		own := xslices.Filter(bindings, func(b *object.Binding) bool { return b.Volume == name })
		isDown := slices.ContainsFunc(own, func(b *object.Binding) bool {
			return !slices.ContainsFunc(d.State.Nodes, func(n swarm.Node) bool { return n.ID == b.Node && n.Status.State == swarm.NodeStateReady })
		})
		// One lost member of a database must not block the application's releases.
		isSkipped := isDown && !slices.ContainsFunc(d.Steps, func(st planning.Step) bool { return d.IsMeantToChangeData(st, name) })
		if isSkipped && slices.ContainsFunc(d.Steps, func(st planning.Step) bool { return d.MayChangeData(st, name) }) {
			d.Target.Notes = append(d.Target.Notes, "volume "+name+" gets no copy before this release, because its host is down")
		}
		return len(own) == 0 || isSkipped
	})
	d.CopyFirst = d.NewCopyPlan(schedules)
	return nil
}

// loadDataInventory reads the inventory for one stack.
func (s *Stacks) loadDataInventory(ctx context.Context, state *planning.State, h *records.History) (checks.DataInventory, error) {
	bindState, err := s.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err != nil {
		return checks.DataInventory{}, err
	}

	var former []api.ReleaseService
	for _, release := range slices.Backward(h.Releases) {
		if spec := h.Specs[release.Number]; spec != nil && release.State == api.ReleaseDeployed {
			former = append(former, spec.Services...)
		}
	}
	for _, spec := range h.Left {
		former = append(former, api.ReleaseService{Spec: spec})
	}

	return checks.DataInventory{
		Site:           h.StackSite,
		Services:       bindState.Services,
		FormerServices: former,
		Nodes:          bindState.Nodes,
		Bindings:       bindState.Bindings,
		LastHosts:      state.LastHosts(),
	}, nil
}

// findMovedVolumes compares the images that a plan replaces with their successors.
func (s *Stacks) findMovedVolumes(
	ctx context.Context, inv checks.DataInventory, p planning.Plan, req api.StackDeploy,
) map[string][]volumebinding.VolumeMove {
	moved := map[string][]volumebinding.VolumeMove{}
	for _, st := range p {
		name := st.Spec.Name
		was := inv.LastKnownService(name)
		if was != nil && st.Action != api.ActionRemove && !slices.Contains(req.UnknownImageServices, name) {
			moved[name] = s.Services.MovedVolumes(ctx, was, st.Spec, req.Auth[name])
		}
	}
	return moved
}

// chooseTagTime returns the tag time for a release's new images. That is the current time, moved forward if necessary to
// come after every time that the cluster has recorded for those tags. previous may be nil.
func (s *Stacks) chooseTagTime(ctx context.Context, release, previous *api.ReleaseSpec) time.Time {
	images := planning.WithImageTags(*release, previous, time.Now()).Images
	knownTimes := make([]time.Time, len(images))

	var lookups sync.WaitGroup
	for i, img := range images {
		isNew := previous == nil || previous.Image(img.Ref) == nil
		if isNew && s.LatestTagTime != nil {
			lookups.Go(func() { knownTimes[i] = s.LatestTagTime(ctx, image.TagOf(img.Ref), img.IsBuilt()) })
		} else {
			knownTimes[i] = img.Since
		}
	}
	lookups.Wait()

	return image.After(time.Now(), knownTimes...).UTC()
}

// freeNameWithoutVolumes lets any project have a removed stack's name if the volumes are gone too, as after volume rm or prune.
func (s *Stacks) freeNameWithoutVolumes(ctx context.Context, d *planning.Deployment) error {
	if !d.History.OnlyNamesProject() {
		return nil
	}
	bindState, err := s.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err == nil && !d.FindsVolumesOn(bindState.Nodes) {
		d.History.StackSite = api.StackSite{}
		d.Req.IsOtherProject = false
	}
	return err
}

// checkImagesExist refuses a rollback to a release whose built or uploaded images are gone, as when the hosts were short of disk space.
func (s *Stacks) checkImagesExist(ctx context.Context, state *planning.State, target planning.Target) error {
	if target.RollbackTo == 0 || s.IsImageLost == nil {
		return nil
	}

	var inUse, needed []string
	for _, service := range state.OwnServices() {
		inUse = append(inUse, api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec)...)
	}
	for _, service := range target.ToApply.Services {
		needed = append(needed, api.ImagesOf(service.Spec.TaskTemplate.ContainerSpec)...)
	}

	built := target.Release.BuiltImages()
	for _, ref := range needed {
		if slices.Contains(built, ref) && !slices.Contains(inUse, ref) && s.IsImageLost(ctx, ref) {
			return apierror.Conflict("no host has the image %s of release %d any more, perhaps for lack of disk space: "+
				"choose a later release from minictl stack history %s, or deploy that version's files again", api.ShortImage(ref), target.RollbackTo, state.Name)
		}
	}
	return nil
}

// takeBaseline returns the routes that must still answer after a deploy: the stack's own, and its users'. A rollback has none.
func (s *Stacks) takeBaseline(ctx context.Context, stackName string, req api.StackDeploy) verdict.Baseline {
	if planning.IsRollbackRequest(req) {
		return nil
	}
	state, err := s.cluster().Load(ctx, stackName)
	if err != nil {
		return nil // planning reads the state again, and reports the error
	}
	return s.Services.Prober().TakeBaseline(ctx, append(state.OwnSpecs(), specsOfUsers(ctx, state)...)...)
}

// upgradesDatabase reports whether a plan gives a new image to a service that writes data, and that image is no routed service's.
// A database may count as ready while it still converts its files, and its clients give errors until then.
func upgradesDatabase(state *planning.State, steps planning.Plan) bool {
	routedImages := map[string]bool{}
	for _, st := range steps {
		if len(routing.Of(st.Spec)) > 0 {
			routedImages[st.Spec.TaskTemplate.ContainerSpec.Image] = true
		}
	}

	return slices.ContainsFunc(steps, func(st planning.Step) bool {
		current := state.Service(st.Spec.Name)
		if current == nil || st.Action == api.ActionRemove {
			return false
		}
		container := st.Spec.TaskTemplate.ContainerSpec
		writesData := slices.ContainsFunc(container.Mounts, func(m mount.Mount) bool { return !m.ReadOnly && m.Type != mount.TypeTmpfs })
		return writesData && container.Image != current.Spec.TaskTemplate.ContainerSpec.Image && !routedImages[container.Image]
	})
}

// loadRollbackPlan returns how a stack's active rollout would be undone. It returns nil if there is none, or its plan is damaged.
func (s *Stacks) loadRollbackPlan(ctx context.Context, name string) *planning.RollbackPlan {
	pair, exists, err := store.Get(ctx, s.store(), records.KeyRolloutPlan+name, store.ReadLocal)
	if err != nil || !exists {
		return nil
	}
	stored, err := object.Unpack[planning.RolloutPlan](pair.Value)
	if err != nil {
		return nil
	}
	return stored.Rollback
}
