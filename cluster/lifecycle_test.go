package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/replica/voters"
	"github.com/minictl/minictl/cluster/store"
)

func put(t *testing.T, h *host, key, value string) {
	t.Helper()
	if _, err := h.LocalStore.Store().Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(value)}}}); err != nil {
		t.Fatalf("%s puts %s: %v", h.cfg.Name, key, err)
	}
}

func has(t *testing.T, h *host, key string, fresh bool) bool {
	t.Helper()
	_, ok, err := store.Get(t.Context(), h.LocalStore.Store(), key, fresh)
	if err != nil {
		t.Fatalf("%s gets %s: %v", h.cfg.Name, key, err)
	}
	return ok
}

func pair(t *testing.T, configureB ...func(*Config)) (a, b *host) {
	t.Helper()
	a, b = newHost(t, "a"), newHost(t, "b", configureB...)
	a.init(t)
	b.join(t, a)
	if len(a.Peers.Live()) != 1 { // or what it publishes now would be said to be everywhere, and not be on b
		t.Error("b has joined and is not alive to a")
	}
	return a, b
}

func TestFailureAndReturn(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if missing, err := b.Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil); err != nil || missing != nil {
			t.Fatal(missing, err)
		}

		if err := b.Close(); err != nil {
			t.Fatal(err)
		}

		start := time.Now()
		eventually(t, "a marks b dead", func() bool { return a.alive() == "a" })
		t.Logf("marked dead after %v", time.Since(start))                    // the promise, 5 s, is held in gossip's bubbles
		if got := a.Endpoints.Records("n"); len(got) != 1 || !got[0].Alive { // see TestDaemonAway
			t.Errorf("records of a host whose daemon alone is away: %+v", got)
		}

		if missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e2", "n", 3)}, nil); err != nil || missing != nil {
			t.Errorf("publish without the dead: %v, %v", missing, err)
		}

		put(t, a, "network/new", "{}")
		b.open(t)
		eventually(t, "both are up", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
		eventually(t, "records are back on both", func() bool {
			ra, rb := a.Endpoints.Records("n"), b.Endpoints.Records("n")
			return len(ra) == 2 && ra[0].Alive && ra[1].Alive && len(rb) == 2 && rb[0].Alive && rb[1].Alive
		})
		eventually(t, "b's replica caught up", func() bool { return has(t, b, "network/new", false) })
	})
}

func TestRestartAloneWithoutTheLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "network/n", "{}")
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}

		for _, h := range []*host{a, b} {
			if err := h.Close(); err != nil {
				t.Fatal(err)
			}
		}

		b.open(t)
		if !b.View.Clustered() || !has(t, b, "network/n", false) {
			t.Error("the learner forgot what it knew")
		}
		if got := names(b.View.Members()); strings.Join(got, " ") != "a b" {
			t.Errorf("b knows %v", got)
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		if _, err := b.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: "x"}}}); !errdefs.IsUnavailable(err) {
			t.Errorf("write without a leader: %v", err)
		}
		if err := b.Membership.Leave(ctx, false); !errdefs.IsUnavailable(err) || !strings.Contains(err.Error(), "--force") || !b.View.Clustered() {
			t.Errorf("leave unheard: %v", err)
		}

		a.open(t)
		eventually(t, "both found each other", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
		eventually(t, "b writes through a", func() bool {
			_, err := b.LocalStore.Store().Txn(ctx, store.Txn{Then: []store.Op{{Key: "x", Value: []byte("1")}}})
			return err == nil
		})
	})
}

// TestOthersCameWhileAway: while one of three hosts is down, another is replaced and the new one leads. The returning
// host learns of it from the third, even if the gossip key has changed.
func TestOthersCameWhileAway(t *testing.T) {
	for _, rotated := range []bool{false, true} {
		t.Run(fmt.Sprintf("another gossip key %v", rotated), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				othersCameWhileAway(t, rotated)
			})
		})
	}
}

func othersCameWhileAway(t *testing.T, rotated bool) {
	a, b, c, d := newHost(t, "a"), newHost(t, "b"), newHost(t, "c"), newHost(t, "d")
	a.init(t)
	b.join(t, a)
	c.join(t, a)
	agree(t, a, b, c)
	c.close(t)
	d.join(t, a)
	eventually(t, "b leaves", func() bool { return b.Membership.Leave(t.Context(), false) == nil })

	eventually(t, "d leads", func() bool {
		if a.LocalStore.IsVoter(d.View.Self().ID) {
			_ = a.LocalStore.Backend().(voters.Quorum).TransferLeadership(t.Context(), string(d.View.Self().ID)) // tried again
		}
		leader, _ := a.LocalStore.Leader()
		return leader == d.View.Self().ID
	})

	if rotated {
		key, err := json.Marshal([][]byte{bytes.Repeat([]byte{7}, trust.GossipKeySize)})
		if err != nil {
			t.Fatal(err)
		}
		put(t, a, keyspace.GossipKeys, string(key))
	}

	c.open(t)
	agree(t, a, c, d)
}

func TestAddressComesLate(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}

		squatter := newHost(t, "squatter") // b's address is not free when its daemon starts
		squatter.addr = b.addr
		squatter.init(t)
		b.open(t)
		if !b.View.Clustered() || b.Peers.Session() != nil {
			t.Fatal("b must be a member that does not listen yet")
		}

		if err := squatter.Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "b is back", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
	})
}

func TestForgedOwner(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		u := records.Update{Owner: "somebody", Version: records.Version{Incarnation: 1}, Full: true}
		_, err := call(t, b, a, "records", u)
		if !errdefs.IsPermissionDenied(err) {
			t.Errorf("err = %v", err)
		}
	})
}

func TestTokenRotation(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newHost(t, "a")
		if _, _, err := a.Trust.Token(t.Context(), Manager, false); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl cluster init") {
			t.Errorf("token of a host alone: %v", err)
		}

		a.init(t)
		first := a.token(t)
		if again := a.token(t); again != first {
			t.Error("asking changes the token")
		}

		second, _, err := a.Trust.Token(t.Context(), Manager, true)
		if err != nil || second == first {
			t.Fatalf("rotated: %v", err)
		}

		b := newHost(t, "b")
		if err := b.Membership.Join(t.Context(), b.options(first, a)); !errdefs.IsPermissionDenied(err) {
			t.Errorf("the old token: %v", err)
		}

		if err := b.Membership.Join(t.Context(), b.options(second, a)); err != nil {
			t.Errorf("the new token: %v", err)
		}
	})
}

func TestInitRefusesAnAddressThatIsNotHere(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newHost(t, "a")
		for _, addr := range []netip.AddrPort{netip.MustParseAddrPort("192.0.2.1:7946"), {}, netip.MustParseAddrPort("0.0.0.0:7946")} {
			if err := a.Membership.Init(t.Context(), InitOptions{Advertise: addr}); err == nil {
				t.Errorf("%v: no error", addr)
			}
		}
		if a.View.Clustered() {
			t.Fatal("clustered after failures")
		}
		a.init(t)
		if err := a.Membership.Init(t.Context(), InitOptions{Advertise: a.addr}); !errdefs.IsFailedPrecondition(err) {
			t.Errorf("second init: %v", err)
		}
	})
}

// TestUnfinishedInitIsNotSaved reads what a crash would leave on disk, after the MTU was announced in the middle of Init.
func TestUnfinishedInitIsNotSaved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newHost(t, "a")
		wantSaved := func(when string, clustered bool, mtu int) {
			t.Helper()
			saved, err := a.local.Dir().Load()
			must(t, err)
			if saved.Clustered != clustered || saved.Self.MTU != mtu {
				t.Errorf("%s: cluster.json has Clustered=%t and MTU %d, want %t and %d", when, saved.Clustered, saved.Self.MTU, clustered, mtu)
			}
		}

		prepare := func(context.Context) error {
			a.Announcer.SetMTU(1400)
			wantSaved("before the CA is stored", false, 0)
			return nil
		}
		must(t, a.Membership.Init(t.Context(), InitOptions{Advertise: a.addr, Prepare: prepare}))
		wantSaved("after Init", true, 1400)

		a.Announcer.SetMTU(1300)
		wantSaved("after a later change", true, 1300)
	})
}

func TestPublishNamesWhoIsMissing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		gate := make(chan struct{})
		a, b := pair(t)
		b.Start(Handlers{OnRecords: func(context.Context, []string) error { <-gate; return nil }})
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()

		missing, err := a.Endpoints.Publish(ctx, []Record{record("e1", "n", 2)}, nil)
		if err != nil || fmt.Sprint(missing) != "[b]" {
			t.Errorf("missing %v, err %v", missing, err)
		}

		// It is not waited for again, however long one could.
		if missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e2", "n", 3)}, nil); err != nil || fmt.Sprint(missing) != "[b]" {
			t.Errorf("missing %v, err %v", missing, err)
		}

		again := func() string {
			missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e2", "n", 3)}, nil)
			return fmt.Sprint(missing, err)
		}
		if got := again(); got != "[b] <nil>" {
			t.Errorf("the same once more: %s", got)
		}

		pass(time.Millisecond)
		if ages := a.Endpoints.Ages(); ages["b"] <= 0 {
			t.Errorf("record ages while b lags: %v", ages)
		}

		close(gate)
		eventually(t, "b has taken what it was sent", func() bool { return again() == "[] <nil>" })
		if age, ok := a.Endpoints.Ages()["b"]; !ok || age != 0 {
			t.Errorf("record age after b caught up: %v, %t", age, ok)
		}
		eventually(t, "b has both in the end", func() bool { return len(b.Endpoints.Records("n")) == 2 })
		last := byte(4)
		eventually(t, "b is waited for again", func() bool {
			last++
			missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e3", "n", last)}, nil)
			return err == nil && len(missing) == 0
		})
	})
}

// A starting daemon stores records before it can apply them, so it must not acknowledge them yet.
func TestStartingHostAcknowledgesNothing(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newHost(t, "a"), newHost(t, "b")
		b.close(t)
		b.openOnly(t)
		a.init(t)
		b.join(t, a)

		if _, err := streamUnknown.Open(t.Context(), a.Peers, b.View.Self().ID, 0); !errdefs.IsUnavailable(err) {
			t.Errorf("a stream from b: %v", err)
		}
		if _, err := a.LocalStore.Yield(t.Context(), b.View.Self().ID, store.Txn{}); !errdefs.IsUnavailable(err) {
			t.Errorf("an address from b: %v", err)
		}

		publish := func() string {
			missing, err := a.Endpoints.Publish(t.Context(), []Record{record("e1", "n", 2)}, nil)
			return fmt.Sprint(missing, err)
		}
		for range 2 {
			if got := publish(); got != "[b] <nil>" {
				t.Errorf("b starts: %s", got)
			}
		}

		if got := b.Endpoints.Records("n"); len(got) != 1 {
			t.Errorf("b has not taken the record: %v", got)
		}

		b.Start(Handlers{})
		eventually(t, "b acknowledges", func() bool { return publish() == "[] <nil>" })
	})
}

func TestErrorsKeepTheirTextOverTheWire(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		_, err := b.LocalStore.Store().Txn(t.Context(), store.Txn{If: []store.Cond{{Key: node.Key(a.View.Self().ID), Rev: 0}}, Then: []store.Op{{Key: "x"}}})
		var conflict *store.ConflictError
		if !errors.As(err, &conflict) || conflict.Key != node.Key(a.View.Self().ID) || conflict.Have == 0 {
			t.Errorf("err = %v", err)
		}
	})
}

func TestCertificateIsRenewed(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}

		ca, err := a.authority.Authority(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		csr, err := b.local.Key().Request()
		if err != nil {
			t.Fatal(err)
		}

		old, _, err := ca.Sign(csr, time.Now().Add(-120*24*time.Hour)) // switched off for months
		if err != nil {
			t.Fatal(err)
		}

		cred, err := b.local.Key().Credentials(old, ca.Cert.Raw)
		if err != nil {
			t.Fatal(err)
		}

		if err := cred.Save(b.local.Dir().Identity()); err != nil {
			t.Fatal(err)
		}

		b.open(t)
		eventually(t, "b is back", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
		before := a.Peers.Session().Transport.Credentials()
		if err := a.Trust.RenewLocally(time.Now().Add(80 * 24 * time.Hour)); err != nil {
			t.Fatal(err)
		}

		if after := a.Peers.Session().Transport.Credentials(); after == before || after.Due(time.Now().Add(80*24*time.Hour)) {
			t.Error("a running daemon's certificate was not renewed")
		}
	})
}
