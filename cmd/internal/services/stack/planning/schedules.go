package planning

import (
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
)

// A release includes the schedules by which its volumes are copied. They take effect in the transaction that ends its rollout. So they
// need no client, and a release that is rolled back has never changed them.

// ScheduleTable has the cluster's schedules of copies, by volume name.
type ScheduleTable map[string]api.CopySchedule

// OfStack returns a stack's schedules, sorted. The result is not nil.
func (t ScheduleTable) OfStack(stack string) []api.CopySchedule {
	own := []api.CopySchedule{}
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if t[name].Stack == stack {
			own = append(own, t[name])
		}
	}
	return own
}

// ChangesTo returns the changes that give a stack the wanted schedules and no others. The result is nil only if wanted is.
func (t ScheduleTable) ChangesTo(stack string, wanted []api.CopySchedule) []api.ScheduleChange {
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
	for _, old := range t.OfStack(stack) {
		if !slices.ContainsFunc(wanted, func(sched api.CopySchedule) bool { return sched.Volume == old.Volume }) {
			changes = append(changes, api.ScheduleChange{CopySchedule: api.CopySchedule{Volume: old.Volume, Stack: stack}, Replaces: true})
		}
	}
	return changes
}

// PlanSchedules completes the schedules of the deployment's release, and works out what they change.
func (d *Deployment) PlanSchedules(existing ScheduleTable) {
	h, release := d.History, d.Target.Release
	if current := h.LastDeployedSpec(); current != nil && current.Schedules == nil {
		// A release from stack deploy or the API may not record them. A rollback to that release should bring them back all the same.
		current.Schedules = existing.OfStack(h.Name)
		h.SetSpec(h.Current().Number, current)
	}
	if release.Schedules == nil {
		return
	}

	wanted := ScheduleTable{}
	for _, sched := range existing.OfStack(h.Name) {
		// A service that the files no longer have keeps its schedules for as long as it stays.
		if writesTo(release, sched.Volume) && !writesTo(d.Target.ToApply, sched.Volume) {
			wanted[sched.Volume] = sched
		}
	}
	for _, sched := range release.Schedules {
		wanted[sched.Volume] = sched
	}
	release.Schedules = wanted.OfStack(h.Name)
	d.ScheduleChanges = existing.ChangesTo(h.Name, release.Schedules)
}

func writesTo(release *api.ReleaseSpec, name string) bool {
	return slices.ContainsFunc(release.Services, func(s api.ReleaseService) bool { return slices.Contains(WrittenVolumes(s.Spec), name) })
}

// WrittenVolumes returns the named volumes on hosts' disks that a service mounts writable.
func WrittenVolumes(spec swarm.ServiceSpec) (names []string) {
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		s := storage.Place{Mount: m}
		isNamed := s.IsVolume() && m.Source != "" && !s.IsAnonymous()
		if isNamed && s.IsHostLocal() && !m.ReadOnly {
			names = append(names, m.Source)
		}
	}
	return names
}

// NewSchedule returns the stored form of a schedule that begins now.
func (s *State) NewSchedule(wanted api.CopySchedule) object.Schedule {
	// If the named host has left, its name stands in for its ID. The copies then fail, and say why.
	sched := object.Schedule{CopySchedule: wanted, BackupHost: wanted.To, Since: time.Now().UTC()}
	for _, node := range s.Nodes {
		if wanted.To != "" && node.Description.Hostname == wanted.To {
			sched.BackupHost = node.ID
		}
	}
	return sched
}
