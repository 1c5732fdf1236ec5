package history

import (
	"path"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// restic cannot make a snapshot of a stream without reading it all. So a backup does not save a file that is unchanged: the tags of its
// manifest name the snapshot that an earlier backup has saved. That snapshot stays for as long as any backup has it.

// Ref names a file by the backup that has saved it. Unlike a snapshot's ID, that survives restic's copy and tag.
type Ref struct{ BackupID, File string }

func (r Ref) tag() string { return "reuses=" + r.BackupID + "/" + r.File }

// refOf returns the zero Ref for a snapshot that is no part of a backup.
func refOf(snap restic.Snapshot) Ref {
	if id := tagValue(snap, "backup"); id != "" && len(snap.Paths) == 1 {
		return Ref{BackupID: id, File: path.Base(snap.Paths[0])}
	}
	return Ref{}
}

func reusedBy(manifest restic.Snapshot) (refs []Ref) {
	for _, value := range tagValues(manifest, "reuses") {
		id, file, _ := strings.Cut(value, "/")
		refs = append(refs, Ref{BackupID: id, File: file})
	}
	return refs
}

// FingerprintTag returns the tag by which a later backup recognizes a file's contents.
func FingerprintTag(fingerprint string) string { return "fingerprint=" + fingerprint }

// Reusable has the snapshots that a cluster's next backup may reuse, by the names of their files.
type Reusable map[string]restic.Snapshot

// FindReusable returns the latest snapshot of each of a cluster's files, if a finished backup has it intact. An older one would do as well
// for a restore, but a user who reads the repository with restic asks for "latest".
func FindReusable(snapshots []restic.Snapshot, ownCluster string) Reusable {
	own := snapshotsOfCluster(snapshots, ownCluster)
	isIntact := map[string]bool{}
	for _, b := range List(own, ownCluster) {
		for file, id := range b.Snapshots {
			isIntact[id] = !slices.Contains(b.flawed, file)
		}
	}

	latest := Reusable{}
	for _, snap := range own {
		if file := refOf(snap).File; !snap.Time.Before(latest[file].Time) {
			latest[file] = snap
		}
	}
	for file, snap := range latest {
		// restic's repair keeps a snapshot's tags, and drops the data that is lost.
		if !isIntact[snap.ID] || snap.Original != "" {
			delete(latest, file)
		}
	}
	return latest
}

// Find returns the saved file with that name and fingerprint. An empty fingerprint matches none.
func (r Reusable) Find(file, fingerprint string) (Ref, bool) {
	if snap := r[file]; fingerprint != "" && tagValue(snap, "fingerprint") == fingerprint {
		return refOf(snap), true
	}
	return Ref{}, false
}

// Removable returns the IDs of the snapshots that some backups have, and that no other backup needs.
func Removable(snapshots []restic.Snapshot, backupIDs []string) (ids []string) {
	stays := map[string]bool{} // by the ID of a backup
	isNeeded, isReleased := map[Ref]bool{}, map[Ref]bool{}
	for _, snap := range snapshots {
		manifest := refOf(snap)
		if manifest.File != ManifestFile {
			continue
		}

		stays[manifest.BackupID] = !slices.Contains(backupIDs, manifest.BackupID)
		for _, ref := range reusedBy(snap) {
			if stays[manifest.BackupID] {
				isNeeded[ref] = true
			} else {
				isReleased[ref] = true
			}
		}
	}

	for _, snap := range snapshots {
		ref := refOf(snap)
		isPart := slices.Contains(backupIDs, ref.BackupID) || isReleased[ref]
		if isPart && !isNeeded[ref] && !stays[ref.BackupID] {
			ids = append(ids, snap.ID)
		}
	}
	return ids
}

func snapshotsOfCluster(snapshots []restic.Snapshot, clusterName string) []restic.Snapshot {
	return slices.DeleteFunc(slices.Clone(snapshots), func(snap restic.Snapshot) bool {
		return snap.Hostname != Host(clusterName) || refOf(snap) == Ref{}
	})
}
