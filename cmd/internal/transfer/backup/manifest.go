package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// This file saves a backup's manifest. Only then do the files that were saved so far count as a backup.

const (
	// maxSizeForTwoRestics bounds the memory of a second restic, which like the first loads the repository's whole index.
	maxSizeForTwoRestics = 20 << 30
	// maxEarlyWait is how long an earlyManifest waits for the last file. It is well below the time after which restic counts as stalled.
	maxEarlyWait = 5 * time.Minute
)

var errNotReady = errors.New("the manifest is not ready")

// earlyManifest is a restic that is started together with that of the last file, and then waits for the manifest. restic takes half a
// second to derive its key and to lock the repository, which is most of what a small backup costs.
type earlyManifest struct {
	tags    []string      // as they are if the last file is saved without a fault
	ready   chan struct{} // closed when the manifest is complete, and has those tags
	abort   context.CancelFunc
	running sync.WaitGroup

	saved restic.Saved
	err   error
}

func (s *saver) startManifest(ctx context.Context) *earlyManifest {
	early := &earlyManifest{tags: s.manifestTags(), ready: make(chan struct{})}
	ctx, early.abort = context.WithCancel(ctx)
	early.running.Go(func() {
		early.saved, early.err = s.saveFile(ctx, history.ManifestFile, early.tags, func(ctx context.Context, w io.Writer) error {
			select {
			case <-early.ready:
				return s.writeManifest(ctx, w)
			case <-ctx.Done():
			case <-time.After(maxEarlyWait):
			}
			return errNotReady
		})
	})
	return early
}

// finish lets restic save the manifest. It returns errNotReady if that takes another restic. e may be nil.
func (e *earlyManifest) finish(tags []string) (restic.Saved, error) {
	if e == nil {
		return restic.Saved{}, errNotReady
	}
	if !slices.Equal(tags, e.tags) {
		e.cancel()
		return restic.Saved{}, errNotReady
	}

	close(e.ready)
	e.running.Wait()
	return e.saved, e.err
}

func (e *earlyManifest) cancel() {
	e.abort()
	e.running.Wait()
}

// saveManifest returns the ID of the manifest's snapshot. early may be nil.
func (s *saver) saveManifest(ctx context.Context, early *earlyManifest) (string, error) {
	tags := s.manifestTags()
	s.manifest.LeftOut = append(s.manifest.LeftOut, s.missing...)

	saved, err := early.finish(tags)
	if errors.Is(err, errNotReady) {
		saved, err = s.saveFile(ctx, history.ManifestFile, tags, s.writeManifest)
	}
	if err != nil {
		return "", fmt.Errorf("back up the cluster's state: %w", err)
	}
	return saved.SnapshotID, nil
}

func (s *saver) writeManifest(_ context.Context, w io.Writer) error {
	return json.NewEncoder(w).Encode(s.manifest)
}

// manifestTags brings s.summary up to date, and returns it as tags. A file that has yet to be saved counts as saved.
func (s *saver) manifestTags() []string {
	s.summary.Size = s.size()
	s.summary.Partial = len(s.missing) > 0

	var contents history.Contents
	for _, file := range s.files {
		switch {
		case file.isReused():
			contents.Reused = append(contents.Reused, file.reused)
		case !file.isMissing:
			contents.Saved++
		}
		if file.isFlawed {
			contents.Flawed = append(contents.Flawed, file.name)
		}
	}
	return history.ManifestTags(s.summary, history.Origin{Cluster: s.Setting.Predecessor, Time: s.Setting.RestoredAsOf}, contents)
}
