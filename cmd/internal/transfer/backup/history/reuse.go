package history

import (
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// restic cannot make a snapshot of a stream without reading it all. So a backup does not save a file that is unchanged: the tags of its
// manifest name the snapshot that an earlier backup has saved. That snapshot stays for as long as any backup has it.
//
// A backup reuses a snapshot with all of its files, or not at all. Otherwise the data of removed backups would stay in the repository.

// Ref names a file by the backup that has saved it. Unlike a snapshot's ID, that survives restic's copy and tag.
type Ref struct{ BackupID, File string }

func (r Ref) tag() string { return "reuses=" + r.BackupID + "/" + r.File }

// refsOf returns a snapshot's files. It returns none for a snapshot that is no part of a backup.
func refsOf(snap restic.Snapshot) (refs []Ref) {
	id := backupOf(snap)
	if id == "" {
		return nil
	}
	for _, file := range snap.Paths {
		refs = append(refs, Ref{BackupID: id, File: path.Base(file)})
	}
	return refs
}

func backupOf(snap restic.Snapshot) (id string) { return tagValue(snap, "backup") }

func isManifest(snap restic.Snapshot) bool {
	return slices.ContainsFunc(refsOf(snap), func(ref Ref) bool { return ref.File == ManifestFile })
}

func reusedBy(manifest restic.Snapshot) (refs []Ref) {
	for _, value := range tagValues(manifest, "reuses") {
		id, file, _ := strings.Cut(value, "/")
		refs = append(refs, Ref{BackupID: id, File: file})
	}
	return refs
}

// FingerprintTag returns the tag by which a later backup recognizes a file's contents.
func FingerprintTag(file, fingerprint string) string {
	return "fingerprint=" + file + "/" + fingerprint
}

// FindReusable returns the files that a cluster's next backup need not save. fingerprints has that backup's files by name, and an empty
// fingerprint matches none.
//
// A file is reused only from its latest snapshot, and only if a finished backup has it intact. An older one would do as well for a
// restore, but a user who reads the repository with restic asks for "latest".
func FindReusable(snapshots []restic.Snapshot, ownCluster string, fingerprints map[string]string) map[string]Ref {
	own := snapshotsOfCluster(snapshots, ownCluster)
	isIntact := map[string]bool{}
	for _, b := range List(own, ownCluster) {
		for file, id := range b.Snapshots {
			isIntact[id] = !slices.Contains(b.flawed, file) // such a file has a snapshot of its own
		}
	}

	latest := map[string]restic.Snapshot{}
	for _, snap := range own {
		for _, ref := range refsOf(snap) {
			if !snap.Time.Before(latest[ref.File].Time) {
				latest[ref.File] = snap
			}
		}
	}

	reusable := map[string]Ref{}
	for _, snap := range own {
		isOutdated := func(ref Ref) bool {
			fingerprint := fingerprints[ref.File]
			return latest[ref.File].ID != snap.ID || fingerprint == "" || !slices.Contains(snap.Tags, FingerprintTag(ref.File, fingerprint))
		}
		// restic's repair keeps a snapshot's tags, and drops the data that is lost.
		if !isIntact[snap.ID] || snap.Original != "" || slices.ContainsFunc(refsOf(snap), isOutdated) {
			continue
		}
		for _, ref := range refsOf(snap) {
			reusable[ref.File] = ref
		}
	}
	return reusable
}

// Removable returns the IDs of the snapshots that some backups have, and that no other backup needs.
func Removable(snapshots []restic.Snapshot, backupIDs []string) (ids []string) {
	stays := map[string]bool{} // by the ID of a backup
	isNeeded, isReleased := map[Ref]bool{}, map[Ref]bool{}
	for _, snap := range snapshots {
		if !isManifest(snap) {
			continue
		}

		id := backupOf(snap)
		stays[id] = !slices.Contains(backupIDs, id)
		for _, ref := range reusedBy(snap) {
			if stays[id] {
				isNeeded[ref] = true
			} else {
				isReleased[ref] = true
			}
		}
	}

	for _, snap := range snapshots {
		hasFileIn := func(set map[Ref]bool) bool {
			return slices.ContainsFunc(refsOf(snap), func(ref Ref) bool { return set[ref] })
		}
		isPart := slices.Contains(backupIDs, backupOf(snap)) || hasFileIn(isReleased)
		if isPart && !hasFileIn(isNeeded) && !stays[backupOf(snap)] {
			ids = append(ids, snap.ID)
		}
	}
	return ids
}

func snapshotsOfCluster(snapshots []restic.Snapshot, clusterName string) []restic.Snapshot {
	return slices.DeleteFunc(slices.Clone(snapshots), func(snap restic.Snapshot) bool {
		return snap.Hostname != Host(clusterName) || backupOf(snap) == ""
	})
}
