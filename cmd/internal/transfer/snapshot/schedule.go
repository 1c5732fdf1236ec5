package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// Kinds declares how the cluster's store treats the keys of snapshot schedules.
func Kinds() kinds.Table {
	return kinds.Table{{
		Key:      object.KeySchedule,
		Noun:     "copy schedule",
		Access:   authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup:   kinds.Saved,
		Takeover: kinds.Merged,
		Leave:    kinds.Kept,
		Events:   kinds.Silent,
		Removal:  "minictl volume copy %s --every 0",
	}, {
		Key:      object.KeyDefaultSchedule,
		Access:   authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup:   kinds.Omitted,
		Takeover: kinds.Dropped,
		Leave:    kinds.Discarded,
		Events:   kinds.Silent,
	}, {
		Key:      object.KeyCopyGap,
		Access:   authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup:   kinds.Omitted,
		Takeover: kinds.Dropped,
		Leave:    kinds.Discarded,
		Events:   kinds.Silent,
	}}
}

// VolumeSchedule sets a volume's snapshot schedule, or deletes the schedule if req.Every is 0. Existing snapshots stay.
func (c *Coordinator) VolumeSchedule(ctx context.Context, req api.CopySchedule) error {
	if err := object.ValidateSchedule(req); err != nil {
		return err
	}
	v, err := c.loadView(ctx, store.ReadFromLeader)
	if err != nil {
		return err
	}

	for _, inst := range v.instances() {
		if inst.Name != req.Volume || req.Every == 0 {
			continue
		}
		if err := c.checkRetention(ctx, v, inst, req.Keep); err != nil {
			return err
		}
	}

	if req.Every == 0 {
		_, err := c.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: object.KeySchedule + req.Volume, Delete: true}}})
		return c.explainStoreError("end the schedule of volume "+req.Volume, err)
	}

	backupHost, err := c.resolveNode(ctx, v, req.To)
	if err != nil {
		return err
	}
	sched := object.Schedule{CopySchedule: req, BackupHost: backupHost.ID}
	sched.To = backupHost.Name()

	// A stack's schedule applies only to volumes with replicas. A schedule that is set by command also remembers its volume.
	isFromStack := req.Stack != ""
	if inst, err := v.findInstance(req.Volume, ""); err == nil && !isFromStack {
		attachSchedule(&sched, inst)
	}

	old := v.schedules[req.Volume]
	isUnchanged := old != nil && old.CopySchedule == sched.CopySchedule && old.BackupHost == sched.BackupHost
	if isFromStack && isUnchanged {
		// Saving resets Since, so each deploy would hide that the snapshots are late.
		return nil
	}
	return c.saveSchedule(ctx, sched)
}

// attachSchedule makes a schedule apply to a particular volume, even while no replica is bound to that volume.
func attachSchedule(sched *object.Schedule, inst instance) {
	sched.Lineage = inst.lineage().id
	sched.Node = inst.node.ID
	sched.Local = sched.BackupHost == inst.node.ID
}

func (c *Coordinator) saveSchedule(ctx context.Context, sched object.Schedule) error {
	sched.Since = time.Now().UTC()
	put, err := object.Put(object.KeySchedule+sched.Volume, sched)
	if err == nil {
		_, err = c.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{put}})
	}
	return c.explainStoreError("set the schedule of volume "+sched.Volume, err)
}

// recordSuccess notes a snapshot in the schedules of its volumes.
func (c *Coordinator) recordSuccess(ctx context.Context, v *view, job snapshotJob, names []string) {
	for _, name := range names {
		inst := instanceOn(job.source, name)
		present := v.scheduleOrDefault(inst)
		isLocal := job.backupHost.ID == job.source.ID
		if present == nil || (isLocal && !v.staysLocal(inst, present)) {
			// Such a snapshot does not show that the schedule works.
			continue
		}
		c.recordOutcome(ctx, present, func(sched *object.Schedule) {
			sched.Failure = ""
			if !isLocal {
				sched.Copied = inst.placement()
			}
		})
	}
}

// recordOutcome changes a stored schedule, unless it has ended. If that fails, the next snapshot makes up for it.
func (c *Coordinator) recordOutcome(ctx context.Context, present *object.Schedule, change func(*object.Schedule)) {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	_, err := store.Update(ctx, c.cfg.Store, func() (store.Txn, error) {
		var old object.Schedule
		unchanged, err := store.GetJSON(ctx, c.cfg.Store, present.Key(), store.ReadFromLeader, &old)
		sched := old
		change(&sched)
		if err != nil || old.Volume == "" || sched == old {
			return store.Txn{}, err
		}

		put, err := object.Put(unchanged.Key, sched)
		return store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{put}}, err
	})
	if err != nil {
		c.cfg.Log.Debug("cannot record how a copy went", "volume", present.Volume, "err", err)
	}
}

// scheduleOf returns the user's schedule for a volume on a particular host, or nil. Schedules are stored by volume name, and
// several hosts can have a volume of that name.
func (v *view) scheduleOf(inst instance) *object.Schedule {
	sched := v.schedules[inst.Name]
	if sched == nil || v.isBound(inst) {
		return sched
	}

	isBoundElsewhere := slices.ContainsFunc(v.bindingsOf(inst.lineage()), func(b *object.Binding) bool {
		return b.Node != inst.node.ID || volume.Supersedes(b.ID, inst.ID)
	})
	if isBoundElsewhere {
		// This is an idle duplicate or an earlier generation of the volume that the replica uses. Its snapshots would push
		// out the good ones.
		return nil
	}
	if sched.Lineage == inst.lineage().id || sched.Node == inst.node.ID {
		// The schedule was set for this volume, or for an earlier one of that name on this host.
		return sched
	}
	return nil
}
