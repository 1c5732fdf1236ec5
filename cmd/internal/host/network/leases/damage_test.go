package leases

import (
	"net/netip"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func damage(t *testing.T, h *host, keys ...string) {
	t.Helper()
	for _, key := range keys {
		if _, err := h.fake.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: key, Value: []byte(`{"node":`)}}}); err != nil {
			t.Fatal(err)
		}
	}
}

func reconcile(t *testing.T, hosts ...*host) {
	t.Helper()
	for _, h := range hosts {
		if err := h.Reconcile(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// A damaged lease costs no more than its address, which nobody else gets. Its holder mends it.
func TestDamagedLeases(t *testing.T) {
	hosts, ov := newHosts(t, 2)
	h, other := hosts[0], hosts[1]
	used, err := h.run(t.Context(), ov, "web")
	if err != nil {
		t.Fatal(err)
	}

	reconcile(t, hosts...)
	full := h.Left(t.Context())
	orphan, reserved := used.Next(), netip.MustParseAddr("10.0.0.62")
	damage(t, h, addressKey(ov, used), addressKey(ov, orphan), addressKey(ov, reserved), keyAddress+ov+"/nonsense")

	if a, err := other.run(t.Context(), ov, "db"); err != nil || a != orphan.Next() {
		t.Fatalf("got %s, want %s: %v", a, orphan.Next(), err)
	}
	if err := other.connect(t.Context(), ov, "greedy", used); err != nil || len(other.fakeContainer("greedy").has()) > 0 {
		t.Fatalf("another host has taken %s: %v", used, err)
	}

	reconcile(t, other, h)
	for _, a := range []netip.Addr{used, reserved} {
		if l, ok := other.knownAt(t.Context(), ov, a); !ok || l.Node != "host1" {
			t.Errorf("%s is not mended: %+v", a, l)
		}
	}
	if left := h.Left(t.Context()); left != full || len(h.Conflicts(t.Context())) > 0 {
		t.Errorf("in reserve: %s, want %s; conflicts: %q", left, full, h.Conflicts(t.Context()))
	}
	if err := h.FreeServiceAddresses(t.Context(), func(string, string) bool { return true }); err != nil {
		t.Error(err)
	}
}

// The reserve is filled around a damaged lease.
func TestDamagedLeaseInTheWayOfTheReserve(t *testing.T) {
	hosts, ov := newHosts(t, 2)
	h := hosts[0]
	full := h.Left(t.Context())
	damage(t, h, addressKey(ov, netip.MustParseAddr("10.0.0.48"))) // the highest that is free

	h.fake.sever(t)
	if _, err := h.run(t.Context(), ov, "web"); err != nil {
		t.Fatal(err)
	}

	h.fake.cut = false
	reconcile(t, h)
	if left := h.Left(t.Context()); left != full {
		t.Errorf("in reserve: %s, want %s", left, full)
	}
}

// A damaged list does not keep the daemon from starting, and gives no address until the leader has confirmed it.
func TestDamagedReserve(t *testing.T) {
	hosts, ov := newHosts(t, 2)
	h := hosts[0]
	full := h.Left(t.Context())

	err := h.cfg.State.Put(state.Reserves, ov, "nonsense")
	if err == nil {
		h.reserve, err = openReserve(h.cfg)
	}
	if err != nil {
		t.Fatal(err)
	}

	h.fake.sever(t)
	if a, err := h.run(t.Context(), ov, "web"); !errdefs.IsUnavailable(err) {
		t.Errorf("got %s: %v", a, err)
	}

	h.fake.cut = false
	reconcile(t, h)
	if left := h.Left(t.Context()); left != full {
		t.Errorf("in reserve: %s, want %s", left, full)
	}
}
