package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// This file hands snapshots to an off-site backup, as one tar archive for each volume.

// Exported describes volumes that were copied together, outside the cluster. Its JSON form is stored in backups.
type Exported struct {
	ID      string           `json:"id"` // of the snapshot
	Time    time.Time        `json:"time"`
	Host    string           `json:"host"`    // the name of the host that had the volumes
	Volumes []ExportedVolume `json:"volumes"` // sorted by name
}

// ExportedVolume is one volume of an exported snapshot.
type ExportedVolume struct {
	volume.Volume
	Size int64 `json:"size"` // of its files, in bytes
	// BindSource is the directory on the host, if the volume stands for a bind mount.
	BindSource string `json:"bindSource,omitempty"`
	// File is the name under which the caller has stored the archive.
	File string `json:"file"`
}

// Names returns the names of the volumes.
func (e Exported) Names() []string { return volumeNames(e.records()) }

// Size returns the bytes of all volumes.
func (e Exported) Size() (total int64) {
	for _, vol := range e.Volumes {
		total += vol.Size
	}
	return total
}

func (e Exported) records() (records []volume.Volume) {
	for _, vol := range e.Volumes {
		records = append(records, vol.Volume)
	}
	return records
}

// Export is an open snapshot. Its data stays on disk until the context of OpenNewest ends, even if the snapshot is removed.
type Export struct {
	Exported
	session    *session
	backupHost object.Node
	record     *record
}

// Exports is the result of OpenNewest. Each text names a volume or a path, and gives the reason.
type Exports struct {
	Open     []Export
	LeftOut  []string // data outside the scope
	Missing  []string // volumes that should be among Open
	Outdated []string // volumes that have got no new snapshot
	// Files has the bare paths of the writable bind mounts that cannot be copied: single files, and the paths in a directory that a
	// symbolic link leads out of it.
	Files []string
}

// OpenNewest takes a snapshot of each volume that belongs in a backup, and then opens the newest snapshot of every volume that has any.
func (c *Coordinator) OpenNewest(ctx context.Context) (Exports, error) {
	refreshed, files, err := c.refreshSnapshots(ctx)
	exports := Exports{Files: files}
	if err != nil {
		return exports, err
	}
	v, err := c.loadViewWithStacks(ctx, store.ReadFromLeader)
	if err != nil {
		return exports, err
	}

	pinned := c.pinNewest(ctx, v)
	var saved []ExportedVolume
	selector := exportSelector{view: v, refreshed: refreshed, now: time.Now()}
	for _, group := range selector.selectExports(&exports) {
		export, err := v.newExport(group, pinned[group[0].Host])
		if err == nil {
			exports.Open = append(exports.Open, export)
			saved = append(saved, export.Volumes...)
			continue
		}
		for _, snap := range group {
			exports.Missing = append(exports.Missing, describeVolume(snap.Volume, apierror.Sentence(err)))
		}
	}

	c.removeReplacedSnapshots(ctx, v, refreshed)
	exports.LeftOut = append(exports.LeftOut, selector.outsideBackups(saved, files)...)
	return exports, nil
}

// exportSelector decides which snapshots a backup gets, and says what it lacks.
type exportSelector struct {
	view      *view
	refreshed map[lineage]refreshResult // the snapshots that were just taken for the backup
	now       time.Time
}

// selectExports returns each volume's newest usable snapshot, grouped by ID. It notes in exports what that does not cover.
func (es exportSelector) selectExports(exports *Exports) (groups [][]object.Snapshot) {
	for _, l := range es.currentLineages() {
		sched := es.view.scheduleOfLineage(l)
		all := es.view.trustedSnapshotsOf(l)
		usable := xslices.Filter(all, func(snap object.Snapshot) bool {
			return transfer.IsUp(es.view.nodeByName(snap.Host)) && !snap.Incomplete
		})
		if fresh := xslices.Filter(usable, es.refreshed[l].isCoveredBy); len(fresh) > 0 {
			usable = fresh
		} else if safer := xslices.Filter(usable, es.view.isOnChosenHost); len(safer) > 0 {
			usable = safer
		}

		snap := newestOf(usable)
		_, wasRefreshed := es.refreshed[l]
		isInScope := wasRefreshed || sched != nil
		switch {
		case !wasRefreshed && es.isGone(l):
			// Otherwise every backup would have its last copy, and retention would never drop the data.
			if len(all) > 0 && !es.view.HasNode(es.view.nodeByName(all[0].Source).ID) {
				exports.LeftOut = append(exports.LeftOut, describeVolume(l.name, "its host has left the cluster, and no service uses it"))
			}
			continue
		case es.view.isExcluded(l):
			exports.LeftOut = append(exports.LeftOut, describeVolume(l.name, "its services exclude it"))
			continue
		case !isInScope && len(all) == 0:
			exports.LeftOut = append(exports.LeftOut, describeVolume(l.name, es.describeNoCopies(l)))
			continue
		case !isInScope && es.view.isOfHostDirectory(all[0]) && es.isAbandonedDirectory(l):
			exports.LeftOut = append(exports.LeftOut, describeVolume(l.name, "its directory is excluded, or no service writes to it any more"))
			continue
		case !isInScope && isTakenForBackup(all[0]) && len(es.view.mountsOfLineage(l)) == 0:
			// The volume has been given up. The backup that took this copy has its last state.
			continue
		case len(usable) == 0:
			exports.Missing = append(exports.Missing, describeVolume(l.name, cmp.Or(es.refreshed[l].failure, "no host that is up has a whole copy")))
			continue
		case !isInScope && !es.view.isOnChosenHost(snap) && len(es.view.bindingsOf(l)) == 0:
			// The worker may have made both the volume and the snapshot up.
			exports.LeftOut = append(exports.LeftOut, describeVolume(l.name, "only its own worker has a copy, and no schedule asks for one"))
			continue
		case es.refreshed[l].failure != "":
			exports.Outdated = append(exports.Outdated, describeVolume(l.name, "its newest copy is from "+snap.Age(es.now)+": "+es.refreshed[l].failure))
		case es.refreshed[l].isCoveredBy(snap):
		case es.refreshed[l].id != "":
			exports.Outdated = append(exports.Outdated, describeVolume(l.name, "its new copy is lost, and the one before is from "+snap.Age(es.now)))
		case sched != nil && isLate(snap, sched, es.now):
			exports.Outdated = append(exports.Outdated, describeVolume(l.name, "its newest copy is from "+snap.Age(es.now)))
		case sched == nil && !slices.ContainsFunc(snap.With, func(name string) bool { return es.view.schedules[name] != nil }):
			reason := "what was written after " + snap.Time.UTC().Format(time.RFC3339) + ", because only its copies are left"
			exports.LeftOut = append(exports.LeftOut, describeVolume(l.name, reason))
		}

		i := slices.IndexFunc(groups, func(group []object.Snapshot) bool { return group[0].ID == snap.ID && group[0].Host == snap.Host })
		if i < 0 {
			groups = append(groups, []object.Snapshot{snap})
		} else {
			groups[i] = append(groups[i], snap)
		}
	}
	exports.LeftOut = slices.Compact(exports.LeftOut)
	return groups
}

// describeNoCopies says that a volume has no copies. It names the host if another has a volume of that name, which may be in the backup.
func (es exportSelector) describeNoCopies(l lineage) string {
	var hosts []string
	hasNamesake := false
	for _, inst := range es.view.instances() {
		if inst.lineage() == l {
			hosts = append(hosts, inst.node.Name())
		} else if inst.Name == l.name {
			hasNamesake = true
		}
	}
	if !hasNamesake || len(hosts) == 0 {
		return "it has no copies"
	}
	return "the one on " + strings.Join(hosts, ", ") + " has no copies"
}

// isAbandonedDirectory reports whether the volume for a bind mount's directory still exists, although no mount asks for it.
func (es exportSelector) isAbandonedDirectory(l lineage) bool {
	exists := slices.ContainsFunc(es.view.instances(), func(inst instance) bool { return inst.lineage() == l })
	return exists && es.view.directoryOf(l.name) == ""
}

func isTakenForBackup(snap object.Snapshot) bool {
	return snap.Reason == api.CopyBackup || snap.Reason == api.CopyProject
}

func describeVolume(name, reason string) string {
	return "volume " + untrusted.Word(name) + ": " + untrusted.Clip(reason, maxFailureLength)
}

// currentLineages returns the volumes that exist or that a replica waits for, with the refreshed ones, sorted by name. It adds a volume of
// which only snapshots are left, unless a later one of that name has snapshots too.
func (es exportSelector) currentLineages() []lineage {
	all := slices.Collect(maps.Keys(es.refreshed))
	for _, inst := range es.view.instances() {
		all = append(all, inst.lineage())
	}
	for _, binding := range es.view.Bindings {
		if binding.ID != "" && len(es.view.MountsOf(binding)) > 0 {
			all = append(all, newLineage(binding.Volume, binding.ID))
		}
	}
	for _, snap := range es.view.snapshotsWhere(es.view.isTrustedSnapshot) {
		if !slices.ContainsFunc(all, func(l lineage) bool { return l.name == snap.Volume && len(es.view.trustedSnapshotsOf(l)) > 0 }) {
			all = append(all, lineageOf(snap))
		}
	}
	slices.SortFunc(all, func(a, b lineage) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.id, b.id)) })
	return slices.Compact(all)
}

func (v *view) scheduleOfLineage(l lineage) *object.Schedule {
	isScheduled := slices.ContainsFunc(v.instances(), func(inst instance) bool { return inst.lineage() == l && v.scheduleOf(inst) != nil })
	if isScheduled || len(v.bindingsOf(l)) > 0 {
		return v.schedules[l.name]
	}
	return nil
}

// newExport returns the export of some volumes of one snapshot, which their backup host has pinned.
func (v *view) newExport(group []object.Snapshot, pinned *pinnedHost) (Export, error) {
	if pinned.err != nil {
		return Export{}, pinned.err
	}
	first := group[0]
	export := Export{
		Exported:   Exported{ID: first.ID, Time: first.Time, Host: cmp.Or(v.findCurrentHost(first).Name(), first.Source)},
		session:    pinned.session,
		backupHost: v.nodeByName(first.Host),
		record:     pinned.records[first.ID],
	}

	for _, snap := range group {
		stored := export.record.findVolume(snap.Volume)
		// The name, which may be a worker's, becomes a file name and a tag.
		if stored == nil || newLineage(stored.Name, stored.ID) != lineageOf(snap) || volume.CheckName(snap.Volume) != nil {
			return export, apierror.Conflict("the copy on %s has other volumes than it was said to", first.Host)
		}
		exported := ExportedVolume{Volume: stored.Volume, Size: snap.Size}
		isNamesake := len(v.bindingsOf(lineageOf(snap))) == 0 && v.hostDirectoryOf(snap.Source, snap.Volume) == nil
		if !isNamesake || v.isLostDirectory(lineageOf(snap)) { // a mere namesake has no claim to the directory
			exported.BindSource = v.directoryOf(snap.Volume)
		}
		export.Volumes = append(export.Volumes, exported)
	}
	return export, nil
}

// Fingerprint returns a hash that changes whenever a volume's archive does, or "" if there is none.
func (e Export) Fingerprint(name string) string {
	vol := e.record.findVolume(name)
	if vol.Fingerprint == "" {
		return ""
	}
	// With the host's ID in there, a worker cannot pass its files off as those of another host's snapshot.
	hash := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", e.backupHost.ID, volume.Lineage(vol.ID), vol.Fingerprint))
	return hex.EncodeToString(hash[:16])
}

// WriteArchive writes one of the volumes as a tar archive for restic.
func (e Export) WriteArchive(ctx context.Context, name string, w io.Writer) error {
	streamCtx, cancel := context.WithCancel(e.session.ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, cancel)
	defer stop()

	req := stepRequest{ID: e.ID, Volume: name, Aligned: true}
	archive, err := streamArchive.Open(streamCtx, e.session.cfg.Peers, cluster.NodeID(e.backupHost.ID), req)
	if err == nil {
		defer archive.Close()
		_, err = io.Copy(w, archive)
	}
	if err != nil {
		return e.session.explainError(e.backupHost, err)
	}
	return nil
}

// isGone reports whether no host has a volume any more, and no service waits for it. Its copies may be left.
func (es exportSelector) isGone(l lineage) bool {
	exists := slices.ContainsFunc(es.view.instances(), func(inst instance) bool { return inst.lineage() == l })
	return !exists && len(es.view.mountsOfLineage(l)) == 0 && !es.view.isLostDirectory(l)
}

// outsideBackups names the storage that no backup brings back as it was, each with the reason. saved are the backup's volumes, and files
// are as in Exports.
func (es exportSelector) outsideBackups(saved []ExportedVolume, files []string) (all []string) {
	for _, storage := range es.view.Inventory() {
		switch storage.Kind {
		case volumebinding.HostPath:
			covers := func(vol ExportedVolume) bool { return vol.BindSource != "" && isWithin(storage.Source, vol.BindSource) }
			if !slices.ContainsFunc(saved, covers) || slices.Contains(files, storage.Source) {
				all = append(all, "bind mount "+storage.Source+": it has no copies")
			}
		case volumebinding.FileServer:
			all = append(all, describeVolume(storage.Source, "it is on a file server, which needs a backup of its own"))
		case volumebinding.Disk:
			all = append(all, "the place of "+storage.Source+" on "+storage.Device+": a restore makes it a plain volume")
		}
	}
	return slices.Compact(all)
}
