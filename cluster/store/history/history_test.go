package history

import (
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

type replica struct{ *memstore.Store }

func newReplica() replica { return replica{memstore.New()} }

// write applies n transactions. Without a tenure, it writes as a release that begins no timelines.
func (r replica) write(t *testing.T, epoch, tenure string, n int) replica {
	t.Helper()
	for range n {
		txn := store.Txn{ID: store.NewID(), Then: []store.Op{{Key: "k"}}}
		if tenure != "" {
			txn = Of(r.Store).Begin(txn, epoch, tenure)
		}
		if _, err := r.Txn(t.Context(), txn); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

func (r replica) clone(t *testing.T) replica {
	t.Helper()
	c := newReplica()
	if err := c.Restore(r.Snapshot()); err != nil {
		t.Fatal(err)
	}
	return c
}

func (r replica) contradicts(o replica) bool { return Of(r.Store).Contradicts(Of(o.Store).Position()) }

func TestContradicts(t *testing.T) {
	for name, c := range map[string]struct {
		before, after string // the tenures
		written       int    // after going back
	}{
		"equally many writes":           {"a", "b", 3},
		"fork older than the kept IDs":  {"a", "b", 10_000},
		"resumed with its memory":       {"a", "a", 5},
		"by an earlier release":         {"", "", 5},
		"a snapshot before the upgrade": {"", "b", 10_000},
	} {
		t.Run(name, func(t *testing.T) {
			snapshot := newReplica().write(t, "1", c.before, 5)
			newer := snapshot.clone(t).write(t, "1", c.before, 3)
			reverted := snapshot.clone(t).write(t, "1", c.after, c.written)

			if !reverted.contradicts(newer) {
				t.Error("the two are taken for one")
			}
			if reverted.contradicts(snapshot) || newer.contradicts(snapshot) || snapshot.contradicts(newer) {
				t.Error("a replica that is only behind is taken for another history")
			}
		})
	}
}

func TestOldTimelinesAreDropped(t *testing.T) {
	r := newReplica().write(t, "1", "first", 2)
	away := r.clone(t)
	for range maxTimelines + 5 {
		r.write(t, "1", random(), 1)
	}

	if h := Of(r.Store); len(h.Timelines) != maxTimelines || !h.Sealed(Of(away.Store).Position()) {
		t.Errorf("%d timelines, or their secret was lost", len(h.Timelines))
	}
	if r.contradicts(away) {
		t.Error("a host that was away for long is taken for another history")
	}
}

func TestSealed(t *testing.T) {
	old := newReplica().write(t, "1", "a", 2)
	p := Of(old.clone(t).write(t, "1", "b", 2).Store).Position()
	if !Of(old.Store).Sealed(p) {
		t.Error("a later position of the same epoch is not recognized")
	}

	forged := p
	forged.Rev++
	if Of(old.Store).Sealed(forged) || (History{}).Sealed(Position{}) {
		t.Error("a position that was made up passes")
	}
	if Of(old.write(t, "2", "c", 1).Store).Sealed(p) {
		t.Error("the secret outlives its epoch")
	}
}

func TestForked(t *testing.T) {
	base := newReplica().write(t, "1", "a", 5)
	takeOver := func(r replica) History { return Of(r.clone(t).write(t, "2", "z", 20).Store) }
	further := base.clone(t).write(t, "1", "b", 4)

	for name, c := range map[string]struct {
		own    replica
		later  History
		shared store.Revision // 0: no fork
	}{
		"ahead of the takeover":  {further, takeOver(base), 0},
		"behind the takeover":    {base, takeOver(further), 0},
		"reverted and rewritten": {base.clone(t).write(t, "1", "c", 9), takeOver(further), 5},
		"fork within a tenure":   {further.clone(t).write(t, "1", "b", 2), takeOver(further.clone(t).write(t, "1", "b", 7)), 9},
		"empty later history":    {further, History{}, 0},
	} {
		if shared, ok := Of(c.own.Store).Forked(c.later, "1"); shared != c.shared || ok != (c.shared > 0) {
			t.Errorf("%s: %d, %v; want %d", name, shared, ok, c.shared)
		}
	}
}

func TestLargestTransactionStaysValid(t *testing.T) {
	txn := store.Txn{Then: []store.Op{{Key: "k", Value: make([]byte, store.MaxTxn-1)}}}
	if err := (History{}).Begin(txn, "1", "a").Validate(); err != nil {
		t.Error(err)
	}
}
