package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/history"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// slowOpen is how long opening the repository may take before the user gets a hint about the delay.
const slowOpen = 8 * time.Second

// job is the state of one request, on the manager that runs restic.
type job struct {
	*Backups
	request
	progress api.Progress

	repo      restic.Client
	snapshots []restic.Snapshot // as open has listed them
	existing  []history.Backup  // in snapshots
	listErr   error             // why snapshots may be incomplete
	planned   *planInput        // of a restore that follows its plan at once; otherwise nil
	result    result
}

func (j *job) run(ctx context.Context) error {
	j.planned = j.lastPlan.takeFor(j.request)

	// These jobs list the snapshots only once they have the lock, because the job before may change which ones the backups share.
	switch j.Kind {
	case jobSave:
		return j.withLock(ctx, j.writing, j.save)
	case jobRemove:
		return j.withLock(ctx, j.writing, j.remove)
	}

	if err := j.findAndOpen(ctx); err != nil {
		return err
	}
	switch j.Kind {
	case jobOpen:
		j.describeRepository(ctx)
		return nil
	case jobList:
		for _, b := range j.existing {
			j.result.Backups = append(j.result.Backups, b.Backup)
		}
		return nil
	case jobCheck:
		return j.withLock(ctx, j.writing, j.check)
	case jobPlan:
		return j.restore(ctx)
	case jobRestore:
		return j.withLock(ctx, j.restoring, j.restore)
	}
	return fmt.Errorf("unknown kind of backup job %q", j.Kind)
}

// withLock runs work while holding lock. It reloads j.Setting first, because the setting may have changed during the
// wait for the lock.
func (j *job) withLock(ctx context.Context, lock slot, work func(context.Context) error) error {
	if err := lock.acquire(ctx, j.progress); err != nil {
		return err
	}
	defer lock.release()

	latest, err := j.loadSetting(ctx, store.ReadFromLeader)
	if err != nil {
		return err
	}
	if !latest.hasRepositoryOf(j.Setting) {
		return errors.New("another repository was chosen meanwhile: repeat the command")
	}
	j.Setting = latest
	// A cluster that rehearses a restore shares the real cluster's repository, and must only read. Even a check locks
	// the repository, which would block the real cluster.
	if lock == j.writing && object.IsRehearsal(ctx, j.cfg.Store) {
		return errRehearsal
	}
	return work(ctx)
}

func (j *job) findAndOpen(ctx context.Context) error {
	if err := j.findProgram(ctx); err != nil {
		return err
	}
	return j.open(ctx)
}

func (j *job) findProgram(ctx context.Context) error {
	return j.explainOpenError(restic.CheckProgram(ctx))
}

// explainOpenError also notes whether another manager may do better. err may be nil.
func (j *job) explainOpenError(err error) error {
	if err == nil {
		return nil
	}
	j.result.LacksRestic = errors.Is(err, restic.ErrNotInstalled)
	j.result.TryAnother = !errors.Is(err, restic.ErrWrongPassword) && !errors.Is(err, restic.ErrRefused)
	return fmt.Errorf("%s cannot open %s: %w", j.cfg.Cluster.Self().Name, j.Setting.Location, err)
}

// open sets j.repo and lists the snapshots. It creates a missing repository if j.MayCreate is set.
func (j *job) open(ctx context.Context) (err error) {
	defer func() { err = j.explainOpenError(err) }()
	repo, err := j.unseal(j.Setting)
	if err != nil {
		return err
	}
	self := j.cfg.Cluster.Self()
	j.repo = restic.Client{Repository: repo, Dir: j.cfg.Dir, Hostname: fmt.Sprintf("%.40s-%.12s", self.Name, self.ID), NoRetries: j.Kind == jobOpen}

	slow := time.AfterFunc(slowOpen, func() {
		printf(j.progress, "%s has no answer from %s yet. If none comes, check that address and the firewalls on the way.", self.Name, repo)
	})
	defer slow.Stop()

	if j.planned != nil {
		j.snapshots = j.planned.snapshots
	} else {
		j.snapshots, err = j.repo.Snapshots(ctx, history.Tag)
	}
	j.existing = history.List(j.snapshots, j.clusterName())
	if errors.Is(err, restic.ErrDamaged) {
		// Continue, because the backups that could be listed may still be usable.
		j.listErr = err
		return nil
	}
	if !j.MayCreate || !errors.Is(err, restic.ErrNoRepository) {
		return err
	}
	if err := j.repo.Init(ctx); err != nil {
		return err
	}
	printf(j.progress, "Created a new repository at %s. Keep its password outside the cluster: no backup can be read without it.", repo)
	return nil
}

// describeRepository tells the user if the repository has backups of another cluster.
func (j *job) describeRepository(ctx context.Context) {
	i := slices.IndexFunc(j.existing, func(b history.Backup) bool { return !b.Own })
	if i < 0 {
		return
	}
	printf(j.progress, "The repository has backups of another cluster, the newest from %s. This cluster never removes them.",
		j.existing[i].Time.Format(time.RFC3339))
	if j.isEmpty(ctx) {
		printf(j.progress, "To bring that cluster's services and data back here:\n    minictl backup restore")
	}
}

// check verifies the repository's data. Damage is reported in j.result.Damage, and is not an error of the job.
func (j *job) check(ctx context.Context) error {
	printf(j.progress, "Reading back %s of %s on %s", cmp.Or(j.Subset, "all"), j.Setting.Location, j.cfg.Cluster.Self().Name)
	err := j.repo.Check(ctx, j.Subset)
	if errors.Is(err, restic.ErrDamaged) {
		j.result.Damage = err.Error()
		return nil
	}
	if err != nil {
		return err
	}

	// restic's check does not notice deleted snapshots, so look for the last backup or a newer one.
	snapshots, err := j.repo.Snapshots(ctx, history.Tag)
	if err != nil {
		return err
	}
	last := j.Setting.Last
	isAsRecent := func(b history.Backup) bool { return b.Own && !b.Time.Before(last.Time) }
	if last != nil && !slices.ContainsFunc(history.List(snapshots, j.clusterName()), isAsRecent) {
		j.result.Damage = "the repository has lost the last backup, " + last.ID
		return nil
	}
	printf(j.progress, "No errors were found.")
	return nil
}
