package cluster

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/journal/journaltest"
	"github.com/minictl/minictl/testing/memnet"
)

func (h *host) id() NodeID { return h.View.Self().ID }

func (h *host) workerToken(t *testing.T) string {
	t.Helper()
	token, _, err := h.Trust.Token(t.Context(), Worker, false)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

func newWorker(t *testing.T, name string, via *host, configure ...func(*Config)) *host {
	t.Helper()
	w := newHost(t, name, configure...)
	if err := w.Membership.Join(t.Context(), w.options(via.workerToken(t), via)); err != nil {
		t.Fatal(err)
	}
	return w
}

// managers returns a cluster of n managers, named a, b and so on, that has chosen its voters.
func managers(t *testing.T, n int) []*host {
	t.Helper()
	all := []*host{newHost(t, "a")}
	all[0].init(t)

	for i := 1; i < n; i++ {
		all = append(all, newHost(t, string(rune('a'+i))))
		all[i].join(t, all[0])
	}
	pass(5 * time.Second)
	return all
}

// roles lists the members as h sees them.
func (h *host) roles() string {
	var out []string
	for _, m := range h.View.Members() {
		out = append(out, m.Name+":"+string(m.Role))
	}
	return strings.Join(out, " ")
}

// giveSecret stores a secret that workers get.
func giveSecret(t *testing.T, h *host, key, text string) {
	t.Helper()
	put(t, h, "theirs/"+key, string(seal(t, h, text)))
}

func hasSecret(t *testing.T, h *host, key, want string, fresh bool) {
	t.Helper()
	p, _, err := store.Get(t.Context(), h.LocalStore.Store(), "theirs/"+key, fresh)
	if err != nil {
		t.Fatal(err)
	}
	opens(t, h, p.Value, want)
}

// managersOnly returns what only managers may know, by name.
func managersOnly(t *testing.T, h *host) map[string][]byte {
	t.Helper()
	var ca struct{ Key []byte }
	if _, err := store.GetJSON(t.Context(), h.LocalStore.Store(), keyspace.CA, true, &ca); err != nil {
		t.Fatal(err)
	}

	out := map[string][]byte{"the CA's key": ca.Key, "the workers' token": []byte(strings.Split(h.workerToken(t), "-")[2])}
	if h.cfg.External == nil {
		out["the managers' token"] = []byte(strings.Split(h.token(t), "-")[2])
	}
	for _, k := range h.keyring.Keys() {
		out["sealing key "+k.ID()] = k
	}
	return out
}

// contains looks for secret in b, also below layers of base64 at any alignment.
func contains(b, secret []byte, layers int) bool {
	if bytes.Contains(b, secret) {
		return true
	}

	for shift := 0; shift < 3 && layers > 0; shift++ {
		rest := secret[shift:]
		if contains(b, base64.StdEncoding.AppendEncode(nil, rest[:len(rest)/3*3]), layers-1) {
			return true
		}
	}
	return false
}

// onDisk names those of secrets that are in a host's directory.
func onDisk(t *testing.T, h *host, secrets map[string][]byte) (found []string) {
	t.Helper()
	pass(2 * time.Second) // for the feed to be saved

	err := filepath.WalkDir(h.cfg.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}

		b, _ := os.ReadFile(path) // a temporary file may be gone
		for name, secret := range secrets {
			if contains(b, secret, 2) {
				found = append(found, name+" in "+d.Name())
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func TestWorkerHoldsOnlyItsShare(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		put(t, a, "network/n1", "{}")
		put(t, a, "secret/another", "the secret of another service")
		giveSecret(t, a, "own", "a password of its own")

		w := newWorker(t, "w", a)
		if !has(t, w, "network/n1", false) {
			t.Error("the worker has no networks when its join returns")
		}
		hasSecret(t, w, "own", "a password of its own", false)

		for _, h := range []*host{a, w} {
			if got := h.roles(); got != "a:manager w:worker" || h.alive() != "a w" {
				t.Errorf("%s sees %s, and %s alive", h.cfg.Name, got, h.alive())
			}
		}

		secrets := managersOnly(t, a)
		secrets["another's secret"] = []byte("the secret of another service")
		if found := onDisk(t, a, secrets); len(found) < len(secrets) {
			t.Fatalf("the search is blind: on the manager it finds only %v", found)
		}

		secrets["its own secret in clear"] = []byte("a password of its own")
		if found := onDisk(t, w, secrets); found != nil {
			t.Errorf("the worker has %v", found)
		}

		all, _, err := w.LocalStore.Store().Range(t.Context(), "", true)
		received, _ := json.Marshal(all)
		for name, secret := range secrets {
			if err != nil || contains(received, secret, 2) {
				t.Errorf("the worker was sent %s: %v", name, err)
			}
		}
	})
}

// TestWorkersNeverVote: a third host does not change anybody's role.
func TestWorkersNeverVote(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		v, w := newWorker(t, "v", a), newWorker(t, "w", a)
		pass(time.Minute)

		for _, h := range []*host{a, v, w} {
			if peers := h.LocalStore.Configuration(); len(peers) != 1 || h.roles() != "a:manager v:worker w:worker" {
				t.Errorf("%s sees %s, and raft's peers %v", h.cfg.Name, h.roles(), peers)
			}
		}
	})
}

func TestWorkerFailsOver(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		w := newWorker(t, "w", all[1])
		put(t, w, "x/1", "before")

		leader, _ := w.LocalStore.Leader()
		var rest []*host
		for _, h := range all {
			if h.id() != leader {
				rest = append(rest, h)
				continue
			}

			unplug(h, true, append(all, w)...)
		}
		if len(rest) != 2 {
			t.Fatalf("the worker follows %q", leader)
		}

		within(t, LongLeaderWait, "the worker follows the next leader", func() bool {
			now, ok := w.LocalStore.Leader()
			return ok && now != leader
		})

		put(t, w, "x/2", "after")
		put(t, rest[0], "x/3", "a manager's")
		if !has(t, rest[1], "x/2", true) || !has(t, w, "x/3", true) {
			t.Error("writes do not pass between the worker and the other managers")
		}
	})
}

func TestWorkerWithoutAManager(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		v, w := newWorker(t, "v", a), newWorker(t, "w", a)
		giveSecret(t, a, "own", "password")
		hasSecret(t, w, "own", "password", true)

		a.close(t)
		w.reopen(t)
		hasSecret(t, w, "own", "password", false)

		within(t, 3*time.Second, "the worker knows that there is no leader", func() bool { return !w.LocalStore.HasLeader() })
		began := time.Now()
		if _, err := w.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "x"}}}); !errdefs.IsUnavailable(err) || time.Since(began) > 300*time.Millisecond {
			t.Errorf("a write without a manager, after %v: %v", time.Since(began), err)
		}

		eventually(t, "the workers see each other", func() bool { return w.alive() == "v w" && v.alive() == "v w" })
		if missing, err := w.Endpoints.Publish(t.Context(), []Record{record("e1", "n1", 2)}, nil); err != nil || missing != nil {
			t.Errorf("publish: %v, %v", missing, err)
		}
		if got := v.Endpoints.Records("n1"); len(got) != 1 || !got[0].Worker {
			t.Errorf("the other worker has %+v", got)
		}

		if err := w.Recovery.Recover(t.Context()); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "is a worker") {
			t.Errorf("recover on a worker: %v", err)
		}

		a.open(t)
		within(t, 3*time.Second, "the worker finds the manager again", w.LocalStore.HasLeader)
		put(t, w, "x", "1")
	})
}

func TestWorkerLeaves(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)

		err := a.Membership.Leave(t.Context(), false)
		if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "last manager") || !strings.Contains(err.Error(), "; to leave anyway") {
			t.Errorf("the last manager leaves: %v", err)
		}
		if err := w.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}

		eventually(t, "the worker is gone", func() bool { return a.roles() == "a:manager" })
		if _, err := os.Stat(w.local.Dir().Feed()); !os.IsNotExist(err) {
			t.Errorf("its feed is left: %v", err)
		}

		w.join(t, a)
		if got := w.roles(); got != "a:manager w:manager" {
			t.Errorf("after a join with a manager's token: %s", got)
		}
	})
}

func TestRemovedWorker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		forManagers, forWorkers := a.token(t), a.workerToken(t)

		if err := a.Membership.Remove(t.Context(), "w", true); err != nil {
			t.Fatal(err)
		}

		put(t, a, "x", "after the removal")
		if _, err := w.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "x/1"}}}); err == nil || has(t, w, "x", false) {
			t.Errorf("the removed worker still reads or writes: %v", err)
		}
		if a.token(t) != forManagers || a.workerToken(t) == forWorkers {
			t.Error("want the workers' token replaced, and only that")
		}
	})
}

// TestWorkerCertificate: a worker cannot sign for itself.
func TestWorkerCertificate(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var ahead clock
		a := newHost(t, "a", ahead.use)
		a.init(t)
		v, w := newWorker(t, "v", a, ahead.use), newWorker(t, "w", a, ahead.use)

		w.close(t)
		eventually(t, "w is down", func() bool { return a.alive() == "a v" })
		if err := a.Trust.RotateAuthority(t.Context()); err != nil {
			t.Fatal(err)
		}
		settled(t, a)
		w.open(t)

		current := func() bool {
			ca := a.Peers.Credentials().CA
			return v.Peers.Credentials().CA.Equal(ca) && w.Peers.Credentials().CA.Equal(ca) && w.alive() == "a v w" &&
				!w.Peers.Credentials().Due(ahead.now())
		}
		eventually(t, "both workers have certificates of the new CA", current)

		w.close(t)
		ahead.Store(int64(100 * 24 * time.Hour))
		a.reopen(t)
		w.open(t)
		eventually(t, "an expired certificate is renewed", current)
		put(t, w, "x", "1")
	})
}

// clock is the time for certificates, which runs ahead by a duration.
type clock struct{ atomic.Int64 }

func (c *clock) now() time.Time  { return time.Now().Add(time.Duration(c.Load())) }
func (c *clock) use(cfg *Config) { cfg.Now = c.now }

func TestWorkerFollowsATakeover(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b, w := all[0], all[1], newWorker(t, "w", all[0])
		giveSecret(t, a, "own", "password")

		a.close(t)
		b.recover(t)
		eventually(t, "the worker is in the new epoch", func() bool { return w.View.Epoch() == b.View.Epoch() && w.LocalStore.HasLeader() })

		hasSecret(t, w, "own", "password", true)
		if err := w.Partitions.Settled(t.Context(), w.View.Epoch()); err != nil {
			t.Fatal(err)
		}
		if last, _ := b.ledger.Last(t.Context()); slices.Contains(slices.Concat(last.Settling, last.Missing), w.id()) {
			t.Errorf("the worker is still awaited: %+v", last)
		}
		if found := onDisk(t, w, managersOnly(t, b)); found != nil || !w.View.Self().IsWorker() {
			t.Errorf("after the takeover it is a %s with %v", w.View.Self().Role, found)
		}
	})
}

// TestStrandedWorker: the manager that took over is lost, and the one from before comes back.
func TestStrandedWorker(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b, w := all[0], all[1], newWorker(t, "w", all[0])

		a.close(t)
		b.recover(t)
		eventually(t, "the worker is in the new epoch", func() bool { return w.View.Epoch() == b.View.Epoch() && w.LocalStore.HasLeader() })

		b.close(t)
		a.open(t)
		eventually(t, "the worker goes back", func() bool { return w.Recovery.Rejoin(t.Context(), "") == nil })

		giveSecret(t, a, "own", "password")
		hasSecret(t, w, "own", "password", true)
	})
}

func TestWorkerAfterARestore(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		giveSecret(t, a, "own", "password")

		if _, err := w.Recovery.Backup(t.Context()); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("a backup on a worker: %v", err)
		}

		token, b := a.workerToken(t), backedUp(t, a)
		if text, _ := json.Marshal(b); contains(text, []byte(strings.Split(token, "-")[2]), 1) {
			t.Error("the backup holds the workers' token")
		}
		a.close(t)

		again := newHost(t, "again")
		again.addr = a.addr
		if err := again.Recovery.Restore(t.Context(), b, InitOptions{Advertise: a.addr}); err != nil {
			t.Fatal(err)
		}
		if err := again.Recovery.Accept(t.Context(), "w"); err != nil {
			t.Fatal(err)
		}

		eventually(t, "the worker rejoins", func() bool { return w.Recovery.Rejoin(t.Context(), "") == nil })
		hasSecret(t, w, "own", "password", true)
		if got := again.roles(); got != "a:manager w:worker" {
			t.Errorf("restored: %s", got)
		}
	})
}

func TestWorkerOfAnExternalStore(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := &journaltest.Remote{}
		a, b := externalHost(t, "a", r), externalHost(t, "b", r)
		a.open(t)
		b.open(t)
		// A manager that is not yet seen as alive gets a new key only later, and leaves its secrets out until then.
		eventually(t, "the managers see each other", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
		giveSecret(t, a, "own", "password")

		w := newWorker(t, "w", b)
		hasSecret(t, w, "own", "password", true)

		secrets := managersOnly(t, a)
		secrets["the store's address"] = []byte(storeName)
		if found := onDisk(t, w, secrets); found != nil {
			t.Errorf("the worker has %v", found)
		}
		if _, err := w.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "service/1"}}}); !errdefs.IsPermissionDenied(err) {
			t.Errorf("the worker writes a service: %v", err)
		}

		for id, role := range map[NodeID]Role{w.id(): Manager, b.id(): Worker} {
			if _, err := a.Roles.Set(t.Context(), id, role); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "credentials") {
				t.Errorf("a change to %s: %v", role, err)
			}
		}

		if leader, _ := w.LocalStore.Leader(); leader == b.id() {
			a, b = b, a
		}
		a.close(t)
		put(t, w, "x", "through the other manager")
		if !has(t, b, "x", true) {
			t.Error("the write is lost")
		}

		if err := w.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the worker is gone", func() bool { return b.roles() == "a:manager b:manager" })
	})
}

// unplug cuts a host off from the others, or connects it again.
func unplug(h *host, cut bool, others ...*host) {
	lan.Change(func(cuts map[memnet.Link]bool) {
		for _, o := range others {
			if o != h {
				cuts[memnet.Link{h.addr.Addr(), o.addr.Addr()}], cuts[memnet.Link{o.addr.Addr(), h.addr.Addr()}] = cut, cut
			}
		}
	})
}
