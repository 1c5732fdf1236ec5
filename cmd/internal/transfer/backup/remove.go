package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// removeExpired removes this cluster's backups that the retention policy no longer keeps. While the repository is
// damaged or in use, the removal is left to the next backup.
func (j *job) removeExpired(ctx context.Context, snapshots []restic.Snapshot) error {
	if j.Setting.Damage != "" || !j.restoring.tryAcquire() {
		return nil
	}
	defer j.restoring.release()

	expired := history.Expired(snapshots, j.clusterName(), j.Setting.Policy.Keep)
	if len(expired) == 0 {
		return nil
	}

	printf(j.progress, "Removing old backups")
	err := j.repo.Forget(ctx, expired)
	if errors.Is(err, restic.ErrLocked) {
		printf(j.progress, "They stay until the next backup, because another restic uses the repository.")
		return nil
	}
	return err
}

// makeRoom removes expired backups before a retry, because the last attempt may have failed on a full repository.
func (j *job) makeRoom(ctx context.Context) {
	err := j.listErr
	if err == nil {
		err = j.removeExpired(ctx, j.snapshots)
	}
	if err != nil {
		printf(j.progress, "Warning: old backups cannot be removed: %v", err)
	}

	// The backup must reuse none that has gone.
	j.snapshots, j.listErr = j.repo.Snapshots(ctx, history.Tag)
}

// remove removes the backups that a user has named. If any ID is refused, no backup is removed.
func (j *job) remove(ctx context.Context) error {
	if err := j.findAndOpen(ctx); err != nil {
		return err
	}
	if j.listErr != nil {
		return fmt.Errorf("no backup is removed, because one that cannot be listed may share its files: %w. Repeat the command, "+
			"or repair the repository with restic", j.listErr)
	}
	if j.Setting.Restore != nil || !j.restoring.tryAcquire() {
		return errors.New("no backup is removed until the restore has finished")
	}
	defer j.restoring.release()

	for _, id := range j.Remove {
		if !slices.ContainsFunc(j.existing, func(b history.Backup) bool { return b.ID == id }) {
			return fmt.Errorf("no backup has the ID %.40q. To list them:\n    minictl backup ls", id)
		}
		if last := j.Setting.Last; last != nil && last.ID == id {
			return fmt.Errorf("%s is this cluster's last backup. Take another first:\n    minictl backup now", id)
		}
	}

	if err := j.repo.Forget(ctx, history.Removable(j.snapshots, j.Remove)); err != nil {
		return err
	}
	printf(j.progress, "Removed %s.", strings.Join(j.Remove, ", "))
	return nil
}
