package stack

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/image"
)

// This file reads the inputs of the checks and plans in package planning.

// planCopies adds to a deployment what concerns copies of volumes. Its steps must be planned.
func (dp deployPlanner) planCopies(ctx context.Context, d *planning.Deployment) error {
	if planning.IsRollbackRequest(d.Req) {
		d.Target.Notes = append(d.Target.Notes, planning.NotesOnData(d.State, d.Steps, planning.CopiesSince(d.History, d.Target.RollbackTo))...)
	}

	schedules, err := dp.loadSchedules(ctx)
	if err != nil {
		return err
	}
	d.PlanSchedules(schedules)
	if d.Req.SkipCopy {
		return nil
	}

	bindings, err := object.Bindings(ctx, dp.store(), store.ReadLocal)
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
func (dp deployPlanner) loadDataInventory(ctx context.Context, state *planning.State, h *records.History) (planning.DataInventory, error) {
	bindState, err := dp.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err != nil {
		return planning.DataInventory{}, err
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

	return planning.DataInventory{
		Site:           h.StackSite,
		Services:       bindState.Services,
		FormerServices: former,
		Nodes:          bindState.Nodes,
		Bindings:       bindState.Bindings,
		LastHosts:      state.LastHosts(),
	}, nil
}

// findMovedVolumes compares the images that a plan replaces with their successors.
func (dp deployPlanner) findMovedVolumes(
	ctx context.Context, inv planning.DataInventory, p planning.Plan, req api.StackDeploy,
) map[string][]volumebinding.VolumeMove {
	moved := map[string][]volumebinding.VolumeMove{}
	for _, st := range p {
		name := st.Spec.Name
		was := inv.LastKnownService(name)
		if was != nil && st.Action != api.ActionRemove && !slices.Contains(req.UnknownImageServices, name) {
			moved[name] = dp.Services.MovedVolumes(ctx, was, st.Spec, req.Auth[name])
		}
	}
	return moved
}

// chooseTagTime returns the tag time for a release's new images. That is the current time, moved forward if necessary to
// come after every time that the cluster has recorded for those tags. previous may be nil.
func (dp deployPlanner) chooseTagTime(ctx context.Context, release, previous *api.ReleaseSpec) time.Time {
	images := planning.WithImageTags(*release, previous, time.Now()).Images
	knownTimes := make([]time.Time, len(images))

	var lookups sync.WaitGroup
	for i, img := range images {
		isNew := previous == nil || previous.Image(img.Ref) == nil
		if isNew && dp.LatestTagTime != nil {
			lookups.Go(func() { knownTimes[i] = dp.LatestTagTime(ctx, image.TagOf(img.Ref), img.IsBuilt()) })
		} else {
			knownTimes[i] = img.Since
		}
	}
	lookups.Wait()

	return image.After(time.Now(), knownTimes...).UTC()
}

// freeNameWithoutVolumes lets any project have a removed stack's name if the volumes are gone too, as after volume rm or prune.
func (dp deployPlanner) freeNameWithoutVolumes(ctx context.Context, d *planning.Deployment) error {
	if !d.History.OnlyNamesProject() {
		return nil
	}
	bindState, err := dp.Services.Bindings().BindState(ctx, store.ReadLocal)
	if err == nil && !d.FindsVolumesOn(bindState.Nodes) {
		d.History.StackSite = api.StackSite{}
		d.Req.IsOtherProject = false
	}
	return err
}

// checkImagesExist refuses a rollback to a release whose built images are gone, as when the hosts were short of disk space.
func (dp deployPlanner) checkImagesExist(ctx context.Context, state *planning.State, target planning.Target) error {
	if target.RollbackTo == 0 || dp.IsImageLost == nil {
		return nil
	}

	for _, service := range target.ToApply.Services {
		ref := service.Image()
		isInUse := slices.ContainsFunc(state.OwnServices(), func(present swarm.Service) bool { return present.Spec.TaskTemplate.ContainerSpec.Image == ref })
		if img := target.Release.Image(ref); img != nil && img.IsBuilt() && !isInUse && dp.IsImageLost(ctx, ref) {
			return apierror.Conflict("no host has the image %s of release %d any more, perhaps for lack of disk space: "+
				"choose a later release from minictl stack history %s, or deploy that version's files again", api.ShortImage(ref), target.RollbackTo, state.Name)
		}
	}
	return nil
}
