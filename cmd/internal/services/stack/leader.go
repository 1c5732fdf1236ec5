package stack

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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
	"github.com/minictl/minictl/runtime/wait"
)

// A release is one numbered version of a stack's services, and a rollout is the work of the cluster's leader to apply a
// release. A stack's history is its record in the store, with its releases and its latest rollout.

// pollInterval is how often the leader checks timeouts and retries failed work while the store does not change.
const pollInterval = 500 * time.Millisecond

// operationKept is how long the record of an operation stays after its end, for a client that has lost its connection for a while.
const operationKept = 2 * time.Minute

// leader does the background work for all stacks, during one term of this host as the cluster's leader.
type leader struct {
	*Stacks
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
func (s *Stacks) Lead(ctx context.Context) error {
	l := &leader{Stacks: s, runners: map[string]context.CancelFunc{}}
	ctx, cancel := context.WithCancel(ctx)
	defer l.goroutines.Wait()
	defer cancel()

	changed, err := l.watchPrefixes(ctx, &l.goroutines, object.KeyStack, object.KeyClaim, records.KeyOperation, records.KeyTurn, object.KeyService)
	if err != nil {
		return err
	}

	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()

	var lastErr error
	for {
		select {
		case <-changed:
		case <-ticker.C:
			if lastErr == nil && len(l.seenAt) == 0 {
				// There is nothing to retry, and nothing can expire.
				continue
			}
		case <-ctx.Done():
			return nil
		}

		if !leadership.Confirm(ctx) {
			return nil
		}
		reconcileErr := l.reconcile(ctx)
		expireErr := l.expireRecords(ctx)
		lastErr = errors.Join(reconcileErr, expireErr)
		if lastErr != nil {
			l.Log.Debug("cannot reconcile the stacks; will retry", "err", lastErr)
		}
	}
}

// watchPrefixes returns a channel that receives once at the start, and then whenever a store key with one of the
// prefixes changes. The goroutines that it starts end with ctx.
func (s *Stacks) watchPrefixes(ctx context.Context, goroutines *sync.WaitGroup, prefixes ...string) (wait.Wakeup, error) {
	changed := wait.NewWakeup()
	for _, prefix := range prefixes {
		events, err := s.store().Watch(ctx, prefix)
		if err != nil {
			return nil, fmt.Errorf("follow %s: %w", prefix, err)
		}
		goroutines.Go(func() {
			for range events {
				changed.Send()
			}
		})
	}
	return changed, nil
}

// reconcile keeps one goroutine running for each active rollout, and deletes the history of stacks without services.
func (l *leader) reconcile(ctx context.Context) error {
	stacks, err := object.Stacks(ctx, l.store(), store.ReadLocal)
	if err != nil {
		return err
	}
	operations, err := l.loadOperations(ctx)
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
	for _, h := range operations {
		if h.HasActiveRollout() {
			activeRollouts[h.Rollout.ID] = true
			l.ensureRunner(ctx, h)
		}
	}
	for _, record := range stacks {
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
	txn, err := planning.RemovalTxn(h, forgetSite)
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

// loadOperations reads the records of all operations.
func (l *leader) loadOperations(ctx context.Context) ([]*records.History, error) {
	pairs, _, err := l.store().Range(ctx, records.KeyOperation, store.ReadLocal)
	var operations []*records.History
	for _, pair := range pairs {
		h := &records.History{}
		if json.Unmarshal(pair.Value, &h.Stack) == nil && h.IsOperation() { // a damaged record must not hold up the others
			h.Rev = pair.Rev
			operations = append(operations, h)
		}
	}
	return operations, err
}

// findOrphans returns the keys of the operations whose records are damaged or missing. Nothing else would end their turns.
func (l *leader) findOrphans(ctx context.Context) (orphans []store.Cond, err error) {
	operationOf := map[store.Cond]string{}
	for _, prefix := range []string{records.KeyTurn, records.KeyOperationPlan, records.KeyOperation} {
		pairs, _, err := l.store().Range(ctx, prefix, store.ReadLocal)
		if err != nil {
			return nil, err
		}
		for _, pair := range pairs {
			id := strings.TrimPrefix(pair.Key, prefix)
			if prefix == records.KeyTurn {
				_ = json.Unmarshal(pair.Value, &id) // a damaged turn is an orphan too
			}
			operationOf[store.Cond{Key: pair.Key, Rev: pair.Rev}] = id
		}
	}

	// Read the records last, so that they include an operation that has just begun.
	operations, err := l.loadOperations(ctx)
	if err != nil {
		return nil, err
	}
	for unchanged, id := range operationOf {
		if !slices.ContainsFunc(operations, func(h *records.History) bool { return h.Rollout.ID == id }) {
			orphans = append(orphans, unchanged)
		}
	}
	return orphans, nil
}

// expireRecords deletes the claims that have not been renewed for api.ClaimLasts, the operations that have long ended, and the orphans.
func (l *leader) expireRecords(ctx context.Context) error {
	claims, _, err := l.store().Range(ctx, object.KeyClaim, store.ReadLocal)
	if err != nil {
		return err
	}
	operations, err := l.loadOperations(ctx)
	if err != nil {
		return err
	}
	orphans, err := l.findOrphans(ctx)
	if err != nil {
		return err
	}

	lifetimes := map[store.Cond]time.Duration{}
	for _, orphan := range orphans {
		lifetimes[orphan] = 0
	}
	for _, claim := range claims {
		lifetimes[store.Cond{Key: claim.Key, Rev: claim.Rev}] = api.ClaimLasts
	}
	for _, h := range operations {
		if !h.HasActiveRollout() {
			lifetimes[h.IfUnchanged()] = operationKept
		}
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
			_, err := l.store().Txn(ctx, store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{{Key: unchanged.Key, Delete: true}}})
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
