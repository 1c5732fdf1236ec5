// Package partitions tracks what remains to be merged after a cluster was split.
//
// In a takeover (`cluster recover`), one host continues a cluster that has lost its quorum, and starts a new epoch: a
// generation of the cluster's store. Hosts that carry on in different epochs are partitions. A host that rejoins abandons
// its partition, and the objects that users created there are left over until the daemon merges them into the current
// store.
package partitions

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/store"
)

// Tracker lists the leftovers of abandoned partitions, and completes the ledger, the store's record of takeovers.
type Tracker struct {
	env    *core.Env
	ledger *takeover.Ledger
}

// NewTracker returns a Tracker.
func NewTracker(env *core.Env, ledger *takeover.Ledger) *Tracker {
	return &Tracker{env: env, ledger: ledger}
}

// UnmergedNetworks returns the networks from abandoned partitions that the current partition has never seen. The daemon
// merges or drops them, and then calls MarkMerged.
func (t *Tracker) UnmergedNetworks(ctx context.Context) ([]takeover.Leftover, error) {
	return t.ledger.Unmerged(ctx, keyspace.NetworkPrefix)
}

// UnmergedObjects returns the new and the changed objects from abandoned partitions, such as services and secrets. It
// covers the kinds that are declared as kinds.Merged, in the order of their declaration.
func (t *Tracker) UnmergedObjects(ctx context.Context) ([]takeover.Leftover, error) {
	return t.ledger.Unmerged(ctx, t.env.LocalStore.Kinds().MergedPrefixes()...)
}

// MarkMerged marks leftover networks or objects as handled, for the whole cluster.
func (t *Tracker) MarkMerged(ctx context.Context, handled []takeover.Leftover) error {
	return t.ledger.MarkMerged(ctx, handled)
}

// RecoveryPending reports whether a host from before a takeover is still missing or has not called Settled. That host may
// have allocated addresses that are unknown here, so allocators should pick the addresses that it would have picked last.
func (t *Tracker) RecoveryPending() bool {
	lastTakeover, found := t.ledger.Last(t.env.Ops.Context())
	if t.env.Local.State().Unrecorded { // this host's own takeover is not in the ledger yet
		return true
	}
	if !found {
		return false
	}
	missing := t.env.Local.StillMembers(lastTakeover.Missing)
	settling := t.env.Local.StillMembers(lastTakeover.Settling)
	return len(missing) > 0 || len(settling) > 0
}

// Settled records that the store now holds all of this host's data from earlier epochs. It fails unless the host is
// still in epoch.
func (t *Tracker) Settled(ctx context.Context, epoch string) error {
	return t.ledger.Settled(ctx, epoch)
}

// CheckAccepted returns an error if the cluster was restored from a backup, and no operator has accepted the member since.
func (t *Tracker) CheckAccepted(id node.ID) error {
	lastTakeover, found := t.ledger.Last(t.env.Ops.Context())
	if !found || !slices.Contains(lastTakeover.Unaccepted, id) {
		return nil
	}
	name := t.env.Local.NameOf(id)
	return fmt.Errorf("this cluster was restored from a backup, and %s may have been removed after that was made: "+
		"if it is to come back, run `minictl cluster accept %s` on %s: %w",
		name, name, t.env.Local.Self().Name, errdefs.ErrPermissionDenied)
}

// RetryRecordTakeover writes this host's takeover to the ledger if a disk error or a crash has prevented that. It
// retries until it succeeds.
func (t *Tracker) RetryRecordTakeover(ctx context.Context) {
	if !t.env.Local.State().Unrecorded {
		return
	}

	t.env.Ops.EverySecondLocked(ctx, func() (done bool) {
		if !t.env.Local.State().Unrecorded {
			return true
		}
		if !t.env.LocalStore.Leads() {
			return false
		}

		ctx, cancel := t.env.Ops.WithTimeout(ctx, core.CallTimeout)
		defer cancel()
		if err := t.ledger.Commit(ctx); err != nil {
			t.env.Log.Warn("cannot record the takeover yet, will retry", "err", err)
			return false
		}
		return true
	})
}

// RegisterAbandonedNodes registers the nodes that joined a partition which this host has abandoned, and retries until it
// succeeds. The cluster rejects these nodes until then, and the daemon may not call Settled soon.
func (t *Tracker) RegisterAbandonedNodes(ctx context.Context) {
	core.EverySecond(ctx, func() (done bool) {
		ctx, cancel := context.WithTimeout(ctx, core.CallTimeout)
		defer cancel()
		if err := t.ledger.Introduce(ctx); err != nil {
			t.env.Log.Debug("cannot register the abandoned partition's nodes yet", "err", err)
			return false
		}
		return true
	})
}

// Flush writes the nodes and epochs of abandoned partitions to the store, since no other host may know them.
func (t *Tracker) Flush(ctx context.Context) error {
	isOnlyMember := len(t.env.Local.Known()) <= 1
	if isOnlyMember || t.env.UsesExternalStore() {
		return nil
	}
	return t.ledger.Flush(ctx)
}

// WatchEpochs follows the store's list of past epochs, so that this host recognizes members that are still in one.
func (t *Tracker) WatchEpochs(batches <-chan []store.Event) {
	for batch := range batches {
		for _, event := range batch {
			if event.Pair.Key != keyspace.Epochs || event.Deleted {
				continue
			}
			var pastEpochs []string
			if err := json.Unmarshal(event.Pair.Value, &pastEpochs); err == nil {
				t.env.Peers.AddPast(pastEpochs)
			}
		}
	}
}
