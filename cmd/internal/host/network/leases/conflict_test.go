package leases

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// TestConflict: a container comes back with an address that another has been given since. It is named, its record is
// withdrawn, its address is not taken away from the other; when that one goes, all is well again.
func TestConflict(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 2)
	h1, h2 := hosts[0], hosts[1]
	if _, err := h1.run(ctx, ov, "web"); err != nil {
		t.Fatal(err)
	}

	// The part that went on knows nothing of it.
	a := netip.MustParseAddr("10.0.0.2")
	if _, err := h1.fake.link.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: addressKey(ov, a), Delete: true}}}); err != nil {
		t.Fatal(err)
	}

	if got, err := h2.run(ctx, ov, "db"); err != nil || got != a {
		t.Fatal(got, err)
	}

	endpoint := h1.fakeContainer("web").Status.Endpoints[0].ID
	if err := h1.Reconcile(ctx); err != nil {
		t.Fatal(err)
	}

	words := strings.Join(h1.Conflicts(ctx), "\n")
	if !strings.Contains(words, "web has the address 10.0.0.2 on ov, which belongs to db on host2: minictl restart web") || !h1.InConflict(endpoint) {
		t.Errorf("%q", words)
	}

	b := h1.fakeContainer("web")
	b.op.Lock() // it is being restarted, and has told the others of its end
	if err := h1.Reconcile(ctx); !errors.Is(err, errBusy) {
		t.Error(err)
	}
	b.op.Unlock()

	if len(h1.shown) > 0 || !h1.InConflict(endpoint) {
		t.Errorf("in the middle of a step it is published again: %v", h1.shown)
	}

	h1.end(ctx, ov, "web", false)
	held, err := h2.readLeasesFromLeader(ctx, ov)
	if err != nil || held[a].Name != "db" {
		t.Errorf("the other's lease is %+v, %v", held[a], err)
	}

	if got, err := h1.run(ctx, ov, "web"); err != nil || got == a {
		t.Errorf("restarted with %s, %v", got, err)
	}
	if err := h1.Reconcile(ctx); err != nil || len(h1.conflicts.all()) > 0 {
		t.Errorf("%v, %v", h1.Conflicts(ctx), err)
	}
}

// TestConflictEnds: the other's lease was from before a takeover, and goes when its host comes back: nobody waits for the next
// regular look, during which the container would have no name.
func TestConflictEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		hosts, ov := newHosts(t, 2)
		h1, h2 := hosts[0], hosts[1]
		if _, err := h1.run(ctx, ov, "web"); err != nil {
			t.Fatal(err)
		}

		if _, err := h1.fake.link.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: addressKey(ov, netip.MustParseAddr("10.0.0.2")), Delete: true}}}); err != nil {
			t.Fatal(err)
		}
		if _, err := h2.run(ctx, ov, "db"); err != nil {
			t.Fatal(err)
		}

		go h1.Run(t.Context())
		synctest.Wait()
		if len(h1.conflicts.all()) != 1 {
			t.Errorf("%v", h1.Conflicts(ctx))
		}

		h2.end(ctx, ov, "db", false)
		<-time.After(2 * soon) // of the bubble
		synctest.Wait()
		if len(h1.conflicts.all()) > 0 {
			t.Errorf("not well again: %v", h1.Conflicts(ctx))
		}
	})
}

// TestNetworkGone: the network of a running container was removed in the part of the cluster that went on.
func TestNetworkGone(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 2)
	h1, h2 := hosts[0], hosts[1]
	h1.fake.sever(t)
	h1.fake.leader = false
	if _, err := h1.run(ctx, ov, "web"); err != nil {
		t.Fatal(err)
	}

	n, err := h2.network(ctx, ov)
	if err != nil {
		t.Fatal(err)
	}

	if err := h2.remove(ctx, n); err != nil {
		t.Fatal(err)
	}

	h1.fake.cut, h1.fake.leader = false, true
	if err := h1.Reconcile(ctx); err != nil {
		t.Fatal(err)
	}

	says := func(ep state.Endpoint, want string) {
		t.Helper()
		b := h1.fakeContainer("web")
		ep.ID, ep.NetworkID, ep.Driver = b.Status.Endpoints[0].ID, ov, netdriver.TypeOverlay
		b.Status.Endpoints[0] = ep
		got := strings.Join(h1.Conflicts(ctx), "\n")
		if was := "it was removed, or made, while this host was apart from the others."; !strings.Contains(got, was) || !strings.Contains(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
	says(state.Endpoint{NetworkName: "ov", Key: ov[:12]}, "web is on a network, ov, that the cluster does not have")
	says(state.Endpoint{NetworkName: "ov", Key: ov[:12]}, "Remove it, or run it anew on another.")
	bridge := &catalog.Network{ID: state.NewID(), Name: "ov", Scope: catalog.ScopeLocal} // a restart does not take it
	if err := h1.cfg.Networks.Keep(bridge); err != nil {
		t.Fatal(err)
	}
	says(state.Endpoint{NetworkName: "ov", Key: "ov"}, "Make one of that name and then minictl restart web, or remove it.")
	again := h2.create(t, "ov", "10.0.0.0/24")
	says(state.Endpoint{NetworkName: "ov", Key: "ov"}, "There is another one named ov now: minictl restart web takes it there.")
	if err := h2.remove(ctx, again); err != nil {
		t.Fatal(err)
	}

	if _, known := h1.reserve.list("host1", ov); known {
		t.Error("the reserve of a removed network is kept")
	}
	if pairs, _, err := h1.fake.Range(ctx, keyAddress, true); err != nil || len(pairs) > 0 {
		t.Errorf("left over: %v, %v", pairs, err)
	}
}
