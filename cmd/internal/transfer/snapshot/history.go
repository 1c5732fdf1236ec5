package snapshot

import (
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/volume"
)

// A snapshot's history (volume.History) says which snapshots it descends from. The source works that out, by comparing the history
// in its volume's record with the latest snapshot that the coordinator or the backup host knows of.

// including returns the latest snapshots of some volumes among l and further snapshots. source is the name of the volumes' host.
func (l latestSnapshots) including(snapshots []object.Snapshot, vols []volume.Volume, source string) latestSnapshots {
	latest := latestSnapshots{}
	for _, vol := range vols {
		latest[vol.Name] = l[vol.Name]
		for _, snap := range snapshots {
			isLater := snap.History.Valid() && snap.History.Serial > latest[vol.Name].Serial
			if !isLater || lineageOf(snap) != newLineage(vol.Name, vol.ID) {
				continue
			}
			found := volumes.LatestSnapshot{ID: snap.ID, InstanceID: snap.InstanceID, History: snap.History}
			if snap.Source == source {
				found.TakenHere = snap.Time
			}
			latest[vol.Name] = found
		}
	}
	return latest
}

// advanceHistories runs on the source after the capture, so that its writes do not lengthen the pause.
func (o *offer) advanceHistories(latest latestSnapshots) (map[string]volume.History, error) {
	histories := map[string]volume.History{}
	for _, reader := range o.readers {
		name := reader.Record().Name
		if claimed := latest[name].History; !claimed.Valid() {
			return nil, apierror.Invalid("invalid serial %d of the last copy of %s", claimed.Serial, name)
		}

		history, err := reader.AdvanceHistory(latest[name], o.AcceptRevert)
		if err != nil {
			return nil, err
		}
		histories[name] = history
	}
	return histories, nil
}

// groupByLineage returns the snapshots of each volume. The groups and their elements keep their order.
func groupByLineage(snapshots []object.Snapshot) [][]object.Snapshot {
	var groups [][]object.Snapshot
	indexOf := map[lineage]int{}
	for _, snap := range snapshots {
		i, seen := indexOf[lineageOf(snap)]
		if !seen {
			i = len(groups)
			indexOf[lineageOf(snap)] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], snap)
	}
	return groups
}

// newestOf returns the snapshot that stands for all snapshots of one volume. Its counts are their sums.
func newestOf(snapshots []object.Snapshot) object.Snapshot {
	newest := retention.Decide(snapshots, retention.Policy{}).Newest
	newest.Count = 0
	newest.DefaultCount = 0
	newest.DamagedCount = 0
	for _, snap := range snapshots {
		newest.Count += snap.Count
		newest.DefaultCount += snap.DefaultCount
		newest.DamagedCount += snap.DamagedCount
	}
	return newest
}

// markLosses sets LastBefore in the snapshots of a live view.
func (v *view) markLosses(snapshots []object.Snapshot) []object.Snapshot {
	losses := map[string]api.DataLoss{}
	for _, group := range groupByLineage(snapshots) {
		decision := retention.Decide(group, retention.Policy{})
		maps.Copy(losses, decision.LastBefore)

		namesakes := xslices.Filter(v.instances(), func(inst instance) bool { return inst.Name == decision.Newest.Volume })
		exists := slices.ContainsFunc(namesakes, func(inst instance) bool { return inst.lineage() == lineageOf(decision.Newest) })
		// A later generation has come from a restore, and has not started empty.
		isCreatedAgain := slices.ContainsFunc(namesakes, func(inst instance) bool { return inst.ID == inst.lineage().id })
		if isCreatedAgain && !exists {
			losses[decision.Newest.ID] = api.StartedEmpty
		}
	}

	for i := range snapshots {
		snapshots[i].LastBefore = losses[snapshots[i].ID]
	}
	return snapshots
}

// alternativeTo returns the last snapshot before the latest loss of data, unless that is the chosen one or there is none.
func (v *view) alternativeTo(chosen object.Snapshot) *api.VolumeCopy {
	for _, snap := range v.markLosses(v.snapshotsWhere(v.isTrustedSnapshot)) {
		if snap.LastBefore != "" && snap.ID != chosen.ID {
			return &snap.VolumeCopy
		}
	}
	return nil
}
