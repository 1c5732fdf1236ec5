package takeover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
)

// After a takeover (`cluster recover`), a cluster may be split into partitions, each with its own generation of the
// store, called an epoch. A host that rejoins another partition abandons its store, and keeps the objects in a file,
// the stash. Objects that the new partition has never seen are merged into its store. Those that it has seen are either
// still there or were deleted on purpose.

// StashEpoch saves the keys that must survive when this host abandons its store for that of another partition. The
// saved keys are called leftovers. shared is the last revision that means the same in both partitions.
func (l *Ledger) StashEpoch(ctx context.Context, table kinds.Table, shared store.Revision) error {
	all, _, err := l.host.Backend().Range(ctx, "", false)
	if err != nil {
		return err
	}

	form, err := formatOf(all)
	if err != nil {
		return err
	}

	kept := slices.DeleteFunc(slices.Clone(all), func(p store.Pair) bool { return !survives(table, p.Key) })
	return l.stash.Replace(l.host.State().Epoch, kept, shared, form)
}

// survives reports whether a key is of a kind that the common code merges (Merged), or that has merge code of its own (Stashed).
func survives(table kinds.Table, key string) bool {
	how := table.Of(key).Takeover
	return how == kinds.Merged || how == kinds.Stashed
}

// Unmerged returns the leftovers below prefixes that the current partition has never seen, in the order of prefixes. It
// drops the others below them from the stash.
func (l *Ledger) Unmerged(ctx context.Context, prefixes ...string) ([]Leftover, error) {
	rank := func(p Leftover) int {
		return slices.IndexFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(p.Key, prefix) })
	}

	if err := l.migrateStash(ctx); err != nil {
		return nil, err
	}

	list, err := l.leftovers(func(p Leftover) bool { return rank(p) >= 0 })
	epoch := l.host.State().Epoch
	if err != nil || len(list) == 0 {
		return nil, err
	}

	b := l.host.Backend()
	var t Record
	last, err := store.GetJSON(ctx, l.store, keyspace.Takeover, true, &t)
	if err != nil {
		return nil, err
	}

	if err := b.WaitApplied(ctx, uint64(last.Rev)); err != nil { // drop leftovers only once the local replica has caught up
		return nil, err
	}

	known := slices.DeleteFunc(slices.Clone(list), func(p Leftover) bool { return !t.hasSeen(p) })
	list = slices.DeleteFunc(list, t.hasSeen)
	slices.SortStableFunc(list, func(a, b Leftover) int { return rank(a) - rank(b) })
	for i := range list {
		list[i].listedIn = epoch
	}
	return list, l.stash.remove(known)
}

// MarkMerged marks leftovers returned by Unmerged as handled. The mark is cluster-wide, so a host that rejoins later
// cannot resurrect an object that was deleted in the meantime.
func (l *Ledger) MarkMerged(ctx context.Context, seen []Leftover) error {
	list, err := l.leftovers(func(p Leftover) bool { return slices.ContainsFunc(seen, p.is) })
	if err != nil || len(list) == 0 {
		return err
	}
	err = l.update(ctx, seen[0].listedIn, func(t *Record, _ *store.Txn) (bool, error) {
		for _, p := range list {
			t.MarkSeen(p.Key)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	return l.stash.remove(list)
}

// leftovers returns the matching leftovers of abandoned epochs. The stash also holds the current epoch's while a rejoin
// is being prepared.
func (l *Ledger) leftovers(match func(Leftover) bool) ([]Leftover, error) {
	list, err := l.stash.Load()
	now := l.host.State().Epoch
	return slices.DeleteFunc(list, func(p Leftover) bool { return p.Epoch == now || !match(p) }), err
}

// Settled records that the store now holds everything this host brought from earlier epochs. It fails unless the host
// is still in epoch, the one in which the caller verified that.
func (l *Ledger) Settled(ctx context.Context, epoch string) error {
	if err := l.Introduce(ctx); err != nil {
		return err
	}

	pending, err := l.stash.Load()
	if err != nil {
		return err
	}

	// Record.advance marks an epoch's objects as seen, so leave out the epochs that still have leftovers to merge.
	abandoned := slices.DeleteFunc(slices.Clone(l.host.State().Abandoned), func(e statedir.PastEpoch) bool {
		return slices.ContainsFunc(pending, func(p Leftover) bool { return p.Epoch == e.Epoch })
	})
	err = l.update(ctx, epoch, func(t *Record, _ *store.Txn) (bool, error) {
		// Settling lists the rejoined hosts that have yet to claim all their containers' addresses.
		i := slices.Index(t.Settling, l.host.State().Self.ID)
		if i >= 0 {
			t.Settling = slices.Delete(t.Settling, i, i+1)
		}
		t.advance(abandoned)
		return i >= 0 || len(abandoned) > 0, nil
	})
	if err != nil || len(abandoned) == 0 {
		return err
	}

	return l.host.ChangeState(func(st *statedir.State) {
		st.Abandoned = slices.DeleteFunc(slices.Clone(st.Abandoned), func(e statedir.PastEpoch) bool { return slices.Contains(abandoned, e) })
	})
}

// Flush records what only this host may know of abandoned partitions, so that it can leave the cluster. It fails while
// networks are unmerged.
func (l *Ledger) Flush(ctx context.Context) error {
	epoch, abandoned := l.host.State().Epoch, l.host.State().Abandoned

	if err := l.Introduce(ctx); err != nil {
		return err
	}

	pending, err := l.Unmerged(ctx, keyspace.NetworkPrefix)
	if err == nil && len(pending) > 0 {
		err = fmt.Errorf("%d networks created in this host's partition before a takeover are not merged yet: try again in a few seconds: %w",
			len(pending), errdefs.ErrUnavailable)
	}
	if err != nil || len(abandoned) == 0 {
		return err
	}

	return l.update(ctx, epoch, func(t *Record, _ *store.Txn) (bool, error) {
		t.advance(abandoned)
		return true, nil
	})
}

// Introduce registers the nodes that joined a partition which this host has abandoned, and lists them as missing. It
// skips nodes that the current partition has removed.
func (l *Ledger) Introduce(ctx context.Context) error {
	epoch := l.host.State().Epoch
	// Nodes do not wait for the store's migrations, which may wait for these very hosts, and convert their records too.
	if err := l.migrateStash(ctx); err != nil && !errors.Is(err, errStoreNotMigrated) {
		return err
	}

	list, err := l.leftovers(Leftover.isNode)
	if err != nil || len(list) == 0 {
		return err
	}

	var added []node.Node
	err = l.update(ctx, epoch, func(t *Record, txn *store.Txn) (bool, error) {
		added = nil
		members, _, err := l.store.Range(ctx, keyspace.AllNodePrefixes, true)
		if err != nil {
			return false, err
		}

		exists := func(key string) bool {
			return slices.ContainsFunc(members, func(p store.Pair) bool { return p.Key == key })
		}

		changed := false
		for _, p := range list {
			n, err := node.Decode(p.Value)
			if err != nil || p.Key != node.Key(n.ID) || t.hasSeen(p) {
				continue // a node's name or spec, which addNode handles, or a node that was seen before
			}

			changed = true
			t.MarkSeen(p.Key)
			switch name := node.NameKey(n.Name); {
			case exists(p.Key): // it has joined here with the same ID
			case exists(name): // it has joined here with a new ID, or another host has its name
				l.log.Warn("skipped a node from the abandoned partition: another member has its name", "node", n.ID, "name", n.Name)
			default:
				if err := addNode(txn, n, list); err != nil {
					return false, err
				}
				members = append(members, store.Pair{Key: name}) // two leftovers may have the same name
				t.Missing = append(t.Missing, n.ID)
				added = append(added, n)
			}
		}
		return changed, nil
	})
	if err != nil {
		return err
	}

	for _, n := range added {
		l.log.Info("registered a node from the abandoned partition; waiting for it to rejoin", "node", n.ID, "name", n.Name)
	}
	return l.stash.remove(list)
}

// addNode extends txn to register n, with its spec if list has one.
func addNode(txn *store.Txn, n node.Node, list []Leftover) error {
	id, err := json.Marshal(n.ID)
	if err != nil {
		return fmt.Errorf("encode node: %w", err)
	}
	// A condition without a revision requires that the key does not exist.
	txn.If = append(txn.If, store.Cond{Key: node.Key(n.ID)}, store.Cond{Key: node.NameKey(n.Name)})
	txn.Then = append(txn.Then, store.Op{Key: node.NameKey(n.Name), Value: id})
	for _, p := range list {
		if p.Key == node.Key(n.ID) || p.Key == node.SpecKey(n.ID) {
			txn.Then = append(txn.Then, store.Op{Key: p.Key, Value: p.Value})
		}
	}
	return nil
}
