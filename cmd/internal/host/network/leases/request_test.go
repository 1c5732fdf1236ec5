package leases

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/ipam"
)

// Two containers request the same address, on one host or on two. The running one has it; a stopped one only keeps it
// from being chosen automatically.
func TestStaticLease(t *testing.T) {
	ctx := t.Context()
	for _, there := range []int{0, 1} {
		hosts, ov := newHosts(t, 2)
		h1, h2 := hosts[0], hosts[there]
		a := netip.MustParseAddr("10.0.0.2")
		connect := func(h *host, name string) *fakeContainer {
			t.Helper()
			if err := h.connect(ctx, ov, name, a); err != nil {
				t.Fatal(err)
			}
			return h.fakeContainer(name)
		}

		holds := func(what string, b *fakeContainer, want bool) {
			t.Helper()
			if got := len(b.has()) > 0; got != want {
				t.Errorf("hosts 1 and %d, %s: %s has it: %v", there+1, what, b.Spec.Name, got)
			}
		}

		dynamic := func(what, want string) {
			t.Helper()
			name := "for " + what
			if got, err := h2.run(ctx, ov, name); err != nil || got.String() != want {
				t.Errorf("hosts 1 and %d, %s: %s, %v; want %s", there+1, what, got, err, want)
			}
			h2.end(ctx, ov, name, false)
		}

		last := connect(h1, "s1")
		next := connect(h2, "s2") // as compose makes it: beside the one that runs
		holds("made second", next, false)
		n, err := h2.network(ctx, ov)
		if err != nil {
			t.Fatal(err)
		}
		_, err = h2.Take(ctx, n, ipam.Pools(n.Subnets)[0], a, User{Container: next.id(), Name: "s2", Endpoint: state.NewID(), Static: true})
		if !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "10.0.0.2 on network ov is held by container s1 on host1") {
			t.Errorf("who has it is named: %v", err)
		}
		dynamic("while one runs", "10.0.0.3")

		h1.stop(ctx, ov, last)
		dynamic("while none runs", "10.0.0.3")
		h2.start(ctx, ov, next)
		holds("the first one has stopped", next, true)
		h1.start(ctx, ov, last)
		holds("the second one runs", last, false)
		h2.stop(ctx, ov, next)
		h1.start(ctx, ov, last)
		holds("the second one has stopped", last, true)

		h1.stop(ctx, ov, last)
		h2.start(ctx, ov, next)
		h2.stop(ctx, ov, next)
		h2.disconnect(ctx, next)
		dynamic("when the second is gone", "10.0.0.3")
		if err := errors.Join(h1.Reconcile(ctx), h2.connect(ctx, ov, "s2", a)); err != nil {
			t.Fatal(err)
		}
		h2.stop(ctx, ov, next)

		h1.disconnect(ctx, last)
		dynamic("when the first is gone", "10.0.0.3")
		h2.disconnect(ctx, next)
		dynamic("when both are gone", "10.0.0.2")
	}
}

// TestReserveIsLet: a container gets an address that it asks for though another host has it in reserve, and that host's reserve
// is whole again.
func TestReserveIsLet(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 2)
	asked := netip.MustParseAddr("10.0.0.49")
	if held, err := hosts[0].readLeasesFromLeader(ctx, ov); err != nil || held[asked].Node != "host2" || !held[asked].reserved() {
		t.Fatalf("%s is %+v, %v", asked, held[asked], err)
	}

	if err := hosts[0].connect(ctx, ov, "s1", asked); err != nil {
		t.Fatal(err)
	}
	if got := hosts[0].used()[asked]; got != "s1" {
		t.Errorf("%s is %q's", asked, got)
	}
	if err := hosts[1].Reconcile(ctx); err != nil {
		t.Fatal(err)
	}

	if list, _ := hosts[1].reserve.list("host2", ov); len(list) != 7 {
		t.Errorf("host2's reserve: %v", list)
	}
}

// A request is dropped twice, the second time without a leader. The first delete arrives after that.
func TestLateDeleteOfARequest(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 2)
	cutOff, other := hosts[0], hosts[1]
	connect := func(h *host) *fakeContainer {
		t.Helper()
		if err := h.connect(ctx, ov, "db", netip.MustParseAddr("10.0.0.2")); err != nil {
			t.Fatal(err)
		}
		return h.fakeContainer("db")
	}

	db := connect(cutOff)
	cutOff.stop(ctx, ov, db)
	cutOff.fake.fate = func() fate { return delayed }
	cutOff.disconnect(ctx, db)

	cutOff.fake.sever(t)
	cutOff.fake.leader = false
	cutOff.disconnect(ctx, connect(cutOff))
	if _, err := other.fake.Txn(ctx, cutOff.fake.late[0]); err != nil {
		t.Fatal(err)
	}

	if here, there := connect(cutOff).has(), connect(other).has(); len(here) != 0 || len(there) != 1 {
		t.Errorf("the cut-off host has given %v, and the other %v", here, there)
	}
}
