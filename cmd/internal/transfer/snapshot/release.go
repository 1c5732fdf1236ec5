package snapshot

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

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

	var copies []api.VolumeCopy
	taken := map[lineage]api.VolumeCopy{} // one snapshot can have several of the volumes
	for _, inst := range instances {
		if _, isTaken := taken[inst.lineage()]; !isTaken {
			result, host, err := c.takeReleaseSnapshot(ctx, v, inst, byVolume[inst.Name])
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
