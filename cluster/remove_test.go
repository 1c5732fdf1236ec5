package cluster

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
)

// TestRemoveAfterTakeover: what a host that never comes back had is free once it is removed.
func TestRemoveAfterTakeover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "address/n/10.0.0.2", `{"node":"`+string(a.View.Self().ID)+`"}`)
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		a.close(t)
		b.recover(t)
		if err := b.Membership.Remove(t.Context(), "a", false); err != nil {
			t.Fatal(err)
		}
		if has(t, b, "address/n/10.0.0.2", true) {
			t.Error("its address is not free")
		}

		if err := b.Partitions.Settled(t.Context(), b.View.Epoch()); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b has forgotten it", func() bool { return len(b.View.Members()) == 1 && !b.Partitions.RecoveryPending() })
		a.open(t) // it is told that it was removed, and changes nothing
		c := newHost(t, "c")
		c.join(t, b)
		agree(t, b, c)
		if a.View.Epoch() == b.View.Epoch() {
			t.Error("a removed host joined again")
		}
	})
}

// TestRemovedWhileAway: what was removed before a takeover does not come again with a host that had not heard of it.
func TestRemovedWhileAway(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		c, d := newHost(t, "c"), newHost(t, "d")
		c.join(t, a)
		d.join(t, a)
		put(t, a, "network/removed", "{}")
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		c.close(t)
		if err := d.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		if _, err := a.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "network/removed", Delete: true}}}); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b hears of it", func() bool { return !has(t, b, "network/removed", false) && len(b.View.Members()) == 3 })
		a.close(t)
		b.recover(t)
		c.open(t)
		agree(t, b, c)
		pairs, err := c.Partitions.UnmergedNetworks(t.Context())
		if err != nil || len(pairs) > 0 {
			t.Errorf("before: %v, %v", pairs, err)
		}

		if err := c.Partitions.Settled(t.Context(), c.View.Epoch()); err != nil {
			t.Fatal(err)
		}
		if list, err := c.stash.Load(); err != nil || len(list) > 0 {
			t.Errorf("left: %v, %v", list, err)
		}
		if len(b.View.Members()) != 3 || len(b.View.Status().Missing) != 1 {
			t.Errorf("members %v, missing %v", b.View.Members(), b.View.Status().Missing)
		}
	})
}

// TestRemovedOnTheOtherSide: an object deleted in an abandoned partition is not resurrected by a lagging host of that
// partition, once an up-to-date one has rejoined.
func TestRemovedOnTheOtherSide(t *testing.T) {
	for name, leaves := range map[string]bool{"and settles": false, "and leaves": true} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				removedOnTheOtherSide(t, leaves)
			})
		})
	}
}

func removedOnTheOtherSide(t *testing.T, leaves bool) {
	a, b := pair(t)
	b.close(t)
	c, d := newHost(t, "c"), newHost(t, "d")
	c.join(t, a)
	d.join(t, a)
	put(t, a, "network/removed", "{}")
	eventually(t, "those who are there have all", func() bool { return a.LocalStore.Synced(t.Context()) == nil })
	eventually(t, "three vote", func() bool { return a.LocalStore.IsVoter(c.View.Self().ID) && a.LocalStore.IsVoter(d.View.Self().ID) })
	c.close(t)
	if err := a.ledger.StashEpoch(t.Context(), a.LocalStore.Kinds(), math.MaxUint64); err != nil { // as a daemon does that dies before it has given its side up
		t.Fatal(err)
	}

	if err := d.Membership.Leave(t.Context(), false); err != nil {
		t.Fatal(err)
	}
	if _, err := a.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "network/removed", Delete: true}}}); err != nil {
		t.Fatal(err)
	}

	a.close(t)
	b.open(t)
	b.recover(t)
	a.open(t)
	agree(t, a, b)

	settle := func(h *host) {
		t.Helper()
		if pairs, err := h.Partitions.UnmergedNetworks(t.Context()); err != nil || len(pairs) > 0 {
			t.Errorf("%s: before: %v, %v", h.cfg.Name, pairs, err)
		}
		if err := h.Partitions.Settled(t.Context(), "1.earlier"); !errdefs.IsUnavailable(err) {
			t.Errorf("%s settles what it had looked at in another epoch: %v", h.cfg.Name, err)
		}
		if err := h.Partitions.Settled(t.Context(), h.View.Epoch()); err != nil {
			t.Fatal(err)
		}
	}

	settle(b)
	there := []*host{a, b, c}
	if leaves {
		there = []*host{b, c}
		if err := a.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}
	} else {
		settle(a)
	}

	eventually(t, "only c is missing", func() bool { return slices.Equal(b.View.Status().Missing, []NodeID{c.View.Self().ID}) })
	c.open(t)
	agree(t, there...)
	settle(c)
	eventually(t, "all are back", func() bool { return len(b.View.Status().Missing) == 0 && len(b.View.Members()) == len(there) })

	for _, h := range there {
		if st := h.local.State(); len(st.Abandoned)+len(st.TakenOver) > 0 {
			t.Errorf("%s has not told of %v, %v", h.cfg.Name, st.Abandoned, st.TakenOver)
		}
	}
}

// TestRemovedIsTooLate: what a host asks for while the others remove it has happened before that, or not at all.
func TestRemovedIsTooLate(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		id := b.View.Self().ID
		var asking sync.WaitGroup
		stop := make(chan struct{})
		started := make(chan struct{}, 8)
		for i := range 8 {
			asking.Go(func() {
				for n := 0; ; n++ {
					select {
					case <-stop:
						return
					default:
					}

					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					key := fmt.Sprintf("address/n/%d-%d", i, n)
					_, err := b.LocalStore.Store().Txn(ctx, store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{{Key: key, Value: []byte(`{"node":"` + string(id) + `"}`)}}})
					cancel()
					if n == 0 {
						started <- struct{}{}
					}
					if err != nil {
						return
					}
				}
			})
		}

		for range 8 {
			<-started
		}

		gone, err := a.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: node.Key(id), Delete: true}}})
		if err != nil {
			t.Fatal(err)
		}

		eventually(t, "b is not heard any more", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			defer cancel()
			_, err := b.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: "x"}}})
			return err != nil
		})

		close(stop)
		asking.Wait()
		pairs, _, err := a.LocalStore.Store().Range(t.Context(), "address/n/", true)
		if err != nil || len(pairs) == 0 {
			t.Fatalf("%d pairs, %v", len(pairs), err)
		}

		for _, p := range pairs {
			if p.Rev > gone {
				t.Errorf("%s came in revision %d, the host was no member since %d", p.Key, p.Rev, gone)
			}
		}
	})
}
