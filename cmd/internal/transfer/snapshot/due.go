package snapshot

import (
	"errors"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// After a failure, the wait doubles from firstRetryDelay up to maxRetryIntervals intervals, or to maxRetryDelay if that is less.
	// Each attempt may pause the volume's writers in vain.
	firstRetryDelay   = time.Minute
	maxRetryIntervals = 8
	maxRetryDelay     = 6 * time.Hour
	// rebootTime is how long a backup host may be down before the whole volume is sent to another.
	rebootTime = time.Minute
	// maxStartupRetries is for how many of the leader's rounds a daemon may be starting before that counts as a failure.
	maxStartupRetries = int(rebootTime / reconcileInterval)
)

// attempts is what the leader remembers of a volume's scheduled snapshots. Its times are by the leader's clock, because the source's
// clock may be wrong.
type attempts struct {
	conditions attemptConditions
	lastStart  time.Time
	hasFailed  bool
	backoff    wait.Backoff
	retryAt    time.Time
	// pauseBackoff replaces backoff after a default schedule has paused the writers for as long as it may, in vain.
	pauseBackoff    wait.Backoff
	hasPausedInVain bool // the last attempt

	// These count the attempts since the backoff was reset.
	successes      int
	startupRetries int

	usableID      string    // of the last snapshot that was seen to protect the volume
	hostDownSince time.Time // zero unless the backup host is down
}

// attemptConditions are the things whose change is worth a new attempt at once.
type attemptConditions struct {
	schedule     api.CopySchedule
	placement    string
	backupHostID string // empty if there is none that is up
}

// isDue takes note of a volume's state, and reports whether it needs a snapshot now. snap and risk are from view.usableSnapshot.
func (a *attempts) isDue(v *view, inst instance, sched *object.Schedule, snap object.Snapshot, risk api.CopyRisk, now time.Time) bool {
	conditions := attemptConditions{schedule: sched.CopySchedule, placement: inst.placement()}
	if backupHost, err := v.backupHostFor(inst, sched); err == nil && transfer.IsUp(backupHost) {
		conditions.backupHostID = backupHost.ID
	}

	if risk == "" && snap.ID != a.usableID {
		// This may also be a user's snapshot, or that of another volume of the replica.
		a.usableID = snap.ID
		a.hasFailed = sched.Failure != "" && (a.hasFailed || a.lastStart.IsZero())
		a.resetBackoff(sched)
	}
	if conditions != a.conditions {
		a.conditions = conditions
		a.lastStart = time.Time{}
		a.resetBackoff(sched)
	}

	if risk != api.RiskHostDown {
		a.hostDownSince = time.Time{}
	} else if a.hostDownSince.IsZero() {
		a.hostDownSince = now
	}

	isOld := a.isOld(snap, sched, now)
	switch {
	case now.Before(a.retryAt), isTooEarly(sched, now):
		return false
	case risk == api.RiskHostDown && sched.Copied == inst.placement():
		return isOld || a.hasFailed || now.Sub(a.hostDownSince) >= rebootTime
	}
	return isOld || a.hasFailed || risk != ""
}

// isOld reports whether the schedule's interval has passed since a snapshot.
func (a *attempts) isOld(snap object.Snapshot, sched *object.Schedule, now time.Time) bool {
	interval := sched.Every
	if snap.RestoredSize() == 0 {
		// A new database may not have created its files yet. The interval doubles until it is the schedule's.
		interval = min(interval, max(firstRetryDelay, snap.Time.Sub(sched.Since)))
	}
	// A snapshot's time is a moment after the round that has started it. Without this, each would wait for one round too many.
	interval -= reconcileInterval / 2
	// The snapshot is from the future if a clock was wrong.
	return now.Sub(a.lastStart) >= interval && now.Sub(snap.Time).Abs() >= interval
}

func (a *attempts) resetBackoff(sched *object.Schedule) {
	longest := maxRetryIntervals * min(sched.Every, maxRetryDelay/maxRetryIntervals)
	if sched.Default {
		longest = api.DefaultCopyInterval // its usual failure is a lack of room, which pauses nobody
	}
	a.pauseBackoff = wait.Backoff{Min: api.DefaultCopyInterval, Max: api.RareCopyInterval}
	a.backoff = wait.Backoff{Min: min(sched.Every, firstRetryDelay), Max: longest}
	a.retryAt = time.Time{}
	a.successes = 0
	a.startupRetries = 0
}

// finish records an attempt's end.
func (a *attempts) finish(sched *object.Schedule, err error, now time.Time) {
	a.hasFailed = err != nil
	a.hasPausedInVain = sched.Default && errors.Is(err, errThawed)
	if err == nil {
		a.successes++
	}

	switch {
	case err == nil && a.successes == 1:
		// A user may remove the snapshot before the leader sees it. Further successes back off until a snapshot is seen, which a
		// worker might never report.
	case a.awaitsStartup(err):
		a.startupRetries++
	case a.hasPausedInVain:
		a.retryAt = now.Add(a.pauseBackoff.Next())
	default:
		a.retryAt = now.Add(a.backoff.Next())
	}
}

// awaitsStartup reports whether an attempt has only met a daemon that is starting, and so has paused nobody.
func (a *attempts) awaitsStartup(err error) bool {
	return errors.Is(err, rpc.ErrStarting) && a.startupRetries < maxStartupRetries
}
