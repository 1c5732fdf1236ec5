package snapshot

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// This file answers one question about a volume with a schedule: is there a whole, recent snapshot on another host, and room to
// restore it? The leader takes a snapshot when that would change the answer. Commands get the answer in api.VolumeCopyStatus.

// lateMargin is how much longer than two intervals a snapshot may take, unless an attempt has failed.
const lateMargin = time.Minute

// assess returns why a volume's data might not come back, or "". isExpected is api.VolumeCopyStatus.RiskExpected.
func (r statusReporter) assess(inst instance, sched *object.Schedule) (risk api.CopyRisk, isExpected bool) {
	staysLocal := r.view.staysLocal(inst, sched)
	// A schedule that has made copies to another host before names the volume's own only because the volume has moved there.
	namesOwnHost := sched.BackupHost == inst.node.ID && (sched.Local || sched.Copied == "")
	isLocalOnPurpose := len(r.view.Nodes) == 1 || namesOwnHost
	snap, risk := r.view.usableSnapshot(inst, sched)

	switch {
	case staysLocal && !isLocalOnPurpose:
		return api.RiskSameHost, false
	case risk != "":
		isFirstUnderWay := sched.Copied != inst.placement() && sched.Failure == "" && transfer.IsUp(inst.node)
		return risk, isFirstUnderWay && !isLate(snap, sched, r.now)
	case isLate(snap, sched, r.now):
		return api.RiskLate, false
	case !r.hasRoomToRestore(inst, snap):
		return api.RiskNoRoom, false
	case snap.Host == inst.node.Name():
		return api.RiskSameHost, true
	}
	return "", false
}

// staysLocal reports whether a schedule's snapshots go to the volume's own host.
func (v *view) staysLocal(inst instance, sched *object.Schedule) bool {
	backupHost, err := v.backupHostFor(inst, sched)
	return err == nil && backupHost.ID == inst.node.ID
}

// usableSnapshot returns the newest snapshot that protects a volume as well as its schedule can, whatever its age. If there is none,
// it returns the newest snapshot of all, and what is wrong with that.
func (v *view) usableSnapshot(inst instance, sched *object.Schedule) (object.Snapshot, api.CopyRisk) {
	snapshots := v.trustedSnapshotsOf(inst.lineage())
	if len(snapshots) == 0 {
		return object.Snapshot{}, api.RiskNoCopy
	}
	newest := newestOf(snapshots)
	if hasGoneBack := newest.History.Serial > inst.Serial; hasGoneBack {
		return newest, api.RiskOutdated
	}

	staysLocal := v.staysLocal(inst, sched)
	for _, snap := range snapshots {
		if risk := v.riskOf(snap, inst); risk == "" || (risk == api.RiskSameHost && staysLocal) {
			return snap, ""
		}
	}
	return newest, v.riskOf(newest, inst)
}

func (v *view) riskOf(snap object.Snapshot, inst instance) api.CopyRisk {
	backupHost := v.nodeByName(snap.Host)
	switch {
	case snap.Replaced || snap.InstanceID != inst.ID || v.isUndoneByRevert(snap, inst):
		return api.RiskOutdated
	case !transfer.IsUp(backupHost):
		return api.RiskHostDown
	case snap.Incomplete:
		return api.RiskDamaged
	case backupHost.ID == inst.node.ID:
		return api.RiskSameHost
	}
	return ""
}

// isUndoneByRevert reports whether a volume has gone back to a time before a snapshot, and has developed differently since.
func (v *view) isUndoneByRevert(snap object.Snapshot, inst instance) bool {
	serial := snap.History.Serial
	return snap.ID == inst.RevertedFrom || slices.ContainsFunc(v.trustedSnapshotsOf(inst.lineage()), func(later object.Snapshot) bool {
		return later.InstanceID == inst.ID && later.History.Serial > serial && !later.History.DescendsFrom(serial)
	})
}

// isLate reports whether a schedule should long have replaced a snapshot, which is zero if there is none.
func isLate(snap object.Snapshot, sched *object.Schedule, now time.Time) bool {
	age := now.Sub(snap.Time)
	if sched.Failure != "" && snap.ID != "" {
		return age > 2*sched.Every
	}
	// A schedule that was set only recently is not late, however old the snapshot is.
	return min(age, now.Sub(sched.Since).Abs()) > 2*sched.Every+lateMargin
}

// hasRoomToRestore reports whether a restore would find room, both now and after the loss of the volume's host.
func (r statusReporter) hasRoomToRestore(inst instance, snap object.Snapshot) bool {
	var fitsNow, fitsElsewhere bool
	for _, host := range r.view.Nodes {
		isOwn := host.ID == inst.node.ID
		isCandidate := isOwn || !host.Worker || host.Name() == snap.Host
		if !isCandidate || !hasRoom(host, snap) {
			continue
		}
		// Once the volume's host is lost, a restore ignores the constraints that tie the replicas to that host.
		fitsNow = fitsNow || isOwn || r.view.serviceExcludedFrom(host, r.view.bindingsOf(inst.lineage())) == nil
		fitsElsewhere = fitsElsewhere || (!isOwn && transfer.IsUp(host))
	}
	return fitsNow && (fitsElsewhere || snap.Host == inst.node.Name())
}

// hasRoom is true in doubt. No host reports the room outside its data root.
func hasRoom(host object.Node, snap object.Snapshot) bool {
	return host.Room == nil || snap.HasBind || *host.Room >= snap.RestoredSize()
}
