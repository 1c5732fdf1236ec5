package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// VolumeCopyList returns all snapshots of the volumes of one name, from all hosts.
func (c *Coordinator) VolumeCopyList(ctx context.Context, name string) (api.VolumeCopyList, error) {
	v, err := c.loadCopiesView(ctx, name, store.ReadLocal)
	if err != nil {
		return api.VolumeCopyList{}, err
	}
	return api.VolumeCopyList{Copies: toAPI(v.markLosses(v.allSnapshots())), Silent: v.unreachableHosts}, nil
}

func toAPI(snapshots []object.Snapshot) []api.VolumeCopy {
	out := []api.VolumeCopy{}
	for _, snap := range snapshots {
		out = append(out, snap.VolumeCopy)
	}
	return out
}

// snapshotChooser finds the snapshots that a user means.
type snapshotChooser struct {
	view *view       // has all snapshots of ref.Volume, and no others
	ref  api.CopyRef // with a node's ID in From
}

func (c *Coordinator) loadChooser(ctx context.Context, ref api.CopyRef, fresh bool) (snapshotChooser, error) {
	v, err := c.loadCopiesView(ctx, ref.Volume, fresh)
	if err != nil || ref.From == "" {
		return snapshotChooser{view: v, ref: ref}, err
	}

	backupHost, err := c.resolveNode(ctx, v, ref.From)
	if err != nil {
		return snapshotChooser{}, err
	}
	if slices.Contains(v.unreachableHosts, backupHost.Name()) {
		return snapshotChooser{}, apierror.Unavailable("%s keeps copies of %s, but does not answer", backupHost.Name(), ref.Volume)
	}
	ref.From = backupHost.ID
	return snapshotChooser{view: v, ref: ref}, nil
}

// matchingSnapshots returns the snapshots that ref selects, the newest first.
func (sc snapshotChooser) matchingSnapshots() []object.Snapshot {
	return sc.view.snapshotsWhere(func(backupHost object.Node, snap object.Snapshot) bool {
		matchesHost := sc.ref.From == "" || sc.ref.From == backupHost.ID
		matchesTime := sc.ref.At.IsZero() || snap.Time.Unix() <= sc.ref.At.Unix()
		return matchesHost && matchesTime && strings.HasPrefix(snap.ID, sc.ref.ID)
	})
}

// chooseSnapshot returns the one snapshot that a user means by ref.
func (sc snapshotChooser) chooseSnapshot() (object.Snapshot, error) {
	candidates := sc.matchingSnapshots()
	hasID := sc.ref.ID != ""
	if !hasID {
		candidates = sc.preferredSnapshots(candidates, sc.ref.At)
	}
	// A source knows the IDs of its snapshots, and chooses the numbers and times that it reports.
	if safer := xslices.Filter(candidates, sc.view.isOnChosenHost); len(safer) > 0 {
		candidates = safer
	}

	isFoundByID := hasID && len(candidates) > 0
	if sc.ref.From == "" && !isFoundByID && sc.mayMissBetterSnapshot(candidates) {
		// The right snapshot may be on the host that does not answer.
		return object.Snapshot{}, sc.unreachableCopiesError(candidates)
	}
	if len(candidates) == 0 {
		unlisted := unlistedLeftoverError(sc.view.Nodes, func(inst instance) bool { return inst.Name == sc.ref.Volume && !hasID })
		notFound := apierror.NotFound("there is no such copy of volume %s: minictl volume copies %[1]s lists them", sc.ref.Volume)
		return object.Snapshot{}, cmp.Or(unlisted, notFound)
	}

	newest := newestOf(candidates)
	if newest.Time.Unix() != sc.ref.At.Unix() && candidates[0].Time.Unix() == sc.ref.At.Unix() {
		// The user has given a snapshot's exact time.
		newest = candidates[0]
	}
	for _, other := range candidates {
		isOtherVolume := lineageOf(other) != lineageOf(newest)
		isAmbiguousID := hasID && other.ID != newest.ID
		if isOtherVolume || isAmbiguousID {
			return object.Snapshot{}, apierror.Conflict("that fits copies of different data: "+
				"choose one with --at ID, from minictl volume copies %s", sc.ref.Volume)
		}
	}

	hasSaferSnapshot := slices.ContainsFunc(sc.view.knownSnapshots(), func(snap object.Snapshot) bool {
		return snap.Volume == sc.ref.Volume && sc.view.isOnChosenHost(snap)
	})
	if sc.ref.From == "" && !sc.view.isOnChosenHost(newest) && hasSaferSnapshot {
		return object.Snapshot{}, apierror.Conflict("only the worker %s has such a copy of %s: if you trust it, add --from %[1]s",
			newest.Host, sc.ref.Volume)
	}
	return newest, nil
}

// newestOfLost serves api.VolumeRestoreRequest.LostID. Its error is "not found" only if no other host has a snapshot, up or down.
func (sc snapshotChooser) newestOfLost(l lineage) (object.Snapshot, error) {
	if whole := xslices.Filter(sc.view.trustedSnapshotsOf(l), func(snap object.Snapshot) bool { return !snap.Incomplete }); len(whole) > 0 {
		return newestOf(whole), nil
	}
	if len(sc.view.unreachableSnapshotsOf(l)) > 0 {
		return object.Snapshot{}, sc.unreachableCopiesError(nil)
	}
	if slices.ContainsFunc(sc.view.allSnapshots(), func(snap object.Snapshot) bool { return lineageOf(snap) == l }) {
		return object.Snapshot{}, apierror.Conflict("the copies of %s are damaged, or on a worker: choose from minictl volume copies %[1]s", l.name)
	}
	unlisted := unlistedLeftoverError(sc.view.Nodes, func(inst instance) bool { return inst.lineage() == l })
	return object.Snapshot{}, cmp.Or(unlisted, apierror.NotFound("no other host has a copy of %s", l.name))
}

// unreachableSnapshotsOf returns what the hosts that do not answer have reported, but not the volume's own host.
func (v *view) unreachableSnapshotsOf(l lineage) []object.Snapshot {
	return xslices.Filter(v.reportedSnapshots, func(snap object.Snapshot) bool {
		return lineageOf(snap) == l && slices.Contains(v.unreachableHosts, snap.Host) && snap.Host != v.findCurrentHost(snap).Name()
	})
}

// unreachableCopiesError names the hosts that do not answer, and the best snapshot on the others.
func (sc snapshotChooser) unreachableCopiesError(candidates []object.Snapshot) error {
	cause := fmt.Sprintf("%s keeps copies of %s, and does not answer", commaList(sc.view.unreachableHosts), sc.ref.Volume)
	if len(candidates) == 0 {
		return apierror.Unavailable("%s. No other host has such a copy: bring it back, or choose one from:\n  minictl volume copies %s",
			cause, sc.ref.Volume)
	}

	best := newestOf(candidates)
	host := best.Host
	if !sc.view.isOnChosenHost(best) {
		host = "the worker " + host + ", if you trust it"
	}
	return apierror.Unavailable("%s. Bring it back, or take the copy of %s on %s: add --from %s",
		cause, best.Time.Format(time.RFC3339), host, best.Host)
}

// mayMissBetterSnapshot reports whether a host that does not answer may store a snapshot that suits ref better than the candidates. A
// lost host often has old snapshots of its own volume, from before that moved there. They must not hold up the restore.
func (sc snapshotChooser) mayMissBetterSnapshot(candidates []object.Snapshot) bool {
	if sc.ref.NamesOne() || len(candidates) == 0 {
		// A host's report has only its newest snapshot.
		return len(sc.view.unreachableHosts) > 0
	}

	best := newestOf(candidates)
	return slices.ContainsFunc(sc.view.reportedSnapshots, func(snap object.Snapshot) bool {
		if snap.Volume != sc.ref.Volume || !slices.Contains(sc.view.unreachableHosts, snap.Host) {
			return false
		}
		rivals := sc.preferredSnapshots([]object.Snapshot{snap, best}, time.Time{})
		isAmbiguous := len(rivals) > 1 && lineageOf(snap) != lineageOf(best)
		return isAmbiguous || newestOf(rivals).Host == snap.Host
	})
}

// preferredSnapshots narrows the candidates by one preference after the other. A preference that no candidate meets is skipped.
func (sc snapshotChooser) preferredSnapshots(candidates []object.Snapshot, requestedTime time.Time) []object.Snapshot {
	prefer := func(isBetter func(object.Snapshot) bool) {
		if better := xslices.Filter(candidates, isBetter); len(better) > 0 {
			candidates = better
		}
	}

	prefer(func(snap object.Snapshot) bool { return sc.view.isTrustedSnapshot(sc.view.nodeByName(snap.Host), snap) })
	// The user means the data that a restore has replaced only if they give its exact time.
	prefer(func(snap object.Snapshot) bool { return !snap.Replaced || snap.Time.Unix() == requestedTime.Unix() })
	// Among unrelated volumes of one name, prefer the volume that has replicas, and then a volume that still exists.
	prefer(func(snap object.Snapshot) bool { return len(sc.view.bindingsOf(lineageOf(snap))) > 0 })
	prefer(func(snap object.Snapshot) bool {
		return slices.ContainsFunc(sc.view.instances(), func(inst instance) bool { return inst.lineage() == lineageOf(snap) })
	})
	return candidates
}

// VolumeCopyRemove deletes one snapshot if ref has a time or an ID, and otherwise all that ref selects. A snapshot is deleted as a
// whole, with the other volumes in it.
func (c *Coordinator) VolumeCopyRemove(ctx context.Context, ref api.CopyRef) ([]api.VolumeCopy, error) {
	chooser, err := c.loadChooser(ctx, ref, store.ReadLocal)
	if err != nil {
		return nil, err
	}

	selected := chooser.matchingSnapshots()
	if ref.NamesOne() || len(selected) == 0 {
		// If nothing matches, chooseSnapshot returns the error that says why.
		snap, err := chooser.chooseSnapshot()
		if err != nil {
			return nil, err
		}
		selected = []object.Snapshot{snap}
	}
	if err := c.checkUnprotected(ctx, ref.Volume, selected); err != nil {
		return nil, err
	}

	for _, backupHost := range chooser.view.Nodes {
		var req removeRequest
		for _, snap := range selected {
			if snap.Host == backupHost.Name() {
				req.SnapshotIDs = append(req.SnapshotIDs, snap.ID)
				req.Leftovers = append(req.Leftovers, chooser.view.leftoversOf(snap)...)
			}
		}
		if len(req.SnapshotIDs) == 0 {
			continue
		}
		if err := c.removeSnapshots(ctx, backupHost, ref.Volume, req); err != nil {
			return nil, err
		}
	}
	return toAPI(selected), nil
}

// checkUnprotected refuses to remove snapshots with the data of a protected stack, unless the user has confirmed that.
func (c *Coordinator) checkUnprotected(ctx context.Context, name string, snapshots []object.Snapshot) error {
	volumes := []inuse.StackVolume{{Name: name}}
	for _, snap := range snapshots {
		for _, other := range snap.With {
			volumes = append(volumes, inuse.StackVolume{Name: other})
		}
	}
	stacks, err := inuse.ProtectingStacks(ctx, c.cfg.Store, volumes...)
	if err != nil {
		return c.explainStoreError("remove copies of "+name, err)
	}
	return inuse.RequireConfirmation(ctx, stacks, "copies of volume "+name+" would be deleted")
}

// removeSnapshots deletes snapshots of the named volume on one host, and waits until the host's report shows that.
func (c *Coordinator) removeSnapshots(ctx context.Context, backupHost object.Node, name string, req removeRequest) error {
	if _, err := callRemove.Do(ctx, c.cfg.Peers, cluster.NodeID(backupHost.ID), req); err != nil {
		return fmt.Errorf("remove copies of %s on %s: %w", name, backupHost.Name(), explainCallError(backupHost, err))
	}

	// A report lists only a volume's newest snapshot. The removal of an older one shows in the count.
	remaining := len(backupHost.Snapshots) - len(req.SnapshotIDs)
	isOutdated := func(snap object.Snapshot) bool {
		return slices.Contains(req.SnapshotIDs, snap.ID) || (snap.Volume == name && snap.Count > remaining)
	}
	c.awaitReport(ctx, backupHost, func(report object.Storage) bool { return !slices.ContainsFunc(report.Snapshots, isOutdated) })
	return nil
}

// VolumeCopyExport writes one volume of a snapshot as a tar archive.
func (c *Coordinator) VolumeCopyExport(ctx context.Context, ref api.CopyRef, w io.Writer) error {
	chooser, err := c.loadChooser(ctx, ref, store.ReadLocal)
	if err != nil {
		return err
	}
	snap, err := chooser.chooseSnapshot()
	if err != nil {
		return err
	}
	if err := chooser.checkExport(snap, time.Now()); err != nil {
		return err
	}

	// The session only serves to cancel the stream if the host that stores the snapshot goes down.
	s := c.newSession(ctx, discardProgress{})
	defer s.close()
	backupHost := chooser.view.nodeByName(snap.Host)
	go s.watchHost(backupHost)

	req := stepRequest{ID: snap.ID, Volume: snap.Volume, SkipDamaged: ref.SkipDamaged, Leftovers: chooser.view.leftoversOf(snap)}
	archive, err := streamArchive.Open(s.ctx, c.cfg.Peers, cluster.NodeID(backupHost.ID), req)
	if err == nil {
		defer archive.Close()
		_, err = io.Copy(w, archive)
	}
	if err != nil {
		return fmt.Errorf("export the copy of %s on %s: %w", snap.Volume, snap.Host, s.explainError(backupHost, err))
	}
	return nil
}

// checkExport refuses an archive that would pass for a good backup, but is old or lacks data.
func (sc snapshotChooser) checkExport(snap object.Snapshot, now time.Time) error {
	if sched := sc.view.schedules[snap.Volume]; sched != nil && !sc.ref.NamesOne() && isLate(snap, sched, now) {
		return apierror.Conflict("the newest copy of %s is from %s, although it is to be copied every %s. "+
			"Add --at %.12s to export it all the same, or take a new one:\n  minictl volume copy %[1]s",
			snap.Volume, snap.Age(now), sched.Interval(), snap.ID)
	}
	if len(snap.Damaged) > 0 && !sc.ref.SkipDamaged {
		return apierror.Conflict("the copy of %s on %s is damaged in %s: %s",
			snap.Volume, snap.Host, commaList(snap.Damaged), damageAdvice(snap.Volume, snap.ID))
	}

	nested := snap.Nested
	if isOfEarlierRelease := snap.Reason == ""; isOfEarlierRelease {
		nested = xslices.Filter(sc.view.nestedVolumes(lineageOf(snap)), func(name string) bool { return slices.Contains(snap.With, name) })
	}
	if len(nested) > 0 && !sc.ref.Only {
		var commands strings.Builder
		for _, name := range append([]string{snap.Volume}, nested...) {
			fmt.Fprintf(&commands, "\n  minictl volume export --copy --only --at %.12s -o %s.tar %[2]s", snap.ID, untrusted.Word(name))
		}
		return apierror.Conflict("the archive of %s would lack the data in %s, which is mounted inside it. Export each volume:%s",
			snap.Volume, commaList(nested), commands.String())
	}
	return nil
}
