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

// slowOpen is how long a user waits for the repository without a word.
const slowOpen = 8 * time.Second

// job is a request on the manager that runs restic for it.
type job struct {
	*Backups
	request
	progress api.Progress

	repo     restic.Client
	existing []history.Backup // when the job began
	listErr  error            // why existing may be incomplete
	result   result
}

func (j *job) run(ctx context.Context) error {
	if err := j.open(ctx); err != nil {
		j.result.LacksRestic = errors.Is(err, restic.ErrNotInstalled)
		j.result.TryAnother = !errors.Is(err, restic.ErrWrongPassword) && !errors.Is(err, restic.ErrRefused)
		return fmt.Errorf("%s cannot open %s: %w", j.cfg.Cluster.Self().Name, j.Setting.Location, err)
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
	case jobSave:
		return j.holding(ctx, j.writing, j.save)
	case jobRemove:
		return j.holding(ctx, j.writing, j.remove)
	case jobCheck:
		return j.holding(ctx, j.writing, j.check)
	case jobPlan:
		return j.restore(ctx)
	case jobRestore:
		return j.holding(ctx, j.restoring, j.restore)
	}
	return fmt.Errorf("the minictl on %s knows no job %q: upgrade it", j.cfg.Cluster.Self().Name, j.Kind)
}

// holding runs work in its turn, with the setting as earlier jobs have left it.
func (j *job) holding(ctx context.Context, turn slot, work func(context.Context) error) error {
	if err := turn.acquire(ctx, j.progress); err != nil {
		return err
	}
	defer turn.release()

	latest, err := j.loadSetting(ctx, store.ReadFromLeader)
	if err != nil {
		return err
	}
	if !latest.hasRepositoryOf(j.Setting) {
		return errors.New("another repository was chosen meanwhile: repeat the command")
	}
	j.Setting = latest
	if turn == j.writing && object.IsRehearsal(ctx, j.cfg.Store) { // even a check takes a lock, which would hold the real cluster up
		return errRehearsal
	}
	return work(ctx)
}

func (j *job) open(ctx context.Context) error {
	repo, err := j.unseal(j.Setting)
	if err != nil {
		return err
	}
	if err := restic.CheckProgram(ctx); err != nil {
		return err
	}
	self := j.cfg.Cluster.Self()
	j.repo = restic.Client{Repository: repo, Dir: j.cfg.Dir, Hostname: fmt.Sprintf("%.40s-%.12s", self.Name, self.ID), NoRetries: j.Kind == jobOpen}

	slow := time.AfterFunc(slowOpen, func() {
		printf(j.progress, "%s has no answer from %s yet. If none comes, check that address and the firewalls on the way.", self.Name, repo)
	})
	defer slow.Stop()

	snapshots, err := j.repo.Snapshots(ctx, history.Tag)
	j.existing = history.List(snapshots, j.clusterName())
	if errors.Is(err, restic.ErrDamaged) {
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

	// To restic, a repository whose snapshots were deleted is sound.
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
