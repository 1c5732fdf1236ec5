package stack

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// tick is how often the leader looks at what only time changes.
const tick = 500 * time.Millisecond

// leader is one host's term.
type leader struct {
	*Stacks
	running sync.WaitGroup
	stored  object.ServiceCache

	pursuits map[string]context.CancelFunc // by the ID of their rollout
	// seen says since when a claim has not been renewed. No clocks are compared, and a new leader starts over.
	seen map[store.Cond]time.Time
}

// Lead runs the rollouts and expires claims until ctx ends. It is a leadership.Loop. Two hosts that run it at once do no harm.
func (k *Stacks) Lead(ctx context.Context) error {
	l := &leader{Stacks: k}
	ctx, cancel := context.WithCancel(ctx)
	defer l.running.Wait()
	defer cancel()

	changed, err := l.wakeOn(ctx, &l.running, object.KeyStack, object.KeyClaim, object.KeyService, object.KeyConfig)
	if err != nil {
		return err
	}

	ticks := time.NewTicker(tick)
	defer ticks.Stop()
	for {
		select {
		case <-changed:
		case <-ticks.C:
			if err == nil && len(l.seen) == 0 {
				continue
			}
		case <-ctx.Done():
			return nil
		}

		if err = errors.Join(l.tend(ctx), l.expire(ctx)); err != nil {
			l.Log.Debug("cannot tend the stacks; will retry", "err", err)
		}
	}
}

// wakeOn returns a wake-up that is sent now, and whenever a key with one of the prefixes changes.
func (k *Stacks) wakeOn(ctx context.Context, running *sync.WaitGroup, prefixes ...string) (wait.Wakeup, error) {
	wake := wait.NewWakeup()
	for _, prefix := range prefixes {
		events, err := k.store().Watch(ctx, prefix)
		if err != nil {
			return nil, fmt.Errorf("follow %s: %w", prefix, err)
		}
		running.Go(func() {
			for range events {
				wake.Send()
			}
		})
	}
	return wake, nil
}

// tend pursues the rollouts that are under way, and ends the history of stacks whose services have been removed: docker's
// stack rm knows nothing else.
func (l *leader) tend(ctx context.Context) error {
	stacks, err := object.Stacks(ctx, l.store(), false)
	if err != nil || len(stacks)+len(l.pursuits) == 0 {
		return err
	}
	services, err := l.stored.Services(ctx, l.store(), false)
	if err != nil {
		return err
	}

	was := l.pursuits
	l.pursuits = map[string]context.CancelFunc{}
	for _, s := range stacks {
		h := &history{Stack: *s}
		switch {
		case h.hasActiveRollout():
			id := h.Rollout.ID
			if l.pursuits[id] = was[id]; was[id] == nil {
				ctx, cancel := context.WithCancel(ctx)
				l.pursuits[id] = cancel
				l.running.Go(func() { l.runRollout(ctx, h.Name, id) })
			}
			delete(was, id)

		case slices.ContainsFunc(services, func(v *object.Service) bool { return v.Spec.Labels[api.LabelStack] == h.Name }):
		case h.Rollout != nil || !h.WritesHome && len(h.Left) == 0:
			err = errors.Join(err, l.forget(ctx, h))
		}
	}

	for cancel := range maps.Values(was) {
		cancel()
	}
	return err
}

// forget leaves a stack alone while it is claimed, so that its client learns how the rollout has ended.
func (l *leader) forget(ctx context.Context, h *history) error {
	if _, claimed, err := store.Get(ctx, l.store(), object.KeyClaim+h.Name, false); claimed || err != nil {
		return err
	}

	_ = l.loadSpecs(ctx, h) // as in StackRemove
	txn, err := h.removal(false)
	if err == nil {
		txn.If = append(txn.If, store.Cond{Key: object.KeyClaim + h.Name})
		_, err = l.store().Txn(ctx, txn)
	}
	return err
}

// expire ends the claims, and the locks of 2bbf4e8, whose clients have fallen silent.
func (l *leader) expire(ctx context.Context) error {
	claims, _, err := l.store().Range(ctx, object.KeyClaim, false)
	if err != nil {
		return err
	}
	configs, _, err := l.store().Range(ctx, object.KeyConfig, false)
	if err != nil {
		return err
	}

	ends := map[store.Cond][]store.Op{}
	for _, p := range claims {
		ends[store.Cond{Key: p.Key, Rev: p.Rev}] = []store.Op{{Key: p.Key, Delete: true}}
	}
	for _, p := range configs {
		if c := new(object.Config); json.Unmarshal(p.Value, c) == nil && c.Spec.Labels[api.LabelDeploy] == api.RoleLock {
			ends[store.Cond{Key: p.Key, Rev: p.Rev}] = dropConfig(c)
		}
	}

	was := l.seen
	l.seen = map[store.Cond]time.Time{}
	for unchanged, ops := range ends {
		since, known := was[unchanged]
		if !known {
			since = time.Now()
		}
		if l.seen[unchanged] = since; time.Since(since) >= api.ClaimLasts {
			_, failed := l.store().Txn(ctx, store.Txn{If: []store.Cond{unchanged}, Then: ops})
			err = errors.Join(err, failed)
		}
	}
	return err
}
