package cluster

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/network/transport"
)

// getsTokens reports whether a joining host would send its token to h.
func getsTokens(t *testing.T, h *host) bool {
	t.Helper()
	conn, err := transport.DialJoin(t.Context(), h.cfg.Network, h.addr.String(), identity.Digest(h.Peers.Credentials().CA))
	if err == nil {
		conn.Close()
	} else if !strings.Contains(err.Error(), "worker") {
		t.Fatal(err)
	}
	return err == nil
}

func TestWorkerIsSentNoToken(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w, next := newWorker(t, "w", a), newHost(t, "next")
		if getsTokens(t, w) || !getsTokens(t, a) {
			t.Error("want tokens sent to the manager, and only to it")
		}

		err := next.Membership.Join(t.Context(), next.options(a.token(t), w))
		if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "join through a manager") {
			t.Errorf("a join through a worker: %v", err)
		}

		before := w.Peers.Credentials().Cert.Leaf
		if err := a.Trust.RotateAuthority(t.Context()); err != nil {
			t.Fatal(err)
		}
		settled(t, a)
		if w.Peers.Credentials().Cert.Leaf.Equal(before) || getsTokens(t, w) {
			t.Error("want a renewed certificate that is still a worker's")
		}
	})
}

func TestCertificateFollowsTheRole(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)

		for _, role := range []Role{Manager, Worker} {
			if confirmed, err := a.Roles.Set(t.Context(), w.id(), role); err != nil || !confirmed {
				t.Fatalf("a change to %s: confirmed %v: %v", role, confirmed, err)
			}
			if got := getsTokens(t, w); got != (role == Manager) {
				t.Errorf("a confirmed %s is sent tokens: %v", role, got)
			}
		}

		for _, role := range []Role{Manager, Worker} {
			id := w.id()
			w.close(t)
			if _, err := a.Roles.Set(t.Context(), id, role); err != nil {
				t.Fatal(err)
			}
			w.open(t)
			eventually(t, "a host that was down shows that it is a "+string(role), func() bool { return getsTokens(t, w) == (role == Manager) })
		}
	})
}

// hasKey reports whether h accepts gossip that is encrypted with key.
func (h *host) hasKey(key []byte) bool {
	return slices.ContainsFunc(h.local.State().Keys, func(k []byte) bool { return bytes.Equal(k, key) })
}

func TestLeavingWorkerLosesTheGossipKey(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 3)
		a, b, c := all[0], all[1], all[2]
		u, v, w := newWorker(t, "u", a), newWorker(t, "v", a), newWorker(t, "w", a)
		old, token := a.local.State().Keys[0], a.workerToken(t)

		c.close(t)
		v.close(t)
		if _, err := call(t, w, a, "forget", map[string]NodeID{"id": w.id()}); err != nil { // and its daemon goes on listening
			t.Fatal(err)
		}
		eventually(t, "the key is replaced", func() bool { return !a.hasKey(old) && !b.hasKey(old) && !u.hasKey(old) })
		if w.hasKey(a.local.State().Keys[0]) || a.workerToken(t) != token {
			t.Error("the worker has the new key, or the workers' token is revoked")
		}

		c.open(t)
		v.open(t)
		eventually(t, "the hosts that were down are back", func() bool {
			return !c.hasKey(old) && !v.hasKey(old) && a.alive() == "a b c u v" && c.alive() == a.alive() && v.alive() == a.alive()
		})

		old = a.local.State().Keys[0]
		if err := u.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		eventually(t, "an honest leave replaces it too", func() bool { return !a.hasKey(old) && !v.hasKey(old) })
	})
}

func TestRotationReplacesTheGossipKey(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		old := a.local.State().Keys[0]

		if err := a.Trust.RotateAuthority(t.Context()); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the key is replaced", func() bool { return !a.hasKey(old) && !w.hasKey(old) && a.alive() == "a w" })
	})
}

func TestWorkerRejoinsDuringARotation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		all := managers(t, 2)
		a, b := all[0], all[1]
		v, w := newWorker(t, "v", a), newWorker(t, "w", a)

		w.close(t)
		a.close(t)
		b.recover(t)
		eventually(t, "v is in the new epoch", func() bool { return v.View.Epoch() == b.View.Epoch() && b.alive() == "b v" })

		v.ops.Lock() // v cannot renew, which holds the rotation at its first step
		if err := b.Trust.RotateAuthority(t.Context()); err != nil {
			t.Error(err)
		}
		w.open(t)
		pass(30 * time.Second)
		v.ops.Unlock()

		if got := b.alive(); got != "b v w" {
			t.Fatalf("alive: %s", got)
		}
		settled(t, b)
	})
}
