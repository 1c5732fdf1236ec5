package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/site"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/wait"
)

// saver is the state of one backup while it is written.
type saver struct {
	*job
	manifest *site.Manifest
	summary  api.Backup
	files    []string
	added    int64
	missing  []string // the volumes and images that could not be saved, each with the reason
}

// sourceError is a failure to read from the cluster. The backup continues without the affected file, whereas an error
// of the repository aborts the backup.
type sourceError struct{ error }

// save takes a backup. If a volume or image cannot be read, save stores the rest and then returns an error.
func (j *job) save(ctx context.Context) error {
	ctx, closeExports := context.WithCancel(ctx)
	defer closeExports()

	printf(j.progress, "Backing up to %s from %s", j.Setting.Location, j.cfg.Cluster.Self().Name)
	if j.Setting.Backups.Failures > 0 {
		j.makeRoom(ctx)
	}
	exports, err := j.cfg.Copies.OpenNewest(ctx)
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
	if err := s.saveImages(ctx); err != nil {
		return err
	}
	for _, export := range exports.Open {
		if err := s.saveVolumes(ctx, export); err != nil {
			return err
		}
	}
	failpoint.Reach("backup-volumes-saved")
	if err := s.saveManifest(ctx); err != nil {
		return err
	}
	snapshots, listErr := j.repo.Snapshots(ctx, history.Tag)
	if err := s.verify(ctx, snapshots); err != nil {
		return fmt.Errorf("backup %s cannot be read back: %w", s.summary.ID, cmp.Or(listErr, err))
	}

	for _, what := range s.manifest.LeftOut {
		printf(j.progress, "Left out: %s.", what)
	}
	if faults := slices.Concat(s.missing, exports.Outdated); len(faults) > 0 {
		return fmt.Errorf("backup %s was saved, but without the present state of %s", s.summary.ID, strings.Join(faults, "; "))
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

// verify finds and opens the new backup as a restore would.
func (s *saver) verify(ctx context.Context, snapshots []restic.Snapshot) error {
	for _, listed := range history.List(snapshots, s.clusterName()) {
		if listed.ID == s.summary.ID {
			return (&restorer{job: s.job, chosen: listed}).readManifest(ctx)
		}
	}
	return errors.New("the repository does not list it")
}

// saveVolumes saves volumes that were copied together.
func (s *saver) saveVolumes(ctx context.Context, export snapshot.Export) error {
	saved := export.Exported
	saved.Volumes = nil
	for _, vol := range export.Volumes {
		vol.File = "volume-" + vol.Name + ".tar"
		for n := 2; slices.Contains(s.files, vol.File); n++ { // hosts can have unrelated volumes of one name
			vol.File = fmt.Sprintf("volume-%s@%d.tar", vol.Name, n)
		}

		err := s.saveFile(ctx, vol.File, history.VolumeTags(s.summary.ID, vol.Volume), func(ctx context.Context, w io.Writer) error {
			archive := rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error { return export.WriteArchive(ctx, vol.Name, w) })
			defer archive.Close()
			return restic.AlignTar(s.showProgress(w, vol.Name, vol.Size), archive)
		})
		if _, isSourceErr := errors.AsType[sourceError](err); isSourceErr {
			s.missing = append(s.missing, "volume "+vol.Name+": "+untrusted.Line(err.Error()))
			continue
		}
		if err != nil {
			return fmt.Errorf("back up volume %s: %w", vol.Name, err)
		}
		s.progress.Status("Saved as of "+saved.Time.UTC().Format(time.RFC3339), vol.Name, 0, 0)
		saved.Volumes = append(saved.Volumes, vol)
		s.summary.Volumes = append(s.summary.Volumes, vol.Name)
	}
	if len(saved.Volumes) > 0 {
		s.manifest.Copies = append(s.manifest.Copies, saved)
	}
	return nil
}

// saveManifest writes the manifest. Only then do the files that were saved so far count as a backup.
func (s *saver) saveManifest(ctx context.Context) error {
	s.summary.Partial = len(s.missing) > 0
	s.manifest.LeftOut = append(s.manifest.LeftOut, s.missing...)
	tags := history.ManifestTags(s.summary, history.Origin{Cluster: s.Setting.Predecessor, Time: s.Setting.RestoredAsOf}, len(s.files))
	err := s.saveFile(ctx, history.ManifestFile, tags, func(_ context.Context, w io.Writer) error {
		return json.NewEncoder(w).Encode(s.manifest)
	})
	if err != nil {
		return fmt.Errorf("back up the cluster's state: %w", err)
	}
	return nil
}

func (s *saver) saveFile(ctx context.Context, file string, tags []string, write func(context.Context, io.Writer) error) error {
	source := func(ctx context.Context, w io.Writer) error {
		if err := write(ctx, w); err != nil {
			return sourceError{err}
		}
		return nil
	}
	save := func(ctx context.Context) error {
		saved, err := s.saveOnceUnlocked(ctx, file, tags, source)
		if err != nil {
			return err
		}
		s.files = append(s.files, file)
		if file != history.ManifestFile { // the manifest's tags already state the backup's size
			s.summary.Size += saved.Size
			s.added += min(saved.Added, saved.Size) // restic counts its own records too
		}
		return nil
	}

	var err error
	if dir := s.repo.Directory(); dir != "" {
		// The directory may share its disk with the volumes.
		err = diskspace.Keep(ctx, diskspace.At(dir), save)
	} else {
		err = save(ctx)
	}

	// Servers have no common way to say that they are full.
	if _, isSourceErr := errors.AsType[sourceError](err); err != nil && !isSourceErr && !errors.Is(err, restic.ErrLocked) {
		return fmt.Errorf("%w. If the repository is full, keep fewer backups with minictl backup update, or remove some with minictl backup rm", err)
	}
	return err
}

// saveOnceUnlocked saves a file. It retries for up to lockTimeout while the repository is locked, as when another
// cluster checks it or removes old backups.
func (s *saver) saveOnceUnlocked(ctx context.Context, file string, tags []string, source func(context.Context, io.Writer) error) (restic.Saved, error) {
	const lockTimeout, lockRetry = 10 * time.Minute, 20 * time.Second
	deadline := time.Now().Add(lockTimeout)
	for {
		saved, err := s.repo.Save(ctx, history.Host(s.summary.Cluster), file, tags, source)
		if !errors.Is(err, restic.ErrLocked) || time.Now().After(deadline) {
			return saved, err
		}
		printf(s.progress, "Waiting for another restic to release the repository")
		if !wait.Sleep(ctx, lockRetry) {
			return saved, err
		}
	}
}

// showProgress returns a writer that moves a progress bar.
func (s *saver) showProgress(w io.Writer, name string, total int64) io.Writer {
	var written int64
	lastShown := time.Now()
	return restic.Observe(w, func(n int) {
		written += int64(n)
		if time.Since(lastShown) >= transfer.ProgressInterval {
			lastShown = time.Now()
			s.progress.Status("Saving", name, written, max(total, written))
		}
	})
}
