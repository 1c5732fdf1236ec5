package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/wait"
)

// This file stores one file of a backup, as a snapshot of restic's.

// writeFunc produces a file. It may be called again, after an attempt has failed.
type writeFunc = func(context.Context, io.Writer) error

// dataFile is the archive of a volume, or of the images.
type dataFile struct {
	name        string
	subject     string   // for errors, such as "volume pgdata"
	label       string   // for the progress bar
	size        int64    // of the data in the archive, in bytes
	fingerprint string   // equal for two files of one name only if they have the same contents; empty if unknown
	tags        []string // besides those that tagsOf adds
	write       writeFunc
	// finish is called once the backup has the file, and returns the status to show.
	finish func() string

	reused    history.Ref // zero unless an earlier backup has saved the file
	isMissing bool        // the file could not be read
	isFlawed  bool        // the file lacks a part of what its fingerprint stands for
}

func (f *dataFile) isReused() bool { return f.reused != history.Ref{} }

// sourceError is a failure to read from the cluster. The backup continues without the affected file, whereas an error
// of the repository aborts the backup.
type sourceError struct{ error }

func (e sourceError) Unwrap() error { return e.error }

// tagsOf returns the tags of a snapshot with some files.
func (s *saver) tagsOf(files ...*dataFile) []string {
	tags := history.Tags(s.summary.ID)
	for _, file := range files {
		tags = append(tags, file.tags...)
		tags = append(tags, history.FingerprintTag(file.name, file.fingerprint))
	}
	return tags
}

// saveFunc runs restic to make one snapshot.
type saveFunc = func(context.Context) (restic.Saved, error)

func (s *saver) saveFile(ctx context.Context, file string, tags []string, write writeFunc) (restic.Saved, error) {
	source := func(ctx context.Context, w io.Writer) error {
		if err := write(ctx, w); err != nil {
			return sourceError{err}
		}
		return nil
	}
	return s.saveSnapshot(ctx, func(ctx context.Context) (restic.Saved, error) {
		return s.repo.Save(ctx, history.Host(s.summary.Cluster), file, tags, source)
	})
}

func (s *saver) saveSnapshot(ctx context.Context, attempt saveFunc) (saved restic.Saved, err error) {
	if err := s.restics.Acquire(ctx, 1); err != nil {
		return saved, err
	}
	defer s.restics.Release(1)

	save := func(ctx context.Context) (err error) {
		saved, err = s.saveOnceUnlocked(ctx, attempt)
		return err
	}

	if dir := s.repo.Directory(); dir != "" {
		// The directory may share its disk with the volumes.
		err = diskspace.Keep(ctx, diskspace.At(dir), save)
	} else {
		err = save(ctx)
	}

	// Servers have no common way to say that they are full.
	if _, isSourceErr := errors.AsType[sourceError](err); err != nil && !isSourceErr && !errors.Is(err, restic.ErrLocked) {
		err = fmt.Errorf("%w. If the repository is full, keep fewer backups with minictl backup update, or remove some with minictl backup rm",
			err)
	}
	return saved, err
}

// saveOnceUnlocked makes a snapshot. It retries for up to lockTimeout while the repository is locked, as when another
// cluster checks it or removes old backups.
func (s *saver) saveOnceUnlocked(ctx context.Context, attempt saveFunc) (restic.Saved, error) {
	const lockTimeout, lockRetry = 10 * time.Minute, 20 * time.Second
	deadline := time.Now().Add(lockTimeout)
	for {
		saved, err := attempt(ctx)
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
