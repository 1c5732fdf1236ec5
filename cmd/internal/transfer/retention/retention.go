// Package retention decides which snapshot of a volume counts as the newest, and which snapshots may be deleted. It does no I/O
// and reads no clock, so nothing expires merely because time passes.
package retention

import (
	"cmp"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

const (
	day = 24 * time.Hour
	// hourlyFor and dailyFor are how long the first snapshot of each hour and of each day stays by default.
	hourlyFor = day
	dailyFor  = 8 * day // so that the oldest is at least a week old
	// releasesNeeded is how many snapshots from before releases stay on a full disk. api.ReleasesKept stay as room allows.
	releasesNeeded = 3
)

// Need says how much a snapshot is needed. A greater value is a greater need.
type Need int

// The values of Need.
const (
	Expired Need = iota // it can be deleted
	Spare               // it stays as room allows
	Needed              // only a user may delete it
)

// Decision is the result of Decide. Its maps are by the snapshots' IDs.
type Decision struct {
	// Newest is the snapshot that the status shows, and that a restore or an export takes by default.
	Newest object.Snapshot
	Need   map[string]Need
	// LastBefore has the snapshots that were the last before a loss of data.
	LastBefore map[string]api.DataLoss
}

// NewestFirst orders snapshots. The sequence number comes first, because a host's clock may be wrong.
func NewestFirst(a, b object.Snapshot) int {
	return cmp.Or(cmp.Compare(b.Number, a.Number), b.Time.Compare(a.Time))
}

// Policy says which routine snapshots stay.
type Policy struct {
	Last int  // how many different states of the data
	Week bool // hourly and daily snapshots besides
}

// PolicyFor returns the policy for a user's keep, where 0 is the default.
func PolicyFor(keep int) Policy {
	return Policy{Last: cmp.Or(keep, api.DefaultCopiesKept), Week: keep == 0}
}

// Union returns the policy that keeps what either does.
func (p Policy) Union(other Policy) Policy {
	return Policy{Last: max(p.Last, other.Last), Week: p.Week || other.Week}
}

// Decide judges the snapshots of one volume.
func Decide(snapshots []object.Snapshot, policy Policy) Decision {
	d := Decision{Need: map[string]Need{}, LastBefore: map[string]api.DataLoss{}}
	if len(snapshots) == 0 {
		return d
	}
	snapshots = slices.SortedStableFunc(slices.Values(snapshots), NewestFirst)

	d.Newest = newest(snapshots)
	d.raise(d.Newest, Needed)
	d.keepLastBeforeGoingBack(snapshots)
	d.keepLastBeforeEmpty(snapshots)
	d.keepRestored(snapshots)
	routine := d.keepByReason(snapshots)

	// The snapshots of a default schedule push out none that the user has asked for, and stay only as room allows.
	d.keepRecent(xslices.Filter(routine, func(snap object.Snapshot) bool { return snap.Reason != api.CopyDefault }), policy, Needed)
	d.keepRecent(routine, policy, Spare)
	return d
}

// keepRecent applies a policy to routine snapshots. The last ones get the given need.
func (d Decision) keepRecent(routine []object.Snapshot, policy Policy, need Need) {
	changed := withoutUnchanged(routine)
	for _, snap := range changed[:min(len(changed), policy.Last)] {
		d.raise(snap, need)
	}
	if policy.Week {
		d.keepFirstOfEach(changed, time.Hour, hourlyFor)
		d.keepFirstOfEach(changed, day, dailyFor)
	}
}

func (d Decision) raise(snap object.Snapshot, need Need) {
	d.Need[snap.ID] = max(d.Need[snap.ID], need)
}

// newest passes over the data that a restore has replaced, unless there is nothing else.
func newest(snapshots []object.Snapshot) object.Snapshot {
	for _, snap := range snapshots {
		if !snap.Replaced {
			return snap
		}
	}
	return snapshots[0]
}

// keepLastBeforeGoingBack keeps each snapshot that none of the later ones descends from.
func (d Decision) keepLastBeforeGoingBack(snapshots []object.Snapshot) {
	var later []volume.History
	for _, snap := range snapshots {
		serial := snap.History.Serial
		if serial == 0 {
			// An earlier release has taken the snapshot, and recorded no history.
			continue
		}

		hasDescendant := slices.ContainsFunc(later, func(h volume.History) bool { return h.DescendsFrom(serial) })
		if len(later) > 0 && !hasDescendant && !snap.Replaced {
			d.raise(snap, Needed)
			d.LastBefore[snap.ID] = api.WentBack
		}
		later = append(later, snap.History)
	}
}

// keepRestored keeps the snapshot of the latest restore, because a restore whose answer was lost is repeated by that ID.
func (d Decision) keepRestored(snapshots []object.Snapshot) {
	for _, snap := range snapshots {
		isAncestor := snap.History.Serial > 0 && d.Newest.History.DescendsFrom(snap.History.Serial)
		if isAncestor && snap.InstanceID != d.Newest.InstanceID { // a restore gives the volume a new ID
			d.raise(snap, Spare)
			return
		}
	}
}

// keepLastBeforeEmpty passes over a loss that is no larger than a later one, because a queue or a cache is emptied all the time.
func (d Decision) keepLastBeforeEmpty(snapshots []object.Snapshot) {
	var largest int64
	for i := 1; i < len(snapshots); i++ {
		before, after := snapshots[i], snapshots[i-1]
		if before.Size > largest && after.Size == 0 {
			d.raise(before, Needed)
			d.raise(after, Needed) // the evidence for the next decision
			d.LastBefore[before.ID] = api.StartedEmpty
			largest = before.Size
		}
	}
}

// StaysUntilRemoved reports whether a snapshot never expires, whatever other snapshots there are.
func StaysUntilRemoved(snap object.Snapshot) bool {
	return snap.Replaced || snap.Reason == api.CopyManual || snap.Reason == api.CopyLeftover
}

// keepByReason judges the snapshots that were taken for a purpose, and returns the others.
func (d Decision) keepByReason(snapshots []object.Snapshot) (routine []object.Snapshot) {
	var releases []object.Snapshot
	for _, snap := range snapshots {
		switch {
		case StaysUntilRemoved(snap):
			d.raise(snap, Needed)
		case snap.Reason == api.CopyBackup || snap.Reason == api.CopyProject: // it stays while it is the newest
		case snap.Reason == api.CopyRelease:
			releases = append(releases, snap)
		default:
			routine = append(routine, snap)
		}
	}

	// A rollback names a snapshot by its ID, so equal ones stay too. But repeated deploys push out no other data.
	for _, snap := range releases[:min(len(releases), api.ReleasesKept)] {
		d.raise(snap, Spare)
	}
	for i, snap := range withoutUnchanged(releases) {
		if i < releasesNeeded {
			d.raise(snap, Needed)
		} else if i < api.ReleasesKept {
			d.raise(snap, Spare)
		}
	}
	return routine
}

// withoutUnchanged leaves the oldest of each run of equal snapshots. A restore to any time during the run finds that one.
func withoutUnchanged(snapshots []object.Snapshot) (changed []object.Snapshot) {
	for i, snap := range snapshots {
		isUnchanged := i+1 < len(snapshots) && snap.Digest != "" && snap.Digest == snapshots[i+1].Digest && !snapshots[i+1].Incomplete
		if !isUnchanged {
			changed = append(changed, snap)
		}
	}
	return changed
}

// keepFirstOfEach keeps the first snapshot of each period, up to an age that counts from the newest snapshot.
func (d Decision) keepFirstOfEach(snapshots []object.Snapshot, period, maxAge time.Duration) {
	var age time.Duration
	for i := 0; i < len(snapshots) && age <= maxAge; i++ {
		snap := snapshots[i]
		if i+1 == len(snapshots) {
			d.raise(snap, Spare)
			return
		}

		previous := snapshots[i+1]
		if !previous.Time.Truncate(period).Equal(snap.Time.Truncate(period)) {
			d.raise(snap, Spare)
		}
		// A longer gap counts as a day. Neither a wrong clock nor a month's standstill must expire the whole week.
		age += min(snap.Time.Sub(previous.Time).Abs(), day)
	}
}
