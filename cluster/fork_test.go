package cluster

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

// snapshotDisk restarts h, and returns a function that stops it and puts the disk of now back.
func (h *host) snapshotDisk(t *testing.T) (revert func()) {
	t.Helper()
	saved := memDir(t)
	h.close(t)
	must(t, os.CopyFS(saved, os.DirFS(h.cfg.Dir)))
	h.open(t)

	return func() {
		h.close(t)
		must(t, os.RemoveAll(h.cfg.Dir))
		must(t, os.CopyFS(h.cfg.Dir, os.DirFS(saved)))
	}
}

// create stores objects, such as "service/web", and waits until the live hosts have them.
func (h *host) create(t *testing.T, keys ...string) {
	t.Helper()
	for _, key := range keys {
		eventually(t, "create "+key, func() bool { return h.tryCreate(t, key) == nil })
	}
	must(t, h.LocalStore.Synced(t.Context()))
}

func (h *host) tryCreate(t *testing.T, key string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	_, err := h.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: key, Value: []byte("{}")}}})
	return err
}

func (h *host) keys(t *testing.T, prefix string) string {
	t.Helper()
	pairs, _, err := h.LocalStore.Store().Range(t.Context(), prefix, false)
	must(t, err)

	var out []string
	for _, p := range pairs {
		out = append(out, strings.TrimPrefix(p.Key, prefix))
	}
	return strings.Join(out, " ")
}

// staysHalted waits until all hosts name a fork, and checks that none writes or changes for a minute.
func staysHalted(t *testing.T, hosts ...*host) {
	t.Helper()
	halted := func() bool {
		return !slices.ContainsFunc(hosts, func(h *host) bool {
			st := h.View.Status()
			return st.Fork == nil || !st.Fork.Halted || st.HasLeader
		})
	}
	eventually(t, "all hosts name the fork", halted)

	states := func() (out []string) {
		for _, h := range hosts {
			out = append(out, h.keys(t, ""))
		}
		return out
	}
	before := states()

	for _, h := range hosts {
		if err := h.tryCreate(t, "x/halted"); !errdefs.IsUnavailable(err) {
			t.Errorf("%s writes: %v", h.cfg.Name, err)
		}
	}

	holds(t, time.Minute, "the cluster is halted", halted)
	if after := states(); !slices.Equal(before, after) {
		t.Errorf("the replicas have changed from\n%q to\n%q", before, after)
	}
}

// differences returns what recover lists on h: + only elsewhere, ~ another version, - only here.
func (h *host) differences(t *testing.T) string {
	t.Helper()
	plan, err := h.Recovery.Recoverable(t.Context())
	must(t, err)

	var out []string
	for _, d := range plan.Differences {
		out = append(out, map[replica.Change]string{replica.OnlyThere: "+", replica.Differs: "~", replica.OnlyHere: "-"}[d.Change]+d.Name)
	}
	return strings.Join(out, " ")
}

func (h *host) leftovers(t *testing.T) string {
	t.Helper()
	var out []string
	eventually(t, "leftovers", func() bool {
		list, err := h.Partitions.UnmergedObjects(t.Context())
		for _, p := range list {
			out = append(out, p.Key)
		}
		return err == nil
	})
	return strings.Join(out, " ")
}

func noFork(t *testing.T, hosts ...*host) {
	t.Helper()
	holds(t, time.Minute, "no fork", func() bool {
		return !slices.ContainsFunc(hosts, func(h *host) bool { return h.View.Status().Fork != nil })
	})
}

// TestOnlyVoterGoesBack: it hears the learner before its first write, and either history can be chosen.
func TestOnlyVoterGoesBack(t *testing.T) {
	for _, keep := range []string{"older", "newer"} {
		t.Run(keep, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, b := pair(t)
				a.create(t, "service/web")
				revert := a.snapshotDisk(t)
				agree(t, a, b)
				a.create(t, "service/late")

				revert()
				a.open(t)
				if err := a.tryCreate(t, "service/new"); !errdefs.IsUnavailable(err) {
					t.Errorf("the first write after the revert: %v", err)
				}
				staysHalted(t, a, b)

				if onA, onB := a.differences(t), b.differences(t); onA != "+late" || onB != "-late" {
					t.Errorf("recover lists %q on a, and %q on b", onA, onB)
				}

				chosen, other, want, left := b, a, "late web", ""
				if keep == "older" {
					chosen, other, want, left = a, b, "web", "service/late"
				}

				must(t, chosen.Recovery.Recover(t.Context()))
				agree(t, a, b)
				other.create(t, "x/on")
				if a.keys(t, "service/") != want || b.keys(t, "service/") != want || other.leftovers(t) != left {
					t.Errorf("a has %q, b has %q, and %q is carried over", a.keys(t, "service/"), b.keys(t, "service/"), other.leftovers(t))
				}
				noFork(t, a, b)
			})
		})
	}
}

// TestOnlyVoterAnswersNothingFromTheOldState: it hears a slow learner before it answers a fresh read or a conflict.
func TestOnlyVoterAnswersNothingFromTheOldState(t *testing.T) {
	for name, ask := range map[string]func(context.Context, store.Store) error{
		"read": func(ctx context.Context, s store.Store) error {
			_, _, err := s.Range(ctx, "service/", store.ReadFromLeader)
			return err
		},
		"conflict": func(ctx context.Context, s store.Store) error {
			_, err := s.Txn(ctx, store.Txn{If: []store.Cond{{Key: "service/web"}}, Then: []store.Op{{Key: "service/web", Value: []byte("{}")}}})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, b := pair(t)
				a.create(t, "service/web")
				revert := a.snapshotDisk(t)
				agree(t, a, b)
				a.create(t, "service/late")

				revert()
				lan.Hang(b.addr.Addr(), true)
				time.AfterFunc(time.Second, func() { lan.Hang(b.addr.Addr(), false) })
				a.open(t)

				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				if err := ask(ctx, a.LocalStore.Store()); !errdefs.IsUnavailable(err) {
					t.Errorf("the first request after the revert: %v", err)
				}
				staysHalted(t, a, b)
			})
		})
	}
}

// TestVoterWritesOnAfterGoingBack: it has met nobody, and used the same revisions and more. What either side has created under
// them is carried over.
func TestVoterWritesOnAfterGoingBack(t *testing.T) {
	for keep, left := range map[string]string{"a": "service/late", "b": "service/new"} {
		t.Run(keep, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, b := pair(t)
				a.create(t, "service/web")
				revert := a.snapshotDisk(t)
				agree(t, a, b)
				a.create(t, "service/late", "x/1", "x/2", "x/3")

				b.close(t)
				revert()
				a.open(t)
				put(t, a, "service/new", "{}")
				for i := range 4200 { // more than raft's log and the transactions' IDs reach
					put(t, a, "y", fmt.Sprint(i))
				}
				pass(time.Minute)

				b.open(t)
				staysHalted(t, a, b)
				if got, list := b.keys(t, "service/"), a.differences(t); got != "late web" || list != "+late -new" {
					t.Errorf("b has %q, and recover lists %q", got, list)
				}

				chosen, other := a, b
				if keep == "b" {
					chosen, other = b, a
				}

				must(t, chosen.Recovery.Recover(t.Context()))
				agree(t, a, b)
				if got := other.leftovers(t); got != left {
					t.Errorf("%q is carried over, want %q", got, left)
				}
			})
		})
	}
}

// TestNewerDiskComesBack: the halt ends by itself.
func TestNewerDiskComesBack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		older := a.snapshotDisk(t)
		agree(t, a, b)
		a.create(t, "service/late")
		newer := a.snapshotDisk(t)

		older()
		a.open(t)
		staysHalted(t, a, b)

		newer()
		a.open(t)
		b.create(t, "service/next")
		noFork(t, a, b)
	})
}

func TestVotersGoBack(t *testing.T) {
	prepare := func(t *testing.T) (all []*host, revert []func()) {
		all = managers(t, 3)
		for _, h := range all {
			revert = append(revert, h.snapshotDisk(t))
			agree(t, all...)
		}
		all[0].create(t, "service/late")
		return all, revert
	}

	t.Run("one of three catches up", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			all, revert := prepare(t)
			revert[0]()
			all[0].open(t)
			noFork(t, all...)
			if got := all[0].keys(t, "service/"); got != "late" {
				t.Errorf("it has %q", got)
			}
		})
	})

	t.Run("all hear a worker before they write", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			all := managers(t, 3)
			everybody := append(slices.Clone(all), newWorker(t, "w", all[0]))
			var reverts []func()
			for _, h := range all {
				reverts = append(reverts, h.snapshotDisk(t))
				agree(t, everybody...)
			}
			all[0].create(t, "network/late")

			for _, revert := range reverts {
				revert()
			}
			pass(time.Minute) // the worker now calls only rarely
			for _, h := range all {
				h.open(t)
			}
			if err := all[0].tryCreate(t, "network/new"); !errdefs.IsUnavailable(err) {
				t.Errorf("the first write after the revert: %v", err)
			}
			staysHalted(t, everybody...)
		})
	})

	t.Run("a majority does not overwrite the third", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			all, revert := prepare(t)
			a, b, c := all[0], all[1], all[2]
			c.close(t)
			revert[0]()
			revert[1]()
			a.open(t)
			b.open(t)
			a.create(t, "service/new")

			c.open(t)
			staysHalted(t, all...)
			c.reopen(t) // what counts is on its disk
			staysHalted(t, all...)

			must(t, c.Recovery.Recover(t.Context()))
			agree(t, all...)
			if got, left := a.keys(t, "service/"), a.leftovers(t); got != "late" || left != "service/new" {
				t.Errorf("a has %q, and carries %q over", got, left)
			}
		})
	})
}

func TestGoingBackWithWorkers(t *testing.T) {
	prepare := func(t *testing.T) (m, w *host, revertManager, revertWorker func()) {
		m = managers(t, 1)[0]
		w = newWorker(t, "w", m)
		revertWorker = w.snapshotDisk(t)
		revertManager = m.snapshotDisk(t)
		agree(t, m, w)
		m.create(t, "network/late", "x/1")
		return m, w, revertManager, revertWorker
	}

	for _, written := range []int{0, 50} {
		t.Run(fmt.Sprint("the manager, which writes ", written), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				m, w, revert, _ := prepare(t)
				w.close(t)
				revert()
				m.open(t)
				for range written {
					put(t, m, "y", "")
				}

				w.open(t)
				staysHalted(t, m, w)
				if got, list := w.keys(t, "network/"), m.differences(t); got != "late" || list != "+late" {
					t.Errorf("the worker has %q, and recover lists %q", got, list)
				}

				must(t, m.Recovery.Recover(t.Context()))
				agree(t, m, w)
				w.create(t, "x/on")
				noFork(t, m, w)
			})
		})
	}

	t.Run("the worker, and then both", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			m, w, revertManager, revertWorker := prepare(t)
			revertWorker()
			w.open(t)
			noFork(t, m, w)

			revertWorker()
			revertManager()
			m.open(t)
			w.open(t)
			noFork(t, m, w)
			w.create(t, "x/on")
		})
	})

	t.Run("a worker's word alone halts nothing", func(t *testing.T) {
		bubble(t, func(t *testing.T) {
			m, w, _, _ := prepare(t)
			at := m.LocalStore.History().Position()
			at.Rev += 1000
			key, err := w.local.SecretsKey()
			must(t, err)

			claim := struct {
				Key   []byte           `json:"key"`
				Index uint64           `json:"index"`
				At    history.Position `json:"at"`
			}{key[:], uint64(at.Rev), at}
			if _, err := call(t, w, m, "stream/feed", claim); !errdefs.IsUnavailable(err) {
				t.Fatalf("it is fed: %v", err)
			}
			if f := m.View.Status().Fork; f == nil || f.Halted {
				t.Errorf("fork: %+v", f)
			}

			_, err = call(t, w, m, "applied", map[string]Fork{"fork": {Halted: true}})
			must(t, err)
			must(t, m.tryCreate(t, "x/on"))
		})
	})
}

// TestExternalStoreGoesBack: a manager that went back with the store has written on. The other's replica replaces the store.
func TestExternalStoreGoesBack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, r := externalPair(t)
		w := newWorker(t, "w", b)
		a.create(t, "service/web")
		revert := a.snapshotDisk(t)
		pass(10 * time.Second)
		backup := r.All()
		b.create(t, "service/late", "network/late")

		b.close(t)
		w.close(t)
		revert()
		r.Set(backup)
		a.open(t)
		a.create(t, "service/new", "x/1", "x/2", "x/3", "x/4")

		b.open(t)
		w.open(t)
		staysHalted(t, a, b, w)
		if got, f := b.differences(t), b.View.Status().Fork; got != "+new -late -late" || !f.Store {
			t.Errorf("recover lists %q for %+v", got, f)
		}

		must(t, b.Recovery.Recover(t.Context()))
		a.create(t, "x/a")
		w.create(t, "x/w")
		for _, h := range []*host{a, b} {
			if got := h.keys(t, "service/"); got != "late web" {
				t.Errorf("%s has %q", h.cfg.Name, got)
			}
		}
		noFork(t, a, b, w)
	})
}

// TestOnlyVoterGoesBackOnAnotherMachine: it first waits to learn that it is no copy, and yet hears the worker before it writes.
func TestOnlyVoterGoesBackOnAnotherMachine(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newHost(t, "a", onBoard("old"))
		a.init(t)
		w := newWorker(t, "w", a)
		revert := a.snapshotDisk(t)
		agree(t, a, w)
		a.create(t, "network/late")

		revert()
		onBoard("new")(&a.cfg)
		a.open(t)
		pass(2100 * time.Millisecond) // past the first contact, and just after a regular comparison
		must(t, a.Clones.Claim(t.Context()))
		if err := a.tryCreate(t, "service/new"); !errdefs.IsUnavailable(err) {
			t.Fatalf("the first write after the revert: %v", err)
		}
		staysHalted(t, a, w)
	})
}

// TestVotersGoBackAndOnlyElect: two have committed nothing but an election where the third has transactions, and the third
// wins the next. Raft would overwrite those entries, and never apply them.
func TestVotersGoBackAndOnlyElect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		a, b, c := all[1], all[2], all[0]

		// One at a time, so that c stays the leader. Otherwise its own election would be what a and b lack first.
		revertA := a.snapshotDisk(t)
		agree(t, all...)
		revertB := b.snapshotDisk(t)
		agree(t, all...)
		c.create(t, "service/1", "service/2", "service/3")

		for range 5 { // c's log ends in a later term than a and b will reach
			for _, h := range all {
				h.close(t)
			}
			for _, h := range all {
				h.open(t)
			}
			agree(t, all...)
			pass(time.Second)
		}

		c.close(t)
		revertA()
		revertB()
		a.open(t)
		b.open(t)
		agree(t, a, b)
		pass(5 * time.Second)

		b.close(t)
		c.open(t)
		if pass(time.Minute); c.View.Status().Fork == nil {
			t.Fatalf("no fork: a has %q, and c has %q", a.keys(t, "service/"), c.keys(t, "service/"))
		}

		must(t, c.Recovery.Recover(t.Context()))
		eventually(t, "a has all", func() bool { return a.keys(t, "service/") == "1 2 3" })
	})
}

// TestChoiceHoldsForHostsThatAreOff: a manager that has met a newer worker goes on after the choice, although that is off by now.
func TestChoiceHoldsForHostsThatAreOff(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b, r := externalPair(t)
		w := newWorker(t, "w", b)
		revert := a.snapshotDisk(t)
		pass(10 * time.Second)
		backup := r.All()
		b.create(t, "network/late")

		b.close(t)
		revert()
		r.Set(backup)
		a.open(t)
		b.open(t)
		staysHalted(t, a, b, w)

		w.close(t)
		must(t, b.Recovery.Recover(t.Context()))
		a.create(t, "x/on")
	})
}
