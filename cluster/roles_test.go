package cluster

import (
	"context"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
)

func setRole(t *testing.T, by, of *host, role Role) {
	t.Helper()
	if confirmed, err := by.Roles.Set(t.Context(), of.id(), role); err != nil || !confirmed {
		t.Fatalf("%s makes %s a %s: confirmed %v, %v", by.cfg.Name, of.cfg.Name, role, confirmed, err)
	}
}

// neverLoses fails the test if a watcher of h's store ever sees key deleted.
func neverLoses(t *testing.T, h *host, key string) {
	t.Helper()
	batches, err := h.LocalStore.Store().Watch(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}

	go func() {
		for batch := range batches {
			if slices.ContainsFunc(batch, func(e store.Event) bool { return e.Deleted }) {
				t.Errorf("%s was without %s", h.cfg.Name, key)
			}
		}
	}()
}

func TestPromote(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b, w := all[0], all[1], newWorker(t, "w", all[0])
		put(t, a, "network/n1", "{}")
		sealed := seal(t, a, "password")
		neverLoses(t, w, "network/n1")

		setRole(t, b, w, Manager)
		if !has(t, w, keyspace.CA, false) {
			t.Error("the new manager lacks the store")
		}
		eventually(t, "it votes", func() bool { return a.LocalStore.IsVoter(w.id()) && a.LocalStore.IsVoter(b.id()) })

		a.close(t)
		b.close(t)
		w.reopen(t)
		opens(t, w, sealed, "password")

		b.open(t)
		eventually(t, "the two elect a leader", func() bool { _, ok := w.LocalStore.Leader(); return ok })
		newWorker(t, "next", w)
	})
}

func TestDemote(t *testing.T) {
	for _, c := range []struct {
		name          string
		hosts, by, of int
	}{
		{"a follower", 3, 0, 1},
		{"the leader", 3, 1, 0},
		{"the leader, by itself", 3, 0, 0},
		{"a follower, by itself", 3, 2, 2},
		{"the only voter", 2, 1, 0},
		{"the learner", 2, 0, 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				all := managers(t, c.hosts)
				h, other := all[c.of], all[(c.of+1)%c.hosts]
				put(t, other, "network/n1", "{}")
				giveSecret(t, other, "own", "password")
				secrets, oldKey := managersOnly(t, other), other.keyring.Keys()[0]
				neverLoses(t, h, "network/n1")

				setRole(t, all[c.by], h, Worker)
				if has(t, h, keyspace.CA, false) || other.LocalStore.IsPeer(h.id()) {
					t.Error("the worker still has the store")
				}
				if found := onDisk(t, h, secrets); found != nil {
					t.Errorf("the worker still has %v", found)
				}
				hasSecret(t, h, "own", "password", true)

				now := managersOnly(t, other)
				for _, token := range []string{"the managers' token", "the workers' token"} {
					if string(now[token]) == string(secrets[token]) {
						t.Errorf("%s is still valid", token)
					}
				}
				if _, err := oldKey.Open(seal(t, other, "the next secret")); err == nil {
					t.Error("the next secret is sealed with a key that the worker has known")
				}

				if got := other.Trust.Exposed(t.Context()); !slices.Equal(got, []string{h.cfg.Name}) {
					t.Errorf("the CA's key is said to be known to %v", got)
				}
				if err := other.Trust.RotateAuthority(t.Context()); err != nil || other.Trust.Exposed(t.Context()) != nil {
					t.Errorf("after a rotation it is known to %v: %v", other.Trust.Exposed(t.Context()), err)
				}
				settled(t, other)

				setRole(t, other, h, Manager)
				put(t, h, "network/n2", "{}")
			})
		})
	}
}

func TestLastManagerStays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b := all[0], all[1]
		witness := newHost(t, "witness", func(c *Config) { c.Witness = true })
		if err := witness.Membership.Join(t.Context(), witness.options(a.workerToken(t), a)); !errdefs.IsInvalidArgument(err) {
			t.Errorf("a witness joins as a worker: %v", err)
		}
		witness.join(t, a)
		pass(5 * time.Second)

		refused := func(id NodeID, want string) {
			t.Helper()
			if _, err := a.Roles.Set(t.Context(), id, Worker); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("%v, want %q", err, want)
			}
		}
		refused(witness.id(), "is a witness")

		b.close(t)
		eventually(t, "b is down", func() bool { return a.alive() == "a witness" })
		refused(a.id(), "the only manager that is up")

		b.open(t)
		eventually(t, "b is back", func() bool { return a.alive() == "a b witness" })
		setRole(t, a, b, Worker)
		refused(a.id(), "the last manager")
	})
}

// TestDemoteEachOther: of two managers that demote each other at once, one stays.
func TestDemoteEachOther(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)

		var wg sync.WaitGroup
		for i, h := range all {
			wg.Go(func() { _, _ = h.Roles.Set(t.Context(), all[1-i].id(), Worker) })
		}
		wg.Wait()

		pass(10 * time.Second)
		if got := all[0].roles(); got != all[1].roles() || strings.Count(got, ":manager") != 1 {
			t.Errorf("a sees %s, b sees %s", got, all[1].roles())
		}
		put(t, all[0], "x", "1")
		put(t, all[1], "x", "2")
	})
}

func TestRoleChangesWhileAway(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		a, c, w := all[0], all[2], newWorker(t, "w", all[0])
		seal(t, a, "password")
		secrets := managersOnly(t, a)

		c.close(t)
		w.close(t)
		eventually(t, "both are down", func() bool { return a.alive() == "a b" })
		for id, role := range map[NodeID]Role{c.id(): Worker, w.id(): Manager} {
			if confirmed, err := a.Roles.Set(t.Context(), id, role); err != nil || confirmed {
				t.Fatalf("a change to %s: confirmed %v, %v", role, confirmed, err)
			}
		}

		c.open(t)
		w.open(t)
		eventually(t, "both take up their roles", func() bool { return !has(t, c, keyspace.CA, false) && has(t, w, keyspace.CA, false) })
		if found := onDisk(t, c, secrets); found != nil {
			t.Errorf("the worker still has %v", found)
		}

		const want = "a:manager b:manager c:worker w:manager"
		eventually(t, want, func() bool { return a.roles() == want && c.roles() == want && w.roles() == want })
	})
}

// TestDemotionCutsStreams: what a manager has open ends with its role.
func TestDemotionCutsStreams(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		a, b, c := all[0], all[1], all[2]
		slow := rpc.Call[int, string]{Name: "slow", Callers: rpc.Managers}
		c.Peers.Serve(rpc.Handlers{
			streamWait.Handle(staySilent),
			slow.Handle(func(ctx context.Context, _ int) (string, error) { <-ctx.Done(); return "for managers", nil }),
		})

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		stream, err := streamWait.Open(ctx, b.Peers, c.id(), 0)
		if err != nil {
			t.Fatal(err)
		}
		defer stream.Close()

		var calling sync.WaitGroup
		defer calling.Wait()
		calling.Go(func() {
			if got, err := slow.Do(ctx, b.Peers, c.id(), 0); !errdefs.IsPermissionDenied(err) {
				t.Errorf("a call that was under way: %q, %v", got, err)
			}
		})
		pass(time.Second)

		setRole(t, a, b, Worker)
		began := time.Now()
		if _, err := io.ReadAll(stream); !errdefs.IsPermissionDenied(err) || time.Since(began) > 100*time.Millisecond {
			t.Errorf("the stream ends after %v: %v", time.Since(began), err)
		}
	})
}

// rewriteRecords rewrites the hosts' records in the store.
func rewriteRecords(t *testing.T, leader *host, change func(*Node), hosts ...*host) {
	t.Helper()
	values := map[string]any{}
	for _, h := range hosts {
		n := h.View.Self()
		change(&n)
		values[node.Key(n.ID)] = n
	}

	if err := store.PutJSON(t.Context(), leader.LocalStore.Store(), nil, values); err != nil {
		t.Fatal(err)
	}
}

// Until the store is migrated, a member may have no role, or one that this release does not know.
func TestAnyRoleButWorkerHasAManagersRights(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b := all[0], all[1]
		rewriteRecords(t, a, func(n *Node) { n.Role = "" }, a)
		rewriteRecords(t, a, func(n *Node) { n.Role = "trusted-worker" }, b)
		pass(time.Second)
		put(t, b, "network/n1", "{}")

		c := newHost(t, "c")
		c.join(t, b)
		eventually(t, "all three vote", func() bool { return a.LocalStore.IsVoter(b.id()) && a.LocalStore.IsVoter(c.id()) })
		b.reopen(t)
		pass(5 * time.Second)

		secrets := managersOnly(t, a)
		setRole(t, a, b, Worker)
		if found := onDisk(t, b, secrets); found != nil {
			t.Errorf("the worker still has %v", found)
		}
	})
}

// TestDemotionAfterHalfAPromotion: the host crashed with a manager's files, but before it had switched to them.
func TestDemotionAfterHalfAPromotion(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		seal(t, a, "x")
		setRole(t, a, w, Manager)
		secrets := managersOnly(t, a)

		w.close(t)
		dir := statedir.Dir(w.cfg.Dir)
		st, err := dir.Load()
		if st.Feed = true; err != nil || dir.Save(st) != nil {
			t.Fatal("cannot edit cluster.json: ", err)
		}

		if _, err := a.Roles.Set(t.Context(), w.id(), Worker); err != nil {
			t.Fatal(err)
		}

		w.open(t)
		eventually(t, "the keys are gone", func() bool { return onDisk(t, w, secrets) == nil })
	})
}
