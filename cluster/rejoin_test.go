package cluster

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// estranged returns a sole voter a, and a closed host b that has taken over from it.
func estranged(t *testing.T) (a, b *host) {
	t.Helper()
	a, b = pair(t)
	if err := a.LocalStore.Synced(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.close(t)
	b.recover(t)
	b.close(t)
	a.open(t)
	eventually(t, "a decides", func() bool {
		_, err := a.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "alone", Value: []byte("1")}}})
		return err == nil
	})
	return a, b
}

// TestMadeWhileJoiningAgain: a network survives even if it was acknowledged just before its host abandoned the
// partition.
func TestMadeWhileJoiningAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := estranged(t)
		before := a.View.Epoch()
		var made []string
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		done := make(chan struct{})
		go func() {
			defer close(done)
			for i := 0; ctx.Err() == nil && a.View.Epoch() == before; i++ {
				key := fmt.Sprintf("%s%d", keyspace.NetworkPrefix, i)
				if _, err := a.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: key, Value: []byte("{}")}}}); err == nil {
					made = append(made, key)
				}
				if i%10 == 9 { // time stands still while this writes
					pass(10 * time.Millisecond)
				}
			}
		}()

		b.open(t)
		agree(t, a, b)
		<-done
		if len(made) == 0 {
			t.Fatal("a has made nothing")
		}

		kept := map[string]bool{}
		pairs, err := a.Partitions.UnmergedNetworks(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		for _, p := range pairs {
			kept[p.Key] = true
		}

		for _, key := range made {
			if !kept[key] && !has(t, b, key, true) { // the last may have been made on the other side
				t.Errorf("%s of %d is lost", key, len(made))
			}
		}
	})
}

// TestTrafficOutlivesATakeover: what traffic depends on never vanishes on hosts that stay in touch, neither their records
// nor the steady store's keys. A host that does not follow is suspended after all.
func TestTrafficOutlivesATakeover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		follows, stuck := newWorker(t, "follows", a), newWorker(t, "stuck", a)
		put(t, a, "x/kept", "1")
		for i, h := range []*host{b, follows, stuck} {
			if _, err := h.Endpoints.Publish(t.Context(), []Record{record(h.cfg.Name, h.cfg.Name, byte(2+i))}, nil); err != nil {
				t.Fatal(err)
			}
		}
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		for h, other := range map[*host]*host{b: follows, follows: b} {
			h.Start(Handlers{OnRecords: func(context.Context, []string) error {
				if !h.Peers.StateOf(other.id()).HostUp() {
					t.Errorf("%s has suspended %s", h.cfg.Name, other.cfg.Name)
				}
				return nil
			}})
		}

		changes, err := follows.LocalStore.Steady().Watch(t.Context(), "x/")
		if err != nil {
			t.Fatal(err)
		}

		if !stuck.ops.TryLock() { // keeps it from rejoining
			t.Fatal("an operation is under way")
		}
		defer stuck.ops.Unlock()

		a.close(t)
		b.recover(t)
		put(t, b, "x/new", "1")

		for seen := false; !seen; {
			for _, e := range <-changes {
				if e.Deleted {
					t.Errorf("%s has vanished", e.Pair.Key)
				}
				seen = seen || e.Pair.Key == "x/new"
			}
		}

		eventually(t, "who stays behind is suspended", func() bool {
			return !b.Endpoints.Records("stuck")[0].Alive && !follows.Endpoints.Records("stuck")[0].Alive
		})
	})
}

// TestJoiningAgainFails: after a failure at any step, the host is in one of the two epochs and recovers automatically.
func TestJoiningAgainFails(t *testing.T) {
	for _, failing := range []string{"rejoin-keep", "rejoin-adopt", "rejoin-replica"} {
		t.Run(failing, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, b := estranged(t)
				put(t, a, "network/solo", "{}")
				a.close(t)
				b.open(t)
				var failed atomic.Bool
				a.cfg.Step = func(step string) error {
					if step == failing && failed.CompareAndSwap(false, true) {
						return errdefs.ErrResourceExhausted
					}
					return nil
				}

				a.open(t)
				agree(t, a, b)
				if !failed.Load() {
					t.Error("nothing has failed")
				}

				pairs, err := a.Partitions.UnmergedNetworks(t.Context())
				if err != nil || len(pairs) != 1 || pairs[0].Key != "network/solo" {
					t.Errorf("before: %v, %v", pairs, err)
				}
				put(t, a, "x", "1")
			})
		})
	}
}

// TestNoRoomToJoinAgain: a host that cannot write its stash keeps its replica.
func TestNoRoomToJoinAgain(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := estranged(t)
		put(t, a, "network/solo", "{}")
		before := a.View.Epoch()
		if err := os.Mkdir(a.local.Dir().Stash(), 0o700); err != nil {
			t.Fatal(err)
		}

		b.open(t)
		eventually(t, "b hears of a", func() bool { return len(b.Peers.OtherEpochs()) > 0 })
		for range 20 {
			put(t, a, "x", "1")
		}

		if a.View.Epoch() != before || !has(t, a, "network/solo", true) {
			t.Errorf("a is in epoch %s", a.View.Epoch())
		}
		if err := os.Remove(a.local.Dir().Stash()); err != nil {
			t.Fatal(err)
		}

		agree(t, a, b)
		pairs, err := a.Partitions.UnmergedNetworks(t.Context())
		if err != nil || len(pairs) != 1 || pairs[0].Key != "network/solo" {
			t.Errorf("before: %v, %v", pairs, err)
		}
	})
}

// TestMadeWhileJoining: a network that is made while its host joins a cluster is not lost: the join fails, and says so.
func TestMadeWhileJoining(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		a.init(t)
		b.close(t)
		made := false
		b.cfg.Step = func(step string) error {
			if step == "join-credentials" && !made {
				made = true
				put(t, b, "network/mine", `{"Name":"mine"}`)
			}
			return nil
		}

		b.open(t)
		if err := b.Membership.Join(t.Context(), b.options(a.token(t), a)); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("join: %v", err)
		}
		if b.View.Clustered() || !has(t, b, "network/mine", true) {
			t.Errorf("a member %v, with its network %v", b.View.Clustered(), has(t, b, "network/mine", true))
		}
		if _, err := b.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "network/mine", Delete: true}}}); err != nil {
			t.Fatal(err)
		}

		b.join(t, a)
		agree(t, a, b)
	})
}
