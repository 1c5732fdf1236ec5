// Package history groups restic's snapshots into backups, and decides which backup to restore and which to delete. It
// does no I/O.
//
// A backup is several snapshots, which share a tag. Each has one file, or those of several small volumes. The manifest is written last,
// and records the number of other files, and the unchanged ones that it shares with earlier backups. A backup counts as finished only if
// the manifest and its own files exist.
package history

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/runtime/volume"
)

// Tag is on all of minictl's snapshots. Others in the repository are never touched.
const Tag = "minictl"

// The files of a backup, besides those of its volumes.
const (
	ManifestFile = "cluster.json"
	ImagesFile   = "images.tar"
)

const hostPrefix = "minictl-"

// Backup is a finished backup.
type Backup struct {
	api.Backup
	Origin Origin
	// Snapshots has restic's ID for each file.
	Snapshots map[string]string
	// Lost has the files whose snapshots the backup shared with an earlier one, and which are gone. Its other files can be restored.
	Lost []string

	lineages []string // the "data" tag of each volume; see VolumeTags
	flawed   []string // see Contents
}

// Contents describes a backup's files, besides the manifest.
type Contents struct {
	Saved  int // the number of files that the backup has saved itself
	Reused []Ref
	Flawed []string // the names of saved files that lack some data, so that no backup may reuse them
}

// Origin is the backup from which a cluster was restored, if any.
type Origin struct {
	Cluster string
	Time    time.Time // unknown in the backups of 0.2.0, and then earlier than any other
}

// Host returns the hostname in a cluster's snapshots.
func Host(clusterName string) string { return hostPrefix + clusterName }

// Tags returns the tags that all of a backup's snapshots have.
func Tags(backupID string) []string { return []string{Tag, "backup=" + backupID} }

// VolumeTags returns the tags that a volume adds to its snapshot. The "data" tag hashes the volume's lineage, the part of its ID
// that survives restores. It distinguishes the volume from a later volume of the same name that started empty.
func VolumeTags(vol volume.Volume) []string {
	lineage := sha256.Sum256([]byte(vol.Name + "/" + volume.Lineage(vol.ID)))
	return []string{"volume=" + vol.Name, "data=" + hex.EncodeToString(lineage[:6])}
}

// ManifestTags returns the tags of the manifest's snapshot. They summarize the backup, so that List need not download
// any file.
func ManifestTags(b api.Backup, origin Origin, contents Contents) []string {
	tags := append(Tags(b.ID), fmt.Sprint("saved=", contents.Saved), fmt.Sprint("services=", b.Services), fmt.Sprint("size=", b.Size),
		fmt.Sprint("time=", b.Time.UnixMilli()))
	if b.Partial {
		tags = append(tags, "partial")
	}
	if origin.Cluster != "" {
		tags = append(tags, "after="+origin.Cluster, fmt.Sprint("after-time=", origin.Time.UnixMilli()))
	}
	for _, ref := range contents.Reused {
		tags = append(tags, ref.tag())
	}
	for _, file := range contents.Flawed {
		tags = append(tags, "flawed="+file)
	}
	return tags
}

// List returns the finished backups, the newest first.
func List(snapshots []restic.Snapshot, ownCluster string) []Backup {
	byID := map[string]map[string]restic.Snapshot{} // and then by file
	for _, snap := range snapshots {
		for _, ref := range refsOf(snap) {
			if byID[ref.BackupID] == nil {
				byID[ref.BackupID] = map[string]restic.Snapshot{}
			}
			byID[ref.BackupID][ref.File] = snap
		}
	}

	var all []Backup
	for id := range byID {
		if parts, lost := partsOf(id, byID); parts != nil {
			b := assemble(id, parts)
			b.Lost, b.Partial = lost, b.Partial || len(lost) > 0
			b.Own = b.Cluster == ownCluster
			all = append(all, b)
		}
	}
	slices.SortFunc(all, func(a, b Backup) int { return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(a.ID, b.ID)) })
	return all
}

// partsOf returns a backup's snapshots by their files, or nil if it is unfinished. lost is Backup.Lost.
func partsOf(id string, byID map[string]map[string]restic.Snapshot) (parts map[string]restic.Snapshot, lost []string) {
	parts = maps.Clone(byID[id])
	manifest, hasManifest := parts[ManifestFile]

	// Format 1 has the number in "files". Its readers miss the files that share a snapshot, so under that tag they would take a later
	// backup for unfinished, and restore an older one rather than refuse.
	saved := max(tagNumber(manifest, "saved"), tagNumber(manifest, "files"))
	if !hasManifest || int64(len(parts)) <= saved {
		return nil, nil
	}
	for _, ref := range reusedBy(manifest) {
		if reused, exists := byID[ref.BackupID][ref.File]; exists {
			parts[ref.File] = reused
		} else {
			lost = append(lost, ref.File)
		}
	}
	return parts, lost
}

func assemble(id string, parts map[string]restic.Snapshot) (b Backup) {
	b.ID = id
	b.Snapshots = map[string]string{}
	isCounted := map[string]bool{} // by snapshot
	for file, part := range parts {
		b.Snapshots[file] = part.ID
		if !isCounted[part.ID] {
			isCounted[part.ID] = true
			b.Volumes = append(b.Volumes, tagValues(part, "volume")...)
			b.lineages = append(b.lineages, tagValues(part, "data")...)
		}
	}
	slices.Sort(b.Volumes)

	manifest := parts[ManifestFile]
	b.flawed = tagValues(manifest, "flawed")
	b.Cluster = strings.TrimPrefix(manifest.Hostname, hostPrefix)
	b.Time = time.UnixMilli(tagNumber(manifest, "time")).UTC()
	b.Services = int(tagNumber(manifest, "services"))
	b.Size = tagNumber(manifest, "size")
	b.Partial = slices.Contains(manifest.Tags, "partial")
	b.Origin = Origin{Cluster: tagValue(manifest, "after"), Time: time.UnixMilli(tagNumber(manifest, "after-time"))}
	return b
}

func tagValues(snap restic.Snapshot, key string) (values []string) {
	for _, tag := range snap.Tags {
		if value, found := strings.CutPrefix(tag, key+"="); found {
			values = append(values, value)
		}
	}
	return values
}

func tagValue(snap restic.Snapshot, key string) string {
	if values := tagValues(snap, key); len(values) > 0 {
		return values[0]
	}
	return ""
}

func tagNumber(snap restic.Snapshot, key string) int64 {
	n, _ := strconv.ParseInt(tagValue(snap, key), 10, 64)
	return n
}
