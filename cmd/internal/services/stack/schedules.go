package stack

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A release includes the schedules by which its volumes are copied. They take effect in the transaction that ends its rollout. So they
// need no client, and a release that is rolled back has never changed them.

// scheduleTable has the cluster's schedules of copies, by volume name.
type scheduleTable map[string]api.CopySchedule

func (s *Stacks) loadSchedules(ctx context.Context) (scheduleTable, error) {
	stored, err := object.Schedules(ctx, s.store(), store.ReadLocal)
	table := scheduleTable{}
	for _, sched := range stored {
		table[sched.Volume] = sched.CopySchedule
	}
	return table, err
}

// ofStack returns a stack's schedules, sorted. The result is not nil.
func (t scheduleTable) ofStack(stack string) []api.CopySchedule {
	own := []api.CopySchedule{}
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if t[name].Stack == stack {
			own = append(own, t[name])
		}
	}
	return own
}

// changesTo returns the changes that give a stack the wanted schedules and no others. The result is nil only if wanted is.
func (t scheduleTable) changesTo(stack string, wanted []api.CopySchedule) []api.ScheduleChange {
	if wanted == nil {
		return nil
	}

	changes := []api.ScheduleChange{}
	for _, sched := range wanted {
		old, exists := t[sched.Volume]
		isOfOtherStack := old.Stack != "" && old.Stack != stack
		if old != sched && !isOfOtherStack {
			changes = append(changes, api.ScheduleChange{CopySchedule: sched, Replaces: exists})
		}
	}
	for _, old := range t.ofStack(stack) {
		if !slices.ContainsFunc(wanted, func(sched api.CopySchedule) bool { return sched.Volume == old.Volume }) {
			changes = append(changes, api.ScheduleChange{CopySchedule: api.CopySchedule{Volume: old.Volume, Stack: stack}, Replaces: true})
		}
	}
	return changes
}

// planSchedules completes the schedules of the deployment's release, and works out what they change.
func (d *deployment) planSchedules(existing scheduleTable) {
	h, release := d.history, d.target.release
	if current := h.lastDeployedSpec(); current != nil && current.Schedules == nil {
		// A release from stack deploy or the API may not record them. A rollback to that release should bring them back all the same.
		current.Schedules = existing.ofStack(h.Name)
		h.setSpec(h.Current().Number, current)
	}
	if release.Schedules == nil {
		return
	}

	wanted := scheduleTable{}
	for _, sched := range existing.ofStack(h.Name) {
		// A service that the files no longer have keeps its schedules for as long as it stays.
		if writesTo(release, sched.Volume) && !writesTo(d.target.toApply, sched.Volume) {
			wanted[sched.Volume] = sched
		}
	}
	for _, sched := range release.Schedules {
		wanted[sched.Volume] = sched
	}
	release.Schedules = wanted.ofStack(h.Name)
	d.scheduleChanges = existing.changesTo(h.Name, release.Schedules)
}

func writesTo(release *api.ReleaseSpec, name string) bool {
	return slices.ContainsFunc(release.Services, func(s api.ReleaseService) bool { return slices.Contains(writtenVolumes(s.Spec), name) })
}

// writtenVolumes returns the named volumes on hosts' disks that a service mounts writable.
func writtenVolumes(spec swarm.ServiceSpec) (names []string) {
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		s := storage{Mount: m}
		isNamed := s.isVolume() && m.Source != "" && !s.isAnonymous()
		if isNamed && s.isHostLocal() && !m.ReadOnly {
			names = append(names, m.Source)
		}
	}
	return names
}

// applySchedules adds the writes to h that give the stack the schedules of the rollout's plan.
func (r *rolloutRunner) applySchedules(ctx context.Context, state *clusterState, h *history) error {
	existing, err := r.loadSchedules(ctx)
	if err != nil {
		return err
	}

	for _, change := range existing.changesTo(h.Name, r.plan.Schedules) {
		op := store.Op{Key: object.KeySchedule + change.Volume, Delete: true}
		if change.Every != 0 {
			op, err = object.Put(op.Key, state.newSchedule(change.CopySchedule))
			if err != nil {
				return err
			}
		}
		h.pendingOps = append(h.pendingOps, op)
	}
	return nil
}

func (s *clusterState) newSchedule(wanted api.CopySchedule) object.Schedule {
	// If the named host has left, its name stands in for its ID. The copies then fail, and say why.
	sched := object.Schedule{CopySchedule: wanted, BackupHost: wanted.To, Since: time.Now().UTC()}
	for _, node := range s.nodes {
		if wanted.To != "" && node.Description.Hostname == wanted.To {
			sched.BackupHost = node.ID
		}
	}
	return sched
}
