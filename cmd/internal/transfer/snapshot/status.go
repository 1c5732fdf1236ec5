package snapshot

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// VolumeCopyStatus returns each volume's newest snapshot and its schedule. It reads only the local store, and asks no other host.
func (c *Coordinator) VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error) {
	v, err := c.loadViewWithStacks(ctx, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	return statusReporter{view: v, now: time.Now()}.rows(), nil
}

// statusReporter describes how well snapshots protect each volume.
type statusReporter struct {
	view *view
	now  time.Time
}

// rows returns a row for each lineage, that is, for each volume as opposed to unrelated volumes of the same name.
func (r statusReporter) rows() []api.VolumeCopyStatus {
	rows := []api.VolumeCopyStatus{}
	listedLineages := map[lineage]bool{}
	listedSchedules := map[string]bool{} // by volume name
	addRow := func(l lineage, hostname string, sched *object.Schedule) *api.VolumeCopyStatus {
		rows = append(rows, r.row(l, hostname, sched))
		listedLineages[l] = true
		if sched != nil && !sched.Default {
			listedSchedules[l.name] = true
		}
		return &rows[len(rows)-1]
	}

	// The volumes that exist.
	for _, inst := range r.view.instances() {
		sched := r.view.scheduleOrDefault(inst)
		row := addRow(inst.lineage(), inst.node.Name(), sched)
		row.RevertedFrom = untrusted.Word(inst.RevertedFrom)
		if sched != nil {
			row.Risk, row.RiskExpected = r.assess(inst, sched)
			row.ReliesOn, row.Substitute = r.reliance(inst, sched)
		} else if r.view.lacksManagerForDefault(inst) {
			row.Risk = api.RiskSameHost // as with a schedule that finds no other host
		}
	}

	// The volumes of which only snapshots are left.
	for _, snap := range r.view.allSnapshots() {
		if listedLineages[lineageOf(snap)] {
			continue
		}
		var sched *object.Schedule
		if !listedSchedules[snap.Volume] {
			sched = r.view.schedules[snap.Volume]
		}
		row := addRow(lineageOf(snap), "", sched)
		if sched != nil {
			lost := instance{Instance: volume.Instance{Name: snap.Volume, ID: snap.InstanceID}}
			row.ReliesOn, row.Substitute = r.reliance(lost, sched)
		}
	}

	// The schedules that apply to no volume yet.
	for name, sched := range r.view.schedules {
		if listedSchedules[name] {
			continue
		}

		// The volume may exist, with no replica bound to it yet. The schedule's row then replaces the volume's.
		var hostname string
		if i := slices.IndexFunc(rows, func(row api.VolumeCopyStatus) bool { return row.Volume == name && row.Newest == nil }); i >= 0 {
			hostname = rows[i].Host
			rows = slices.Delete(rows, i, i+1)
		}
		addRow(lineage{name: name}, hostname, sched)
	}

	slices.SortStableFunc(rows, func(a, b api.VolumeCopyStatus) int { return cmp.Compare(a.Volume, b.Volume) })
	return rows
}

// row describes one volume. sched is nil if the volume has no schedule.
func (r statusReporter) row(l lineage, hostname string, sched *object.Schedule) api.VolumeCopyStatus {
	snapshots := r.view.trustedSnapshotsOf(l)
	if len(snapshots) == 0 && sched == nil {
		// Fall back on the snapshots that workers claim to have. With a schedule, such a claim could hide that it is late.
		snapshots = r.view.snapshotsWhere(func(_ object.Node, snap object.Snapshot) bool { return lineageOf(snap) == l })
	}

	row := api.VolumeCopyStatus{Volume: l.name, Host: hostname}
	newest := newestOf(snapshots)
	if len(snapshots) > 0 {
		row.Newest = &newest.VolumeCopy
		row.Count = newest.Count
		row.DefaultCount = newest.DefaultCount
		row.DamagedCount = newest.DamagedCount
	}

	for _, host := range r.view.Nodes {
		if !slices.ContainsFunc(host.Snapshots, func(snap object.Snapshot) bool { return lineageOf(snap) == l }) {
			continue
		}
		row.KeptOn = append(row.KeptOn, host.Name())
		if host.Worker && host.Name() != hostname && r.view.serviceForbiddingCopies(host, r.view.bindingsOf(l)) != nil {
			row.ExposedOn = append(row.ExposedOn, host.Name())
		}
	}

	if sched != nil {
		row.Schedule = &sched.CopySchedule
		row.Failure = sched.Failure
		row.Late = isLate(newest, sched, r.now)
	}
	return row
}
