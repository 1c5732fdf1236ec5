package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// Kinds declares the schedules.
func Kinds() kinds.Table {
	return kinds.Table{{
		Key: object.KeySchedule, Noun: "copy schedule", Access: authz.Rule{Manager: authz.Always, Worker: authz.Never, Read: authz.Hidden},
		Backup: kinds.Saved, Takeover: kinds.Merged, Leave: kinds.Kept, Events: kinds.Silent, Since: node.FeatureVolumeSnapshots,
		Removal: "minictl volume copy %s --every 0",
	}}
}

func checkSchedule(s api.CopySchedule) error {
	switch {
	case s.Every != 0 && s.Every < api.MinCopyInterval:
		return apierror.Invalid("cannot copy a volume every %s: the shortest interval is %s", s.Every, api.MinCopyInterval)
	case s.Keep < 0 || s.Keep > api.MaxCopiesKept:
		return apierror.Invalid("cannot keep %d copies: want 1 to %d", s.Keep, api.MaxCopiesKept)
	case s.MaxPause < 0 || s.MaxPause > api.LongestPause:
		return apierror.Invalid("invalid longest pause %s: want at most %s", s.MaxPause, api.LongestPause)
	}
	return volume.CheckName(s.Volume)
}

// VolumeSchedule sets or ends a volume's schedule. Its copies stay.
func (c *Coordinator) VolumeSchedule(ctx context.Context, s api.CopySchedule) error {
	if err := checkSchedule(s); err != nil {
		return err
	}
	v, err := c.look(ctx, true)
	if err != nil {
		return err
	}

	if s.Every == 0 {
		_, err := c.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: object.KeySchedule + s.Volume, Delete: true}}})
		return c.explain("end the schedule of volume "+s.Volume, err)
	}

	plan := object.Schedule{CopySchedule: s}
	if s.To != "" {
		keeper, err := c.resolve(ctx, v, s.To)
		if err != nil {
			return err
		}
		plan.BackupHost, plan.To = keeper.ID, keeper.Name()
	}
	if at, err := v.locate(s.Volume, ""); err == nil && s.Stack == "" {
		plan.Lineage, plan.Node, plan.Local = at.data().lineage, at.node.ID, plan.BackupHost == at.node.ID
	}

	if old := v.schedules[s.Volume]; old != nil && old.CopySchedule == plan.CopySchedule && old.BackupHost == plan.BackupHost && s.Stack != "" {
		return nil // or each deploy would hide that it is late
	}
	return c.putSchedule(ctx, plan)
}

func (c *Coordinator) putSchedule(ctx context.Context, s object.Schedule) error {
	s.Since = time.Now().UTC()
	op, err := object.Put(object.KeySchedule+s.Volume, s)
	if err == nil {
		_, err = c.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{op}})
	}
	return c.explain("set the schedule of volume "+s.Volume, err)
}

func (c *Coordinator) explain(what string, err error) error {
	if err == nil {
		return nil
	}
	return c.cfg.Explain(what, err)
}

// scheduleOf returns the schedule that applies to a volume, or nil. A twin of one that has a replica is idle, and its copies would
// push out the good ones.
func (v *view) scheduleOf(at site) *object.Schedule {
	s := v.schedules[at.Name]
	twin := slices.ContainsFunc(v.boundTo(at.data()), func(b *object.Binding) bool { return b.Node != at.node.ID })
	if s != nil && (v.bound(at) || (s.Lineage == at.data().lineage || s.Node == at.node.ID) && !twin) {
		return s
	}
	return nil
}
