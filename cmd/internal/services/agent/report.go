package agent

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	// reportAgain is how long a report waits that nobody has taken.
	reportAgain = 500 * time.Millisecond
	// compareEvery is how often what the cluster knows is compared with what it was told.
	compareEvery = 2 * time.Second
)

// reporter writes down how the tasks are: the latest of each, all of one moment in one transaction, as often as it takes.
type reporter struct {
	store store.Store
	log   *slog.Logger

	news  chan struct{}
	mu    sync.Mutex
	fresh map[string]object.Status // to be written
	told  map[string]object.Status // the last of each task
	lost  map[string]bool          // tasks of which the cluster knew less when that was last compared
}

func newReporter(s store.Store, log *slog.Logger) *reporter {
	return &reporter{store: s, log: log, news: make(chan struct{}, 1), fresh: map[string]object.Status{}, told: map[string]object.Status{}}
}

func (r *reporter) put(task string, st object.Status) {
	r.mu.Lock()
	r.fresh[task], r.told[task] = st, st
	r.mu.Unlock()
	r.wake()
}

func (r *reporter) wake() {
	select {
	case r.news <- struct{}{}:
	default: // it will look anyway
	}
}

// forget ends what put began.
func (r *reporter) forget(task string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.told, task)
}

// compare tells again what the cluster has lost: who takes it over may not have heard of it, and a side that is given up takes
// along what it was told. What is on its way is not lost, so that counts which is missing twice.
func (r *reporter) compare(known map[string]*object.Task) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.lost
	r.lost = map[string]bool{}
	for id, st := range r.told {
		if t := known[id]; t == nil || object.Rank(t.Status.State) >= object.Rank(st.State) {
			continue
		}
		r.lost[id] = true
		if before[id] {
			r.fresh[id] = st
			r.wake()
		}
	}
}

func (r *reporter) run(ctx context.Context) {
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-r.news:
		case <-again.C:
		case <-ctx.Done():
			return
		}
		if err := r.flush(ctx); err != nil {
			r.log.Debug("tasks' states are told later", "err", err)
			again.Reset(reportAgain)
		}
	}
}

// flush writes what is fresh. What is told meanwhile is fresher than what it writes, and stays.
func (r *reporter) flush(ctx context.Context) error {
	r.mu.Lock()
	told := r.fresh
	r.fresh = map[string]object.Status{}
	r.mu.Unlock()
	if len(told) == 0 {
		return nil
	}

	var t store.Txn
	for id, st := range told {
		op, err := object.Put(object.KeyStatus+id, st)
		if err != nil {
			return err
		}
		t.Then = append(t.Then, op)
	}

	if _, err := r.store.Txn(ctx, t); err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		for id, st := range told {
			if _, fresher := r.fresh[id]; !fresher {
				r.fresh[id] = st
			}
		}
		return err
	}
	return nil
}
