package agent

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/advice"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// reportRetry is the delay before a failed report is retried.
	reportRetry = 500 * time.Millisecond
	// compareEvery is how often the store is checked for lost reports.
	compareEvery = 2 * time.Second
	// progressDelay is how long putLater waits for a later status.
	progressDelay = time.Second
)

// reporter writes task statuses to the store. It batches the latest status of each task, and retries until the write
// succeeds.
type reporter struct {
	hostname string
	store    store.Store
	log      *slog.Logger

	wakeup   wait.Wakeup
	mu       sync.Mutex
	pending  map[string]object.Status // not yet written
	reported map[string]object.Status // the latest status of each task
	lost     map[string]bool          // tasks whose stored status lagged at the last comparison
}

func newReporter(s store.Store, log *slog.Logger, hostname string) *reporter {
	return &reporter{
		hostname: hostname,
		store:    s,
		log:      log,
		wakeup:   wait.NewWakeup(),
		pending:  map[string]object.Status{},
		reported: map[string]object.Status{},
	}
}

func (r *reporter) put(task string, st object.Status) {
	r.enqueue(task, st)
	r.wake()
}

// putLater is put for a status that nobody waits for. If the task's next one follows soon, every manager saves a write to its disk.
func (r *reporter) putLater(task string, st object.Status) {
	r.enqueue(task, st)
	time.AfterFunc(progressDelay, r.wake)
}

func (r *reporter) enqueue(task string, st object.Status) {
	st.Message, st.Err, st.Down = sanitize.Text(st.Message), r.forOtherHosts(st.Err), r.forOtherHosts(st.Down)
	st.Exits = slices.Clone(st.Exits)
	for i, exit := range st.Exits {
		st.Exits[i].Detail = r.forOtherHosts(exit.Detail)
	}
	st.Earlier = slices.Clone(st.Earlier)
	for i, earlier := range st.Earlier {
		st.Earlier[i].Exit.Detail = r.forOtherHosts(earlier.Exit.Detail)
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending[task] = st
	r.reported[task] = st
}

// forOtherHosts names this host in an error's advice, and removes the control characters that a container may have put there.
func (r *reporter) forOtherHosts(why string) string {
	return sanitize.Text(advice.OnHost(r.hostname, why))
}

// adopt takes note of a status that an earlier daemon has written, so that compare can send it again.
func (r *reporter) adopt(task string, st object.Status) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reported[task] = st
}

// latest returns a task's last status, whether or not the store has it yet.
func (r *reporter) latest(task string) object.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.reported[task]
}

func (r *reporter) wake() {
	r.wakeup.Send()
}

// forget stops tracking a task. A status that is still pending would keep a worker's others from being accepted, if the task
// is another host's by now.
func (r *reporter) forget(task string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.reported, task)
	delete(r.pending, task)
}

// compare resends statuses that the store lost in a takeover or with an abandoned partition. A status must be missing
// twice in a row, since it may still be in flight.
func (r *reporter) compare(known map[string]*object.Task) {
	r.mu.Lock()
	defer r.mu.Unlock()
	before := r.lost
	r.lost = map[string]bool{}
	for id, st := range r.reported {
		if t := known[id]; t == nil || !behind(t.Status, st) {
			continue
		}
		r.lost[id] = true
		if before[id] {
			r.pending[id] = st
			r.wake()
		}
	}
}

func behind(stored, reported object.Status) bool {
	if order := object.CompareProgress(stored, reported); order != 0 {
		return order < 0
	}
	return stored.Down != reported.Down || stored.PID != reported.PID || (stored.Err == "") != (reported.Err == "") ||
		stored.StartRequested != reported.StartRequested || stored.Portless != reported.Portless
}

func (r *reporter) run(ctx context.Context) {
	again := time.NewTimer(0)
	defer again.Stop()
	for {
		select {
		case <-r.wakeup:
		case <-again.C:
		case <-ctx.Done():
			return
		}
		if err := r.flush(ctx); err != nil {
			r.log.Debug("cannot report task statuses; will retry", "err", err)
			again.Reset(reportRetry)
		}
	}
}

// flush writes the pending statuses. On failure it requeues those that have not been superseded.
func (r *reporter) flush(ctx context.Context) error {
	r.mu.Lock()
	reported := r.pending
	r.pending = map[string]object.Status{}
	r.mu.Unlock()
	if len(reported) == 0 {
		return nil
	}

	var t store.Txn
	for id, st := range reported {
		op, err := object.Put(object.KeyStatus+id, st)
		if err != nil {
			return err
		}
		t.Then = append(t.Then, op)
	}

	if _, err := r.store.Txn(ctx, t); err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		for id, st := range reported {
			_, tracked := r.reported[id]
			if _, superseded := r.pending[id]; tracked && !superseded {
				r.pending[id] = st
			}
		}
		return err
	}
	return nil
}
