package snapshot

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// lookEvery is how often the leader looks for work. That costs one read while nothing changes and there is no schedule.
	lookEvery = 2 * time.Second
	// retryAfter is the longest wait after a scheduled copy has failed.
	retryAfter = 5 * time.Minute
	// maxFailure is how many characters of an error a schedule keeps.
	maxFailure = 500
)

// leader is what the conductor remembers while its host leads.
type leader struct {
	*Coordinator
	wg sync.WaitGroup

	mu   sync.Mutex
	busy map[string]bool      // by the source's ID: its writers are frozen for one copy at a time
	next map[data]time.Time   // by this host's clock, whatever the sources' say
	told map[successor]string // the node that is being told
}

// Lead takes the scheduled copies and retires superseded volumes until ctx ends. It is a leadership.Loop.
func (c *Coordinator) Lead(ctx context.Context) error {
	l := &leader{Coordinator: c, busy: map[string]bool{}, next: map[data]time.Time{}, told: map[successor]string{}}
	defer l.wg.Wait()

	for idleAt := store.Revision(0); wait.Sleep(ctx, lookEvery); {
		_, rev, err := c.cfg.Store.Range(ctx, object.KeySchedule, false)
		if err != nil || rev == idleAt {
			continue
		}

		v, err := c.look(ctx, false)
		if err != nil {
			c.cfg.Log.Debug("cannot look for due copies", "err", err)
			continue
		}

		l.copyDue(ctx, v)
		if stale := l.retire(ctx, v); !stale && len(v.schedules) == 0 {
			idleAt = rev
		}
	}
	return nil
}

// retire tells hosts of their superseded volumes, and reports whether there are any.
func (l *leader) retire(ctx context.Context, v *view) (stale bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, n := range v.nodes {
		for _, s := range v.superseded(n) {
			if stale = true; !ready(n) || l.told[s] == n.ID {
				continue
			}

			l.told[s] = n.ID
			l.wg.Go(func() {
				if _, err := ask(ctx, l.Coordinator, callSupersede, n, s); err != nil {
					l.cfg.Log.Debug("cannot retire a superseded volume yet", "volume", s.Volume.Name, "node", n.ID, "err", err)
				}

				l.mu.Lock()
				defer l.mu.Unlock()
				delete(l.told, s)
			})
		}
	}
	return stale
}

// copyDue begins the copies that are due, the longest due first.
func (l *leader) copyDue(ctx context.Context, v *view) {
	l.mu.Lock()
	defer l.mu.Unlock()

	all := v.sites()
	slices.SortStableFunc(all, func(a, b site) int { return l.next[a.data()].Compare(l.next[b.data()]) })

	for _, at := range all {
		s, began := v.scheduleOf(at), time.Now()
		if s == nil || l.busy[at.node.ID] || !ready(at.node) || at.Restoring || !v.due(at, s, l.next[at.data()], began) {
			continue
		}

		l.busy[at.node.ID] = true
		l.wg.Go(func() {
			next := began.Add(s.Every)
			if err := l.copy(ctx, v, at, s); err != nil {
				next = time.Now().Add(min(s.Every, retryAfter))
			}

			l.mu.Lock()
			defer l.mu.Unlock()
			delete(l.busy, at.node.ID)
			l.next[at.data()] = next
		})
	}
}

// due reports whether a volume is to be copied now. next is when this leader meant to, if it has tried before.
func (v *view) due(at site, s *object.Schedule, next, now time.Time) bool {
	if wait := next.Sub(now); wait > 0 && wait <= s.Every { // or else the schedule has changed
		return false
	}

	last := v.copiesOf(at.data(), true)
	if len(last) == 0 {
		return true
	}
	age := now.Sub(last[0].Time)
	return age < -s.Every || age >= s.Every // one from the future says nothing
}

// copy takes a scheduled copy, and records how that went.
func (l *leader) copy(ctx context.Context, v *view, at site, s *object.Schedule) error {
	j, err := v.job(at, s)
	if err == nil {
		session := l.newSession(ctx, quiet{})
		defer session.close()

		var done copied
		if done, err = session.copy(v, j); err == nil {
			session.close()
			l.awaitCopy(ctx, j.keeper, done.id) // it may be another due volume's too
		}
	}
	if ctx.Err() != nil {
		return err
	}

	var failure string
	if err != nil {
		l.cfg.Log.Warn("a scheduled copy has failed", "volume", at.Name, "err", err)
		failure = untrusted.Clip(apierror.Sentence(err), maxFailure)
	}
	if err := l.record(ctx, s.Volume, failure); err != nil {
		l.cfg.Log.Debug("cannot record how a copy went", "volume", at.Name, "err", err)
	}
	return err
}

// record sets a schedule's Failure, if there is one.
func (c *Coordinator) record(ctx context.Context, name, failure string) error {
	_, err := store.Update(ctx, c.cfg.Store, func() (store.Txn, error) {
		var s object.Schedule
		cond, err := store.GetJSON(ctx, c.cfg.Store, object.KeySchedule+name, true, &s)
		if err != nil || s.Volume == "" || s.Failure == failure {
			return store.Txn{}, err
		}

		s.Failure = failure
		op, err := object.Put(cond.Key, s)
		return store.Txn{If: []store.Cond{cond}, Then: []store.Op{op}}, err
	})
	return err
}

// quiet is the progress of a copy that nobody watches.
type quiet struct{}

func (quiet) Status(string, string, int64, int64) {}
func (quiet) Stream(string)                       {}
