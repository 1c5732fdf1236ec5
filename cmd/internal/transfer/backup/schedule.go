package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// pollInterval is how often the leader looks for due work, in its local store.
	pollInterval = 10 * time.Second
	// lateMargin is how much longer than one and a half intervals a backup may take.
	lateMargin = 10 * time.Minute

	firstRetry   = time.Minute
	longestRetry = 4 * time.Hour
	// maxRetryDoublings keeps the exponential backoff from overflowing.
	maxRetryDoublings = 16

	// Each check reads one of checkParts parts of the data.
	checkInterval = 24 * time.Hour
	checkParts    = 30
	// toleratedCheckFailures is how many checks in a row may fail unreported. The retry delays add up to enough time
	// for the repository lock of a lost host to expire.
	toleratedCheckFailures = 6

	maxFailureLength = 1000
)

// attempts records how a recurring job has gone.
type attempts struct {
	Succeeded time.Time `json:"succeeded,omitzero"` // the start of the last success
	Failed    time.Time `json:"failed,omitzero"`    // the end of the last failure; zero after a success
	Failures  int       `json:"failures,omitempty"` // in a row
	Failure   string    `json:"failure,omitempty"`
}

func (a *attempts) record(start, end time.Time, err error) {
	if err == nil {
		*a = attempts{Succeeded: start}
		return
	}
	a.Failed = end
	a.Failures++
	a.Failure = untrusted.Clip(apierror.Sentence(err), maxFailureLength)
}

// next returns when the job is due, which is now at the earliest.
func (a attempts) next(interval time.Duration, now time.Time) time.Time {
	last := a.Succeeded
	if a.Failures > 0 {
		last = a.Failed
		interval = min(firstRetry<<min(a.Failures-1, maxRetryDoublings), longestRetry, interval)
	}
	// A time far in the future comes from a wrong clock, and must not stop the backups.
	if now.Sub(last).Abs() >= interval {
		return now
	}
	return last.Add(interval)
}

// nextBackup returns when the next backup is due, or the zero time if none is scheduled.
func (s setting) nextBackup(now time.Time) time.Time {
	if s.Policy.Every == 0 || s.Restore != nil {
		return time.Time{}
	}
	return s.Backups.next(s.Policy.Every, now)
}

func (s setting) isCheckDue(now time.Time) bool {
	checks := s.Checks
	checks.Succeeded = cmp.Or(checks.Succeeded, s.Since)
	return s.Last != nil && s.Restore == nil && checks.next(checkInterval, now).Equal(now)
}

func (s setting) nextSubset() string {
	return fmt.Sprintf("%d/%d", s.PartsChecked%checkParts+1, checkParts)
}

// recordCheck stores a check's result. Only a check of all data, with an empty subset, clears earlier damage.
func (s *setting) recordCheck(subset, damage string) {
	if damage != "" || subset == "" {
		s.Damage = damage
	}
	if subset == s.nextSubset() {
		s.PartsChecked++
	}
}

func (s setting) findings(now time.Time) (all []api.Finding) {
	newest := "This cluster has no backup there."
	if s.Last != nil {
		newest = "The newest backup is from " + s.Last.Time.Format(time.RFC3339) + "."
	}
	age := min(now.Sub(s.Backups.Succeeded).Abs(), now.Sub(s.Since).Abs())
	add := func(p *problem.Problem, format string, args ...any) {
		all = append(all, p.New("", api.Finding{Cause: fmt.Sprintf(format, args...)}))
	}

	switch {
	case s.Restore != nil:
		add(problem.RestoreUnfinished, "The restore of backup %s has not finished. If it was interrupted, repeat it.", s.Restore.Backup)
	case s.Backups.Failures > 0:
		add(problem.BackupFailed, "The last off-site backup has failed: %s. %s", strings.TrimSuffix(s.Backups.Failure, "."), newest)
	case s.Policy.Every > 0 && age > s.Policy.Every*3/2+lateMargin:
		add(problem.BackupLate, "The backup to %s is late. %s", s.Location, newest)
	}

	switch {
	case s.Damage != "":
		add(problem.BackupDamaged, "Reading %s back has shown that %s. Choose a new repository, or repair this one with restic.",
			s.Location, s.Damage)
	case s.Checks.Failures > toleratedCheckFailures && s.Backups.Failures == 0:
		add(problem.BackupUnchecked, "The off-site backups cannot be read back: %s.", strings.TrimSuffix(s.Checks.Failure, "."))
	}
	return all
}

// hostFindings reports a repository whose only host can no longer take backups. A host that is merely down is a problem of its own.
func (s setting) hostFindings(members []node.Member) []api.Finding {
	isRunner := func(m node.Member) bool { return m.ID == s.Node && !m.IsWorker() && !m.Witness }
	if !s.IsDirectory || slices.ContainsFunc(members, isRunner) {
		return nil
	}
	return []api.Finding{problem.BackupHostGone.New("", api.Finding{
		Cause: fmt.Sprintf("No backup can be taken: the repository %s is a directory of %s, which was removed or is no longer a manager.",
			s.Location, s.Host),
	})}
}

// Lead takes the backups and runs the checks that are due. It is a leadership.Loop.
func (b *Backups) Lead(ctx context.Context) error {
	for wait.Sleep(ctx, pollInterval) {
		s, err := b.loadSetting(ctx, store.ReadLocal)
		if err != nil || object.IsRehearsal(ctx, b.cfg.Store) {
			continue
		}
		if err := b.runDueWork(ctx, s, time.Now()); err != nil && ctx.Err() == nil {
			b.cfg.Log.Warn("a scheduled backup or check has failed", "err", err)
		}
	}
	return nil
}

func (b *Backups) runDueWork(ctx context.Context, s setting, now time.Time) error {
	switch {
	case s.isCheckDue(now): // first, because backups that outlast their interval are always due
		return b.BackupCheck(ctx, api.BackupCheckRequest{Subset: s.nextSubset()}, image.Quiet{})
	case !s.nextBackup(now).Equal(now):
		return nil
	case !b.isEmpty(ctx):
		_, err := b.create(ctx, image.Quiet{})
		return err
	case now.Sub(s.Since).Abs() > s.Policy.Every || s.Backups.Failures > 0:
		// An empty cluster's backup is neither late nor failing.
		return b.recordOutcome(ctx, s, func(s *setting) {
			s.Since = now.UTC()
			s.Backups = attempts{}
		})
	}
	return nil
}
