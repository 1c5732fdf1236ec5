package snapshot

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// maxReleaseCopies is how many snapshots a release takes at once. More would compete for the disk, and lengthen their writers' pauses.
const maxReleaseCopies = 4

// CopyBeforeRelease takes a snapshot of each volume that one of the schedules names, and that a replica is or was bound to. After an error
// it returns the snapshots taken so far.
func (c *Coordinator) CopyBeforeRelease(ctx context.Context, schedules []object.Schedule) ([]api.VolumeCopy, error) {
	v, err := c.loadViewWithStacks(ctx, store.ReadFromLeader)
	if err != nil {
		return nil, err
	}

	byVolume := map[string]object.Schedule{}
	for _, sched := range schedules {
		byVolume[sched.Volume] = sched
	}
	instances := xslices.Filter(v.instances(), func(inst instance) bool {
		_, isNamed := byVolume[inst.Name]
		return isNamed && slices.ContainsFunc(v.bindingsOf(inst.lineage()), func(b *object.Binding) bool { return b.Node == inst.node.ID })
	})
	for _, inst := range instances {
		if !transfer.IsUp(inst.node) {
			// The release would change the data as soon as the host is back. The rollout retries this error for a while.
			return nil, apierror.Unavailable("cannot copy %s: %s is down", inst.Name, inst.node.Name())
		}
	}

	groups := v.independentGroups(instances)
	copies := make([][]api.VolumeCopy, len(groups))
	var g errgroup.Group
	g.SetLimit(maxReleaseCopies)
	for i, group := range groups {
		g.Go(func() (err error) {
			copies[i], err = c.copyInTurn(ctx, v, group, byVolume)
			return err
		})
	}
	err = g.Wait()
	return slices.Concat(copies...), err
}

// independentGroups divides volumes so that the snapshots of two groups have no volume in common, and pause different writers.
func (v *view) independentGroups(instances []instance) (groups [][]instance) {
	volumesOf := map[lineage][]string{}
	for _, inst := range instances {
		volumesOf[inst.lineage()] = v.volumeGroup(inst)
	}

	for _, inst := range instances {
		sharesSnapshot := func(other instance) bool {
			isInOwn := func(name string) bool { return slices.Contains(volumesOf[inst.lineage()], name) }
			return other.node.ID == inst.node.ID && slices.ContainsFunc(volumesOf[other.lineage()], isInOwn)
		}
		var related []instance
		var unrelated [][]instance
		for _, group := range groups {
			if slices.ContainsFunc(group, sharesSnapshot) {
				related = append(related, group...)
			} else {
				unrelated = append(unrelated, group)
			}
		}
		groups = append(unrelated, append(related, inst))
	}
	return groups
}

// copyInTurn takes the snapshots of some volumes, one after the other. schedules are by volume name.
func (c *Coordinator) copyInTurn(
	ctx context.Context, v *view, instances []instance, schedules map[string]object.Schedule,
) ([]api.VolumeCopy, error) {
	var copies []api.VolumeCopy
	taken := map[lineage]api.VolumeCopy{} // one snapshot can have several of the volumes
	for _, inst := range instances {
		if _, isTaken := taken[inst.lineage()]; !isTaken {
			result, host, err := c.takeReleaseSnapshot(ctx, v, inst, schedules[inst.Name])
			if err != nil {
				// As a conflict, the rollout does not retry it. Each attempt may pause the writers.
				return copies, apierror.Conflict("%s", untrusted.Clip(apierror.Sentence(err), maxFailureLength))
			}
			for _, name := range result.names {
				taken[instanceOn(inst.node, name).lineage()] = api.VolumeCopy{ID: result.id, Volume: name, Time: result.capture.Time, Host: host}
			}
		}
		if snap, isTaken := taken[inst.lineage()]; isTaken {
			copies = append(copies, snap)
		}
	}
	return copies, nil
}

func (c *Coordinator) takeReleaseSnapshot(
	ctx context.Context, v *view, inst instance, sched object.Schedule,
) (result snapshotResult, hostname string, err error) {
	if present := v.scheduleOf(inst); present != nil {
		sched.Local = present.Local
	}
	job, _ := v.planSnapshot(inst, &sched) // it fails only to find a backup host
	job.reason = api.CopyRelease
	return c.runWithFallback(ctx, v, job)
}
