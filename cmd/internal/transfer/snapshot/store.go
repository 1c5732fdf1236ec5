package snapshot

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

const (
	// recordFormat is the version of the format of a record, and of the repositories that it refers to. Formats 1 and 2 differ only in the
	// lists of files. A release that knows only 1 would take the later lists for damaged, and free their blocks.
	recordFormat = 2
	recordExt    = ".json"
)

// record describes a snapshot on disk. The snapshot exists from the moment that its record is written.
type record struct {
	Format   int            `json:"format"`
	ID       string         `json:"id"`
	Number   int            `json:"number"` // orders snapshots, whatever the clocks say
	Time     time.Time      `json:"time"`
	Source   string         `json:"source"`             // the name of the host that had the volumes
	Replaced bool           `json:"replaced,omitempty"` // the snapshot saves the data that a restore has replaced
	Volumes  []storedVolume `json:"volumes"`

	// The snapshots of earlier releases lack these fields, and the volumes' histories.
	Reason api.CopyReason `json:"reason,omitempty"`
	Digest string         `json:"digest,omitempty"` // of the contents of all volumes
	Pause  time.Duration  `json:"pause,omitempty"`
	// Allocated is the disk space that all volumes took on their host, or 0 if that is unknown.
	Allocated int64 `json:"allocated,omitempty"`
	// Leftover is set if the snapshot was a leftover. Its Number is then 0; see view.numberOfLeftover.
	// Its Reason is api.CopyManual.
	Leftover bool `json:"leftover,omitempty"`
	// Damaged has the first damaged files of each volume that has any. It is guarded by snapshotStore.mu.
	Damaged map[string][]string `json:"damaged,omitempty"`
}

// storedVolume is one volume of a snapshot.
type storedVolume struct {
	volume.Volume
	Version int      `json:"version"`          // in the volume's repository
	Size    int64    `json:"size"`             // of its files, in bytes
	Added   int64    `json:"added"`            // the bytes that it does not share with the previous snapshot
	Nested  []string `json:"nested,omitempty"` // see view.nestedVolumes

	NeedsReflinks bool `json:"needsReflinks,omitempty"` // see api.VolumeCopy
	// Fingerprint is equal for two snapshots of a volume only if they have the same archive. The snapshots of earlier releases have none.
	Fingerprint string `json:"fingerprint,omitempty"`
}

func (r *record) hasKnownFormat() bool { return r.Format >= 1 && r.Format <= recordFormat }

// findVolume returns nil if the snapshot has no volume of that name.
func (r *record) findVolume(name string) *storedVolume {
	if i := slices.IndexFunc(r.Volumes, func(vol storedVolume) bool { return vol.Name == name }); i >= 0 {
		return &r.Volumes[i]
	}
	return nil
}

// snapshotStore is the directory with the snapshots that a host stores:
//
//	ID.json       a record for each snapshot, which names one version of each of its volumes
//	VOLUME@HASH/  a repository for each volume: numbered versions of its files, which share their unchanged blocks
//
// To sweep a repository is to delete the versions and blocks that no snapshot needs.
type snapshotStore struct {
	dir      string
	disk     diskspace.FileSystem
	log      *slog.Logger
	onChange func(volumeName string)
	// loadErr is set if a record could not be read. That record may need any version, so nothing is swept. Nothing is added either,
	// because its space could never be freed.
	loadErr error

	mu      sync.Mutex
	records []*record       // the newest first
	pins    map[*record]int // the number of readers of each snapshot
	repos   map[mirror.Repository]*repository
	refused []refusal // at most one for each set of volumes
}

// repository adds a lock to a mirror.Repository, which is only a path.
type repository struct {
	mirror.Repository
	volumeName   string        // see shortName
	lock         chan struct{} // full while versions are added or swept; a channel, so that waiting can be cancelled
	lastVerified time.Time     // guarded by lock
	isSuspect    atomic.Bool   // a read has met damage since then
}

func openSnapshotStore(dir string, log *slog.Logger, onChange func(volumeName string)) (*snapshotStore, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	s := &snapshotStore{dir: dir, log: log, onChange: onChange, pins: map[*record]int{}, repos: map[mirror.Repository]*repository{}}
	s.disk = diskspace.At(dir)
	for _, entry := range entries {
		if entry.IsDir() || !strings.HasSuffix(entry.Name(), recordExt) {
			continue
		}

		path := filepath.Join(dir, entry.Name())
		rec, err := readRecord(path)
		if err != nil {
			s.loadErr = fmt.Errorf("cannot read the record of a copy, %s: %w; remove that file there, and restart the daemon", path, err)
			log.Error("this host takes no more copies", "err", s.loadErr)
			continue
		}
		s.records = append(s.records, rec)
	}
	slices.SortFunc(s.records, func(a, b *record) int { return cmp.Compare(b.Number, a.Number) })
	return s, nil
}

func readRecord(path string) (*record, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var rec record
	if err := json.Unmarshal(data, &rec); err != nil {
		return nil, err
	}
	if !rec.hasKnownFormat() {
		return nil, fmt.Errorf("it has format %d, and this release knows only those up to %d", rec.Format, recordFormat)
	}
	return &rec, nil
}

// repositoryOf returns the path of a volume's repository. The hash tells unrelated volumes of one name apart, and stays the same
// through moves and restores. The name before it is only for people.
func (s *snapshotStore) repositoryOf(vol volume.Volume) mirror.Repository {
	sum := sha256.Sum256([]byte(vol.Name + "/" + volume.Lineage(vol.ID)))
	return mirror.Repository(filepath.Join(s.dir, fmt.Sprintf("%s@%x", shortName(vol.Name), sum[:12])))
}

// shortName returns the part of a volume's name that fits into the name of its repository.
func shortName(name string) string { return name[:min(len(name), 200)] }

// isIn reports whether a volume is stored in a repository. It compares the names first, because the host may have thousands of records.
func (s *snapshotStore) isIn(repo *repository, vol *storedVolume) bool {
	return shortName(vol.Name) == repo.volumeName && s.repositoryOf(vol.Volume) == repo.Repository
}

func (s *snapshotStore) repositoryOfSnapshot(snap object.Snapshot) mirror.Repository {
	return s.repositoryOf(volume.Volume{Name: snap.Volume, ID: snap.InstanceID})
}

func (s *snapshotStore) recordPath(rec *record) string { return filepath.Join(s.dir, rec.ID+recordExt) }

// lockRepository locks a volume's repository, so that versions can be added. Lock several in the order of the volumes' names.
func (s *snapshotStore) lockRepository(ctx context.Context, vol volume.Volume) (*repository, error) {
	if s.loadErr != nil {
		return nil, s.loadErr
	}
	return s.lockPath(ctx, s.repositoryOf(vol))
}

func (s *snapshotStore) repositoryAt(path mirror.Repository) *repository {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.repos[path] == nil {
		name, _, _ := strings.Cut(filepath.Base(string(path)), "@")
		s.repos[path] = &repository{Repository: path, volumeName: name, lock: make(chan struct{}, 1)}
	}
	return s.repos[path]
}

func (s *snapshotStore) lockPath(ctx context.Context, path mirror.Repository) (*repository, error) {
	repo := s.repositoryAt(path)
	select {
	case repo.lock <- struct{}{}:
		return repo, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *snapshotStore) sweepAndUnlock(ctx context.Context, repo *repository) {
	s.sweepLocked(ctx, repo)
	<-repo.lock
}

func (s *snapshotStore) sweepLocked(ctx context.Context, repo *repository) {
	if s.loadErr != nil {
		return
	}

	s.mu.Lock()
	// A pinned snapshot may have been deleted, but is still being read.
	inUse := slices.AppendSeq(slices.Clone(s.records), maps.Keys(s.pins))
	needed := s.versionsIn(repo, inUse)
	s.mu.Unlock()

	if err := repo.Sweep(ctx, needed); err != nil && ctx.Err() == nil {
		s.log.Error("free the space of old copies", "path", repo.Repository, "err", err)
	}
}

// versionsIn returns the versions of a repository to which the records refer, in the records' order.
func (s *snapshotStore) versionsIn(repo *repository, records []*record) []int {
	var versions []int
	for _, rec := range records {
		for i := range rec.Volumes {
			if vol := &rec.Volumes[i]; s.isIn(repo, vol) {
				versions = append(versions, vol.Version)
			}
		}
	}
	return versions
}

// newestVersion returns the version of a repository's newest snapshot, or 0.
func (s *snapshotStore) newestVersion(repo *repository) int {
	s.mu.Lock()
	defer s.mu.Unlock()

	if versions := s.versionsIn(repo, s.records); len(versions) > 0 {
		return versions[0]
	}
	return 0
}

func (s *snapshotStore) sweepAll(ctx context.Context) {
	entries, _ := os.ReadDir(s.dir) // openSnapshotStore has just read the directory
	for _, entry := range entries {
		if entry.IsDir() && strings.Contains(entry.Name(), "@") {
			s.sweep(ctx, mirror.Repository(filepath.Join(s.dir, entry.Name())))
		}
	}
}

func (s *snapshotStore) sweepVolumes(ctx context.Context, vols []storedVolume) {
	swept := map[mirror.Repository]bool{}
	for _, vol := range vols {
		if path := s.repositoryOf(vol.Volume); !swept[path] {
			swept[path] = true
			s.sweep(ctx, path)
		}
	}
}

func (s *snapshotStore) sweep(ctx context.Context, path mirror.Repository) {
	if repo, err := s.lockPath(ctx, path); err == nil {
		s.sweepAndUnlock(ctx, repo)
	}
}

// add commits a snapshot, whose repositories must be locked.
func (s *snapshotStore) add(rec *record) error {
	defer s.notify(rec.Volumes)
	s.mu.Lock()
	defer s.mu.Unlock()

	rec.Format = recordFormat
	position := 0
	if rec.Leftover {
		position = len(s.records)
	} else if len(s.records) > 0 {
		// The new snapshot must sort as the newest on this host.
		rec.Number = max(rec.Number, s.records[0].Number+1)
	}
	if err := s.writeRecord(rec); err != nil {
		return err
	}
	s.records = slices.Insert(s.records, position, rec)
	return nil
}

func (s *snapshotStore) writeRecord(rec *record) error {
	data, err := json.Marshal(rec)
	if err != nil {
		return err
	}
	return atomicfile.Write(s.recordPath(rec), data)
}

// deleteRecords deletes records from the disk and from s.records. s.mu must be held.
func (s *snapshotStore) deleteRecords(records []*record) error {
	var removeErr error
	hasDeleted := false
	for _, rec := range records {
		if err := os.Remove(s.recordPath(rec)); err != nil {
			removeErr = errors.Join(removeErr, err)
			continue
		}
		s.records = slices.DeleteFunc(s.records, func(other *record) bool { return other == rec })
		hasDeleted = true
	}
	if !hasDeleted {
		return removeErr
	}

	// Sync before the blocks are swept: a record that came back after a power cut would lack them.
	dir, err := os.Open(s.dir)
	if err != nil {
		return errors.Join(removeErr, err)
	}
	syncErr := dir.Sync()
	return errors.Join(removeErr, syncErr, dir.Close())
}

// remove deletes snapshots, and frees their space.
func (s *snapshotStore) remove(ctx context.Context, ids []string) error {
	s.mu.Lock()
	records := xslices.Filter(s.records, func(rec *record) bool { return slices.Contains(ids, rec.ID) })
	err := s.deleteRecords(records)
	s.mu.Unlock()

	var vols []storedVolume
	for _, rec := range records {
		vols = append(vols, rec.Volumes...)
	}
	s.notify(vols)
	s.sweepVolumes(ctx, vols)
	return err
}

func (s *snapshotStore) notify(changed []storedVolume) {
	for _, vol := range changed {
		s.onChange(vol.Name)
	}
}

// pin returns a snapshot's record. The snapshot's data stays on disk until unpin is called, even if the snapshot is deleted.
// Until then, it can be pinned again.
func (s *snapshotStore) pin(ctx context.Context, id string) (rec *record, unpin func(), err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	onDisk := slices.AppendSeq(slices.Clone(s.records), maps.Keys(s.pins))
	i := slices.IndexFunc(onDisk, func(rec *record) bool { return rec.ID == id })
	if i < 0 {
		return nil, nil, apierror.NotFound("that copy has just been removed")
	}

	rec = onDisk[i]
	s.pins[rec]++
	return rec, func() { s.unpin(context.WithoutCancel(ctx), rec) }, nil
}

func (s *snapshotStore) unpin(ctx context.Context, rec *record) {
	s.mu.Lock()
	s.pins[rec]--
	if s.pins[rec] == 0 {
		delete(s.pins, rec)
	}
	isDeleted := !slices.Contains(s.records, rec)
	s.mu.Unlock()

	if isDeleted {
		s.sweepVolumes(ctx, rec.Volumes)
	}
}

// list returns the snapshots of the named volume, the newest first. With an empty name, it lists each snapshot once for each volume.
func (s *snapshotStore) list(name string) []object.Snapshot {
	s.mu.Lock()
	defer s.mu.Unlock()

	var snapshots []object.Snapshot
	for _, rec := range s.records {
		for i := range rec.Volumes {
			if name == "" || rec.Volumes[i].Name == name {
				snapshots = append(snapshots, rec.describe(rec.Volumes[i]))
			}
		}
	}
	return snapshots
}

// describe returns one volume of the snapshot in the form that other hosts get.
func (r *record) describe(vol storedVolume) object.Snapshot {
	info := api.VolumeCopy{
		ID:       r.ID,
		Volume:   vol.Name,
		Time:     r.Time,
		Source:   r.Source,
		Size:     vol.Size,
		Added:    vol.Added,
		Replaced: r.Replaced,
		Reason:   r.Reason,
		Pause:    r.Pause,
		Damaged:  r.Damaged[vol.Name],
	}
	if r.Leftover {
		info.Reason = api.CopyLeftover
	}
	snap := object.Snapshot{
		VolumeCopy:   info,
		InstanceID:   vol.ID,
		Count:        1,
		Number:       r.Number,
		History:      vol.History,
		Digest:       r.Digest,
		Incomplete:   len(r.Damaged) > 0,
		DamagedCount: min(1, len(info.Damaged)),
	}
	if isByDefault(r) {
		snap.DefaultCount = 1
	}
	for _, other := range r.Volumes {
		snap.TotalSize += other.Size
		snap.HasBind = snap.HasBind || other.ReplacesBind()
		if other.NeedsReflinks {
			snap.NeedsReflinks = other.Name
		}
		if other.Name != vol.Name {
			snap.With = append(snap.With, other.Name)
		}
		if other.Size > 0 && slices.Contains(vol.Nested, other.Name) {
			snap.Nested = append(snap.Nested, other.Name)
		}
	}
	return snap
}
