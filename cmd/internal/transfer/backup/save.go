package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sync/semaphore"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
)

// saver is the state of one backup while it is written.
type saver struct {
	*job
	manifest *site.Manifest
	summary  api.Backup
	files    []*dataFile
	added    int64
	restics  *semaphore.Weighted // limits how many save at once
	missing  []string            // the volumes and images that could not be saved, each with the reason
}

// save takes a backup. If a volume or image cannot be read, save stores the rest and then returns an error.
func (j *job) save(ctx context.Context) error {
	ctx, closeExports := context.WithCancel(ctx)
	defer closeExports()

	exports, err := j.openAndCopy(ctx, closeExports)
	if err != nil {
		return err
	}
	s := &saver{job: j, missing: exports.Missing}
	if s.manifest, err = j.cfg.Site.Capture(ctx); err != nil {
		return j.cfg.Explain("read the cluster's state", err)
	}
	s.summary = api.Backup{
		ID:       state.NewID()[:12],
		Time:     time.Now().UTC().Truncate(time.Millisecond),
		Cluster:  j.clusterName(),
		Services: len(s.manifest.Services),
		Own:      true,
	}
	anonymous := j.anonymousVolumes(ctx, s.manifest.Services)
	undecided, err := j.undecidedData(ctx, anonymous, exports.Files)
	if err != nil {
		return err
	}
	s.manifest.LeftOut = append(exports.LeftOut, anonymous...)
	s.manifest.Policy = &j.Setting.Policy

	// The images come first, because nothing keeps a deploy from removing them.
	s.addImages(ctx)
	for _, export := range exports.Open {
		s.addVolumes(export)
	}
	manifestID, err := s.saveAll(ctx)
	if err != nil {
		return err
	}
	snapshots, listErr, err := s.verify(ctx, manifestID)
	if err != nil {
		return fmt.Errorf("backup %s cannot be read back: %w", s.summary.ID, cmp.Or(listErr, err))
	}

	for _, what := range s.manifest.LeftOut {
		printf(j.progress, "Left out: %s.", what)
	}
	if faults := slices.Concat(s.missing, exports.Outdated); len(faults) > 0 {
		return fmt.Errorf("backup %s was saved, but without the present state of %s", s.summary.ID, joinByReason(faults))
	}
	j.result.Backups = []api.Backup{s.summary}
	j.result.LeftOut = s.manifest.LeftOut
	j.result.Files = exports.Files
	j.result.Undecided = untrusted.First(undecided, maxLeftOut)
	printf(j.progress, "Saved backup %s: %s, of which %s was new.",
		s.summary.ID, units.HumanSize(float64(s.summary.Size)), units.HumanSize(float64(s.added)))

	if listErr != nil {
		return fmt.Errorf("backup %s was saved, but old ones cannot be listed: %w", s.summary.ID, listErr)
	}
	if err := j.removeExpired(ctx, snapshots); err != nil {
		return fmt.Errorf("backup %s was saved, but old ones cannot be removed: %w. If the repository is append-only:\n"+
			"    minictl backup update --keep-all", s.summary.ID, err)
	}
	return nil
}

// joinByReason joins texts of the form "subject: reason". It states each reason once, because a host that fails does so for all its
// volumes.
func joinByReason(texts []string) string {
	var reasons []string
	subjects := map[string][]string{}
	for _, text := range texts {
		subject, reason, _ := strings.Cut(text, ": ")
		if subjects[reason] == nil {
			reasons = append(reasons, reason)
		}
		subjects[reason] = append(subjects[reason], subject)
	}

	var groups []string
	for _, reason := range reasons {
		groups = append(groups, strings.Join(subjects[reason], ", ")+": "+reason)
	}
	return strings.Join(groups, "; ")
}

// openAndCopy opens the repository while it takes the volumes' copies. If the repository cannot be opened, it calls abort.
func (j *job) openAndCopy(ctx context.Context, abort func()) (snapshot.Exports, error) {
	if err := j.findProgram(ctx); err != nil {
		return snapshot.Exports{}, err
	}
	printf(j.progress, "Backing up to %s from %s", j.Setting.Location, j.cfg.Cluster.Self().Name)

	var openErr error
	var opening sync.WaitGroup
	opening.Go(func() {
		if openErr = j.open(ctx); openErr != nil {
			abort()
		}
	})
	if j.Setting.Backups.Failures > 0 {
		// The repository may be out of reach again, which must not pause any writers. Or it may fill the disk that the copies need.
		opening.Wait()
		if openErr != nil {
			return snapshot.Exports{}, openErr
		}
		j.makeRoom(ctx)
	}

	exports, err := j.cfg.Copies.OpenNewest(ctx)
	opening.Wait()
	return exports, cmp.Or(openErr, err)
}

// addVolumes adds the files of volumes that were copied together.
func (s *saver) addVolumes(export snapshot.Export) {
	position := -1 // among the manifest's copies, which list only the volumes that were saved
	for _, vol := range export.Volumes {
		vol.File = "volume-" + vol.Name + ".tar"
		isTaken := func(f *dataFile) bool { return f.name == vol.File }
		for n := 2; slices.ContainsFunc(s.files, isTaken); n++ { // hosts can have unrelated volumes of one name
			vol.File = fmt.Sprintf("volume-%s@%d.tar", vol.Name, n)
		}

		s.files = append(s.files, &dataFile{
			name:        vol.File,
			subject:     "volume " + vol.Name,
			label:       vol.Name,
			size:        vol.Size,
			fingerprint: export.Fingerprint(vol.Name),
			tags:        history.VolumeTags(vol.Volume),
			write:       func(ctx context.Context, w io.Writer) error { return export.WriteArchive(ctx, vol.Name, w) },
			finish: func() string {
				if position < 0 {
					position = len(s.manifest.Copies)
					s.manifest.Copies = append(s.manifest.Copies, export.Exported)
					s.manifest.Copies[position].Volumes = nil
				}
				// A batch is saved after the large files that follow its own.
				saved := &s.manifest.Copies[position]
				saved.Volumes = append(saved.Volumes, vol)
				slices.SortFunc(saved.Volumes, func(a, b snapshot.ExportedVolume) int { return cmp.Compare(a.Name, b.Name) })
				s.summary.Volumes = append(s.summary.Volumes, vol.Name)
				slices.Sort(s.summary.Volumes)
				return "Saved as of " + export.Time.UTC().Format(time.RFC3339)
			},
		})
	}
}

// saveAll saves the files that have changed, and then the manifest. It returns the ID of the manifest's snapshot.
func (s *saver) saveAll(ctx context.Context) (manifestID string, err error) {
	var changed []*dataFile
	reusable := s.reusable()
	for _, file := range s.files {
		file.reused = reusable[file.name]
		if file.isReused() {
			s.finishFile(file)
		} else {
			changed = append(changed, file)
		}
	}

	// One batch is filled while the one before is saved.
	filling, previous := &batch{dir: filepath.Join(s.cfg.Dir, "batch")}, &batch{dir: filepath.Join(s.cfg.Dir, "batch2")}
	for _, b := range []*batch{filling, previous} {
		b.clear()
		defer b.clear()
	}
	ctx, stopRestics := context.WithCancel(ctx)
	defer stopRestics()
	hasSeveralSmall := len(xslices.Filter(changed, (*dataFile).fitsBatch)) > 1
	restics := int64(1)
	if s.size() < maxSizeForTwoRestics {
		restics = 2
	}
	s.restics = semaphore.NewWeighted(restics)

	var early *earlyManifest
	for i, file := range changed {
		isLast := i == len(changed)-1
		if isLast {
			failpoint.Reach("backup-last-file")
		}
		if isLast && restics > 1 {
			early = s.startManifest(ctx)
			defer early.cancel()
		}

		// A stream takes no disk space and has no limits, and streamFile reports a file that cannot be read.
		isBatched := hasSeveralSmall && file.fitsBatch() && filling.add(ctx, file) == nil
		if !isBatched {
			err = s.streamFile(ctx, file)
		}
		if err == nil && (isLast || filling.isFull()) {
			s.startBatch(ctx, filling)
			err = s.finishBatch(previous)
			filling, previous = previous, filling
		}
		if err == nil && (isLast || !isBatched) {
			err = s.finishBatch(previous)
		}
		if err != nil {
			return "", err
		}
	}
	return s.saveManifest(ctx, early)
}

// reusable returns no file while the repository is damaged. A file that is saved again may bring back the data that is lost.
func (s *saver) reusable() map[string]history.Ref {
	if s.Setting.Damage != "" || s.listErr != nil {
		return nil
	}
	fingerprints := map[string]string{}
	for _, file := range s.files {
		fingerprints[file.name] = file.fingerprint
	}
	return history.FindReusable(s.snapshots, s.clusterName(), fingerprints)
}

// streamFile saves a file as a snapshot of its own. If the file cannot be read, that is noted, and no error.
func (s *saver) streamFile(ctx context.Context, file *dataFile) error {
	saved, err := s.saveFile(ctx, file.name, s.tagsOf(file), func(ctx context.Context, w io.Writer) error {
		return file.write(ctx, s.showProgress(w, file.label, file.size))
	})
	if _, isSourceErr := errors.AsType[sourceError](err); isSourceErr {
		file.isMissing = true
		s.missing = append(s.missing, file.subject+": "+untrusted.Line(err.Error()))
		return nil
	}
	if err != nil {
		return fmt.Errorf("back up %s: %w", file.subject, err)
	}

	s.added += min(saved.Added, file.size) // restic counts the archive's headers and its own records too
	s.finishFile(file)
	return nil
}

func (s *saver) finishFile(file *dataFile) { s.progress.Status(file.finish(), file.label, 0, 0) }

// size returns the bytes of the data in the backup.
func (s *saver) size() (total int64) {
	for _, file := range s.files {
		if !file.isMissing {
			total += file.size
		}
	}
	return total
}

// verify finds and opens the new backup as a restore would. It also returns all of the repository's snapshots that can be listed.
func (s *saver) verify(ctx context.Context, manifestID string) (snapshots []restic.Snapshot, listErr, err error) {
	var listing sync.WaitGroup
	listing.Go(func() { snapshots, listErr = s.repo.Snapshots(ctx, history.Tag) })
	saved := history.Backup{Snapshots: map[string]string{history.ManifestFile: manifestID}}
	err = (&restorer{job: s.job, chosen: saved}).readManifest(ctx)
	listing.Wait()

	isListed := slices.ContainsFunc(history.List(snapshots, s.clusterName()), func(b history.Backup) bool {
		return b.ID == s.summary.ID && len(b.Lost) == 0 && strings.HasPrefix(b.Snapshots[history.ManifestFile], manifestID)
	})
	if !isListed {
		err = errors.New("the repository does not list it")
	}
	return snapshots, listErr, err
}
