package backup

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

// maxLeftOut limits the stored list of items that a backup left out. The backup itself has the whole list.
const maxLeftOut = 100

var errInterrupted = apierror.Unavailable("the work was interrupted, as by a stop of the daemon: repeat the command")

var errRehearsal = apierror.Conflict("this cluster is a rehearsal, and only reads the repository: run the command on the real cluster")

var errNothingToSave = apierror.Conflict("there is nothing to back up: this cluster has no services, and no volume has copies")

// BackupStatus returns the setting and the last outcomes. It needs neither a leader nor the repository.
func (b *Backups) BackupStatus(ctx context.Context) (api.BackupStatus, error) {
	s, err := b.loadSetting(ctx, store.ReadLocal)
	next := s.nextBackup(time.Now())
	if object.IsRehearsal(ctx, b.cfg.Store) {
		next = time.Time{}
	}
	return api.BackupStatus{
		Repository:   s.Location,
		Cluster:      b.clusterName(),
		Host:         s.Host,
		BackupPolicy: s.Policy,
		Everything:   s.Location != "",
		Last:         s.Last,
		LeftOut:      s.LeftOut,
		Next:         next,
		Checked:      s.Checks.Succeeded,
		Running:      err == nil && b.isRunning(ctx, s),
		Problems:     b.backupFindings(ctx),
	}, err
}

// Findings returns the problems of the backups, and the mounts that cannot be copied. It contacts other hosts only during a restore.
func (b *Backups) Findings(ctx context.Context) []api.Finding {
	gaps, _ := b.cfg.Copies.BackupGaps(ctx) // the status reports a store that cannot be read
	return withUncopiedMounts(b.backupFindings(ctx), gaps.Uncopied)
}

func (b *Backups) backupFindings(ctx context.Context) (all []api.Finding) {
	s, err := b.loadSetting(ctx, store.ReadLocal)
	isRestoring := s.Restore != nil && b.isRunning(ctx, s)
	if err == nil && !isRestoring {
		gaps, _ := b.cfg.Copies.BackupGaps(ctx) // the status reports a store that cannot be read
		all = slices.Concat(s.findings(time.Now()), s.hostFindings(b.cfg.Cluster.Members()), pathFindings(gaps, s.Files))
	}
	if !object.IsRehearsal(ctx, b.cfg.Store) {
		return all
	}

	all = slices.DeleteFunc(all, func(f api.Finding) bool { return !problem.RestoreUnfinished.Is(f) })
	outside := api.OutsideIsAllowed
	if blocked, _ := object.IsOutsideBlocked(ctx, b.cfg.Store); blocked { // IsRehearsal has just read the same store
		outside = api.OutsideIsBlocked + " " + api.HowToAllowOutside
	}
	cause := "This cluster is a rehearsal of a restore. " + api.RehearsalLimits + " " + outside
	return append(all, problem.Rehearsal.New("", api.Finding{Cause: cause}))
}

// BackupList returns the backups of all clusters in the repository.
func (b *Backups) BackupList(ctx context.Context) ([]api.Backup, error) {
	s, err := b.loadSetting(ctx, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	listed, err := b.dispatch(ctx, request{Kind: jobList, Setting: s}, image.Quiet{})
	return listed.Backups, err
}

// BackupCreate takes a backup, and removes those that have expired. It also fails if the saved backup lacks data that the user has not
// excluded.
func (b *Backups) BackupCreate(ctx context.Context, progress api.Progress) error {
	saved, err := b.create(ctx, progress)
	if err != nil || len(saved.Undecided) == 0 {
		return err
	}
	return apierror.Conflict("the backup was saved, but without some data that services write:\n  %s", strings.Join(saved.Undecided, "\n  "))
}

// create takes a backup, and records the outcome. Undecided data is no failure there, since a retry would lack it too.
func (b *Backups) create(ctx context.Context, progress api.Progress) (result, error) {
	s, err := b.loadSetting(ctx, store.ReadFromLeader)
	if err != nil {
		return result{}, err
	}
	if s.Restore != nil {
		return result{}, apierror.Conflict("no backup is taken until the restore has finished. If it was interrupted, give it up with " +
			"minictl backup disable, or repeat it:\n    minictl backup restore")
	}
	if b.isEmpty(ctx) {
		return result{}, errNothingToSave
	}

	start := time.Now().UTC()
	saved, err := b.dispatch(ctx, request{Kind: jobSave, Setting: s}, progress)
	if ctx.Err() != nil {
		return result{}, errInterrupted // an interruption is no failure: the backup stays due, also for the next leader
	}
	recordErr := b.recordOutcome(ctx, s, func(s *setting) {
		s.Backups.record(start, time.Now().UTC(), err)
		if len(saved.Backups) > 0 {
			s.Last = &saved.Backups[0]
			s.LeftOut = untrusted.First(saved.LeftOut, maxLeftOut)
			s.Files = untrusted.First(saved.Files, maxLeftOut)
		}
	})
	return saved, cmp.Or(err, recordErr)
}

// isEmpty reports whether the cluster has neither services nor volume copies, like a new cluster before a restore.
func (b *Backups) isEmpty(ctx context.Context) bool {
	services, _, err := b.cfg.Store.Range(ctx, object.KeyService, store.ReadLocal)
	if err != nil || len(services) > 0 {
		return false
	}
	reports, err := object.Storages(ctx, b.cfg.Store, store.ReadLocal)
	return err == nil && !slices.ContainsFunc(reports, func(report *object.Storage) bool { return len(report.Snapshots) > 0 })
}

// BackupRemove removes backups, also of other clusters.
func (b *Backups) BackupRemove(ctx context.Context, req api.BackupRemoveRequest, progress api.Progress) error {
	if len(req.IDs) == 0 {
		return apierror.Invalid("no backup is named")
	}
	s, err := b.loadSetting(ctx, store.ReadFromLeader)
	if err != nil {
		return err
	}
	_, err = b.dispatch(ctx, request{Kind: jobRemove, Setting: s, Remove: req.IDs}, progress)
	return err
}

var subsetForm = regexp.MustCompile(`^(\d{1,3}/\d{1,3}|\d{1,3}(\.\d+)?%|\d+[KMGTkmgt])?$`)

// BackupCheck reads the repository back.
func (b *Backups) BackupCheck(ctx context.Context, req api.BackupCheckRequest, progress api.Progress) error {
	if !subsetForm.MatchString(req.Subset) {
		return apierror.Invalid("invalid subset %.40q: use a form such as 10%%, 1/5 or 500M", req.Subset)
	}
	s, err := b.loadSetting(ctx, store.ReadFromLeader)
	if err != nil {
		return err
	}

	start := time.Now().UTC()
	checked, err := b.dispatch(ctx, request{Kind: jobCheck, Setting: s, Subset: req.Subset}, progress)
	if ctx.Err() != nil {
		return errInterrupted
	}
	recordErr := b.recordOutcome(ctx, s, func(s *setting) {
		s.Checks.record(start, time.Now().UTC(), err)
		if err == nil {
			s.recordCheck(req.Subset, checked.Damage)
		}
	})
	if checked.Damage != "" {
		return apierror.Conflict("%s. Later backups may share the damaged data. Repair it with restic, or choose a new repository:\n"+
			"    minictl backup init REPOSITORY --password-file FILE", checked.Damage)
	}
	return cmp.Or(err, recordErr)
}

// BackupRestorePlan says what BackupRestore would do. It changes nothing.
func (b *Backups) BackupRestorePlan(ctx context.Context, req api.BackupRestoreRequest) (api.BackupRestorePlan, error) {
	planned, err := b.dispatchRestore(ctx, jobPlan, req, image.Quiet{})
	return planned.Plan, err
}

// BackupRestore restores one volume, or everything.
func (b *Backups) BackupRestore(ctx context.Context, req api.BackupRestoreRequest, progress api.Progress) error {
	_, err := b.dispatchRestore(ctx, jobRestore, req, progress)
	return err
}

func (b *Backups) dispatchRestore(ctx context.Context, kind jobKind, req api.BackupRestoreRequest, progress api.Progress) (result, error) {
	switch {
	case req.Volume == "" && (req.To != "" || req.From != "" || req.Only || req.As != ""):
		return result{}, apierror.Invalid("--to, --from, --as and --only need a volume; for a whole backup, choose hosts with --replace OLD=NEW")
	case req.Volume != "" && len(req.Hosts)+len(req.Skip) > 0:
		return result{}, apierror.Invalid("--replace and --skip are for a whole backup; choose the host of one volume with --to")
	case req.Volume != "" && req.Rehearsal:
		return result{}, apierror.Invalid("--rehearsal restores a whole backup into a spare cluster: leave the volume out")
	case req.AllowOutside && !req.Rehearsal:
		return result{}, apierror.Invalid("--allow-outside needs --rehearsal: only a rehearsal blocks the outside")
	}

	s, err := b.loadSetting(ctx, store.ReadFromLeader)
	if err != nil {
		return result{}, err
	}
	return b.dispatch(ctx, request{Kind: kind, Setting: s, Restore: req}, progress)
}
