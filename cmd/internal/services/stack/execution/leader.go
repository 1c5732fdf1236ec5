package execution

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// pollInterval is how often the leader checks timeouts and retries failed work while the store does not change.
const pollInterval = 500 * time.Millisecond

// operationKept is how long the record of an operation stays after its end, for a client that has lost its connection for a while.
const operationKept = 2 * time.Minute

// leader does the background work for all stacks, during one term of this host as the cluster's leader.
type leader struct {
	*Executor
	goroutines   sync.WaitGroup
	serviceCache object.ServiceCache

	// runners holds the function that stops the goroutine of each active rollout, by rollout ID.
	runners map[string]context.CancelFunc
	// seenAt holds the time at which this leader first saw each record that expires, by its key and revision. Renewing a
	// claim gives it a new revision. Only the local clock is used, so a new leader starts all timeouts over.
	seenAt map[store.Cond]time.Time
}

// Lead executes the stacks' rollouts and expires claims (the leases that deploying clients hold on stacks) until ctx
// ends. It is the Run function of a leadership.Loop. No harm is done if two hosts run it at once.
func (e *Executor) Lead(ctx context.Context) error {
	l := &leader{Executor: e, runners: map[string]context.CancelFunc{}}
	ctx, cancel := context.WithCancel(ctx)
	defer l.goroutines.Wait()
	defer cancel()

	prefixes := []string{object.KeyStack, object.KeyClaim, object.KeyOperation, object.KeyService}
	return leadership.Follow(ctx, e.store(), prefixes, func() time.Duration {
		err := errors.Join(l.reconcile(ctx), l.expireRecords(ctx))
		if err != nil {
			l.Log.Debug("cannot reconcile the stacks; will retry", "err", err)
		} else if len(l.seenAt) == 0 {
			return 0 // there is nothing to retry, and nothing can expire
		}
		return pollInterval
	})
}

// reconcile keeps one goroutine running for each active rollout, and deletes the history of stacks without services.
func (l *leader) reconcile(ctx context.Context) error {
	stacks, err := object.Stacks(ctx, l.store(), store.ReadLocal)
	if err != nil {
		return err
	}
	operations, err := object.ActiveOperations(ctx, l.store())
	if err != nil {
		return err
	}
	if len(stacks)+len(operations)+len(l.runners) == 0 {
		return nil
	}
	services, err := l.serviceCache.Services(ctx, l.store(), store.ReadLocal)
	if err != nil {
		return err
	}

	var errs []error
	activeRollouts := map[string]bool{}
	for _, record := range slices.Concat(operations, stacks) {
		h := &records.History{Stack: *record}
		if h.HasActiveRollout() {
			activeRollouts[h.Rollout.ID] = true
			l.ensureRunner(ctx, h)
			continue
		}

		// A removed stack may keep a record that only says where the stack has left data on hosts, or whose it is. Such a record stays.
		onlyLocatesData := h.Rollout == nil && (h.WritesHostPaths || len(h.Left) > 0)
		if !onlyLocatesData && !h.OnlyNamesProject() && !planning.HasServiceOfStack(services, h.Name) {
			// `docker stack rm` removes the services, but does not know that the stack has a history.
			errs = append(errs, l.deleteHistory(ctx, h))
		}
	}

	for rolloutID, stop := range l.runners {
		if !activeRollouts[rolloutID] {
			stop()
			delete(l.runners, rolloutID)
		}
	}
	return errors.Join(errs...)
}

// ensureRunner starts the goroutine that executes a rollout, unless it is already running.
func (l *leader) ensureRunner(ctx context.Context, h *records.History) {
	if l.runners[h.Rollout.ID] != nil {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	l.runners[h.Rollout.ID] = cancel
	l.goroutines.Go(func() { l.runRollout(ctx, h) })
}

// deleteHistory deletes a stack's history, unless a client has claimed the stack.
func (l *leader) deleteHistory(ctx context.Context, h *records.History) error {
	claimKey := object.KeyClaim + h.Name
	_, claimed, err := store.Get(ctx, l.store(), claimKey, store.ReadLocal)
	if err != nil {
		return err
	}
	if claimed {
		// The client still has to read how its rollout has ended.
		return nil
	}

	_ = l.records().LoadSpecs(ctx, h) // A damaged release must not prevent the deletion.
	const forgetSite = false
	txn, err := h.RemovalTxn(forgetSite)
	if err == nil {
		txn, err = l.records().WithJournal(ctx, txn, h.Name, h.EndedReleases()...)
	}
	if err != nil {
		return err
	}

	stillUnclaimed := store.Cond{Key: claimKey}
	txn.If = append(txn.If, stillUnclaimed)
	_, err = l.store().Txn(ctx, txn)
	return err
}

// expireRecords deletes the claims that have not been renewed for api.ClaimLasts, and the operations that have long ended or are damaged.
func (l *leader) expireRecords(ctx context.Context) error {
	lifetimes := map[store.Cond]time.Duration{}
	for prefix, lifetime := range map[string]time.Duration{object.KeyClaim: api.ClaimLasts, object.KeyOperation: operationKept} {
		pairs, _, err := l.store().Range(ctx, prefix, store.ReadLocal)
		if err != nil {
			return err
		}
		for _, pair := range pairs {
			lifetimes[store.Cond{Key: pair.Key, Rev: pair.Rev}] = lifetime
		}
	}
	active, err := object.ActiveOperations(ctx, l.store())
	if err != nil {
		return err
	}
	for _, record := range active {
		delete(lifetimes, store.Cond{Key: object.KeyOperation + record.Rollout.ID, Rev: record.Rev})
	}

	// Build the map anew, so that it drops the claims that were renewed or released.
	previous := l.seenAt
	l.seenAt = map[store.Cond]time.Time{}

	var errs []error
	for unchanged, lifetime := range lifetimes {
		seenAt, known := previous[unchanged]
		if !known {
			seenAt = time.Now()
		}
		l.seenAt[unchanged] = seenAt

		if time.Since(seenAt) >= lifetime {
			deletions := []store.Op{{Key: unchanged.Key, Delete: true}}
			if id, isOperation := strings.CutPrefix(unchanged.Key, object.KeyOperation); isOperation {
				deletions = append(deletions, store.Op{Key: records.KeyOperationPlan + id, Delete: true}) // a damaged one still has its plan
			}
			_, err := l.store().Txn(ctx, store.Txn{If: []store.Cond{unchanged}, Then: deletions})
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
