package snapshot

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
)

// A handover passes the snapshots that one host stores on to other hosts, before that host is retired. They keep their IDs, times and
// reasons. The old host deletes a snapshot only after the new one has listed it, so an interrupted handover can be repeated.
// This file is the coordinator's side.

// CopyHandoverPlan says what CopyHandover would do.
func (c *Coordinator) CopyHandoverPlan(ctx context.Context, req api.CopyHandoverRequest) ([]api.CopyHandover, error) {
	v, from, err := c.loadHandoverView(ctx, req.From)
	if err != nil {
		return nil, err
	}

	var described []api.CopyHandover
	planner := handoverPlanner{view: v, from: from, destinations: req.Destinations}
	for _, plan := range planner.plans() {
		described = append(described, plan.CopyHandover)
	}
	return described, nil
}

// CopyHandover passes on the snapshots that can leave a host, and ends the schedules' naming of that host. It goes on after a failure,
// so that one full disk does not keep the other volumes' snapshots back.
func (c *Coordinator) CopyHandover(ctx context.Context, req api.CopyHandoverRequest, progress api.Progress) error {
	first, from, err := c.loadHandoverView(ctx, req.From)
	if err != nil {
		return err
	}
	if err := c.handOverAll(ctx, first, from, req.Destinations, progress); err != nil {
		return err
	}

	// Until now, schedules may have sent further snapshots to the old host. It is trusted for those as it was before.
	second, from, err := c.loadHandoverView(ctx, req.From)
	if err != nil {
		return err
	}
	second.schedules = first.schedules
	return c.handOverAll(ctx, second, from, req.Destinations, progress)
}

// loadHandoverView returns a view in which the hosts that are up list all their snapshots, and the others none. The old host's
// snapshots include the leftovers of restores.
func (c *Coordinator) loadHandoverView(ctx context.Context, ref string) (_ *view, from object.Node, err error) {
	if ref == "" {
		return nil, from, apierror.Invalid("the name of a host is needed")
	}
	v, err := c.loadViewWithStacks(ctx, store.ReadFromLeader)
	if err != nil {
		return nil, from, err
	}
	if from, err = c.resolveNode(ctx, v, ref); err != nil {
		return nil, from, err
	}

	for i, host := range v.Nodes {
		v.Nodes[i].Snapshots = nil
		if !transfer.IsUp(host) {
			continue
		}
		const allVolumes = ""
		storage, err := c.listStorage(ctx, host, allVolumes)
		if err != nil && host.ID == from.ID {
			return nil, from, fmt.Errorf("list the copies on %s: %w", host.Name(), err)
		}
		if err == nil {
			v.Nodes[i].Volumes = storage.Instances
			v.Nodes[i].Snapshots = storage.Snapshots
		}
	}
	v.addSupersededLeftovers(from.ID)
	return v, v.Node(from.ID), nil
}

func (c *Coordinator) handOverAll(
	ctx context.Context, v *view, from object.Node, destinations map[string]string, progress api.Progress,
) error {
	var errs []error
	planner := handoverPlanner{view: v, from: from, destinations: destinations}
	for _, plan := range planner.plans() {
		if plan.Obstacle != "" {
			continue
		}
		if err := c.handOver(ctx, v, from, plan, progress); err != nil {
			errs = append(errs, fmt.Errorf("cannot hand the copies of %s on to %s: %w", commaList(plan.Volumes), plan.To, err))
		}
	}
	return errors.Join(errs...)
}

func (c *Coordinator) handOver(ctx context.Context, v *view, from object.Node, plan *handover, progress api.Progress) error {
	// A host releases only the snapshots that it has stored.
	for _, snap := range plan.snapshots {
		if group := v.leftoversOf(snap); group != nil {
			if err := c.convertGroup(ctx, instanceOn(from, snap.Volume), group, progress); err != nil {
				return err
			}
		}
	}

	if plan.Count > 0 {
		s := c.newSession(ctx, progress)
		s.printf("Handing the copies of %s on from %s to %s", commaList(plan.Volumes), from.Name(), plan.To)
		err := s.transferSnapshots(from, plan)
		s.close()
		if err != nil {
			return err
		}
	}
	if err := c.checkHandedOver(ctx, plan); err != nil {
		return err
	}

	// On the volume's own host alone, the snapshots would not outlive that host.
	if len(plan.snapshots) > 0 && !plan.IsOwnHost {
		var ids []string
		for _, snap := range plan.snapshots {
			ids = append(ids, snap.ID)
		}
		if err := c.removeSnapshots(ctx, from, plan.lineage.name, removeRequest{SnapshotIDs: ids}); err != nil {
			return err
		}
	}
	return c.endNaming(ctx, plan.lineage.name, from)
}

// transferSnapshots orders the old host to release a plan's snapshots, and the target to fetch those that it lacks.
func (s *session) transferSnapshots(from object.Node, plan *handover) error {
	req := handoverOrder{order: order{ID: state.NewID(), PeerID: plan.target.ID}}
	for _, snap := range plan.snapshots {
		names := append([]string{snap.Volume}, snap.With...)
		slices.Sort(names)
		req.Snapshots = append(req.Snapshots, expectedSnapshot{ID: snap.ID, Volumes: names})
	}
	if _, err := sendOrder(s, streamRelease, from, req); err != nil {
		return err
	}

	req.PeerID = from.ID
	_, err := sendOrder(s, streamAdopt, plan.target, req)
	return err
}

// checkHandedOver returns an error unless the target lists a plan's snapshots as whole. It waits for the target's report too, by which
// the leader chooses the host of the next snapshot.
func (c *Coordinator) checkHandedOver(ctx context.Context, plan *handover) error {
	if len(plan.snapshots) == 0 {
		return nil
	}
	storage, err := c.listStorage(ctx, plan.target, plan.lineage.name)
	if err != nil {
		return err
	}
	for _, snap := range plan.snapshots {
		// A new snapshot on the target may have let an old one expire already.
		mayExpire := !retention.StaysUntilRemoved(snap) && !isLeftover(snap)
		isAccountedFor := slices.ContainsFunc(storage.Snapshots, func(stored object.Snapshot) bool {
			isSuccessor := mayExpire && lineageOf(stored) == plan.lineage && stored.Number > snap.Number
			return (stored.ID == snap.ID || isSuccessor) && !stored.Incomplete
		})
		if !isAccountedFor {
			return apierror.Conflict("the copy %.12s is missing or damaged there: repeat the command", snap.ID)
		}
	}

	c.awaitReport(ctx, plan.target, func(report object.Storage) bool {
		return slices.ContainsFunc(report.Snapshots, func(snap object.Snapshot) bool {
			return lineageOf(snap) == plan.lineage && snap.Count >= len(plan.snapshots)
		})
	})
	return nil
}

// endNaming leaves the choice of a volume's backup host to the leader, if its schedule names host.
func (c *Coordinator) endNaming(ctx context.Context, name string, host object.Node) error {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	_, err := store.Update(ctx, c.cfg.Store, func() (store.Txn, error) {
		var sched object.Schedule
		unchanged, err := store.GetJSON(ctx, c.cfg.Store, object.KeySchedule+name, store.ReadFromLeader, &sched)
		if err != nil || sched.BackupHost != host.ID {
			return store.Txn{}, err
		}

		sched.BackupHost = ""
		sched.To = ""
		sched.Local = false
		put, err := object.Put(unchanged.Key, sched)
		return store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{put}}, err
	})
	return c.explainStoreError("change the schedule of volume "+name, err)
}
