package snapshot

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/volume"
)

// This file asks the question of risk.go in advance: could the data still come back if a host left, or were removed or demoted?

// reliance returns ReliesOn and Substitute of api.VolumeCopyStatus. inst has no node if only snapshots are left of the volume.
func (r statusReporter) reliance(inst instance, sched *object.Schedule) (reliesOn, substitute string) {
	trusted := r.view.trustedSnapshotsOf(inst.lineage())
	elsewhere := xslices.Filter(trusted, func(snap object.Snapshot) bool { return snap.Host != inst.node.Name() })
	usable := xslices.Filter(elsewhere, func(snap object.Snapshot) bool { return r.view.riskOf(snap, inst) == "" && !isLate(snap, sched, r.now) })
	if len(elsewhere) == 0 || len(usable) > 1 {
		return "", ""
	}
	// Without a usable snapshot, the newest is the best that there is.
	reliesOn = slices.Concat(usable, elsewhere)[0].Host

	without := *r.view
	without.Nodes = xslices.Filter(r.view.Nodes, func(host object.Node) bool { return host.Name() != reliesOn })
	next, err := without.chooseBackupHost(inst)
	if err != nil || next.ID == inst.node.ID {
		return reliesOn, ""
	}
	return reliesOn, next.Name()
}

// CheckLeave returns an error if a volume relies on the snapshots that this host stores, or if one of them was to stay until removed.
func (c *Coordinator) CheckLeave(ctx context.Context, local *Host) error {
	self := c.cfg.Cluster.Self()
	if self.IsWorker() {
		return local.checkWorkerLeave(self.Name)
	}

	v, err := c.loadViewWithStacks(ctx, store.ReadLocal)
	if err != nil {
		return err
	}
	var names, commands []string
	reporter := statusReporter{view: v, now: time.Now()}
	for _, status := range reporter.rows() {
		// A default schedule ends, or turns to another manager. It needs the volume for that.
		isReplaceable := status.HasDefaultSchedule() && transfer.IsUp(v.nodeByName(status.Host))
		if status.ReliesOn == self.Name && !isReplaceable {
			names = append(names, status.Volume)
			commands = append(commands, status.ReplacementCommand())
		}
	}
	if len(names) == 0 {
		return c.checkLastingSnapshots(ctx, self)
	}
	return apierror.New(errdefs.ErrFailedPrecondition, "%s keeps the only recent copy of %s.\n"+
		"Add --force to go without, or first bring the data to another host:\n    %s",
		self.Name, commaList(names), strings.Join(commands, "\n    "))
}

// checkLastingSnapshots returns an error if only this host has a snapshot that never expires. A snapshot of one of the host's own
// volumes does not count, since the volume leaves too.
func (c *Coordinator) checkLastingSnapshots(ctx context.Context, self cluster.Node) error {
	v, host, err := c.loadHandoverView(ctx, string(self.ID))
	if err != nil || len(v.Nodes) == 1 {
		return err
	}

	var names []string
	for _, snap := range host.Snapshots {
		own := instanceOn(host, snap.Volume)
		isOfOwnVolume := own.isInService() && own.lineage() == lineageOf(snap)
		isElsewhere := slices.ContainsFunc(v.allSnapshots(), func(other object.Snapshot) bool {
			return other.ID == snap.ID && other.Host != host.Name()
		})
		if retention.StaysUntilRemoved(snap) && !isOfOwnVolume && !isElsewhere && !slices.Contains(names, snap.Volume) {
			names = append(names, snap.Volume)
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return apierror.New(errdefs.ErrFailedPrecondition, "%s keeps copies of %s that were to stay until you remove them.\n"+
		"Add --force to go without, or first hand them on:\n    minictl node evacuate %[1]s", self.Name, commaList(names))
}

// checkWorkerLeave counts the snapshots of all other hosts' volumes, because a worker does not know what the rest of the cluster stores.
func (h *Host) checkWorkerLeave(hostname string) error {
	own := h.cfg.Volumes.Inventory.Instances()
	var names []string
	for _, snap := range h.NewestSnapshots() {
		isOwn := slices.ContainsFunc(own, func(inst volume.Instance) bool { return inst.Name == snap.Volume && inst.MovedTo == "" })
		if !isOwn && !slices.Contains(names, snap.Volume) {
			names = append(names, snap.Volume)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return apierror.New(errdefs.ErrFailedPrecondition, "%s keeps copies of %s, and as a worker cannot tell whether there are others.\n"+
		"Check that on a manager, and then add --force:\n    minictl volume copies %s", hostname, commaList(names), names[0])
}
