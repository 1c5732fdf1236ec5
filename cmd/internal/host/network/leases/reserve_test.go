package leases

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/ipam"
)

// A start that is cancelled while its lease is being committed leaks no address.
func TestCalledOff(t *testing.T) {
	hosts, ov := newHosts(t, 1)
	h := hosts[0]
	ctx, cancel := context.WithCancel(t.Context())
	h.fake.fate = func() fate {
		cancel()
		return arrives
	}
	a, err := h.run(ctx, ov, "web")
	if ctx.Err() == nil {
		t.Fatal("nothing was asked of the cluster")
	}
	if err == nil {
		h.end(t.Context(), ov, "web", false)
	}

	pairs, _, rerr := h.fake.Range(t.Context(), keyAddress+ov, true)
	if rerr != nil {
		t.Fatal(rerr)
	}

	for _, p := range pairs {
		if !readLease(p).reserved() {
			t.Errorf("%s is left behind, after %v: %s", a, err, p.Value)
		}
	}
}

// TestGivenBackSoon: an address that could not be given back, for want of an answer or because its container was in the
// middle of a step when somebody looked, does not wait for the next regular look.
func TestGivenBackSoon(t *testing.T) {
	leased := func(h *host, network string, a netip.Addr) bool {
		pairs, _, err := h.fake.link.Store.Range(t.Context(), addressKey(network, a), true)
		if err != nil || len(pairs) == 0 {
			return false
		}
		return !readLease(pairs[0]).reserved()
	}

	// Each function ends the container, and reports whether the first attempt to give its address back has failed. The store cannot
	// tell that afterwards, because the second attempt may follow at once.
	for name, end := range map[string]func(t *testing.T, h *host, network string, a netip.Addr) bool{
		"unanswered": func(t *testing.T, h *host, network string, _ netip.Addr) (wasLost bool) {
			h.fake.fate = func() fate {
				h.fake.fate = nil
				wasLost = true
				return lost
			}
			h.end(t.Context(), network, "web", false)
			return wasLost
		},
		"busy": func(_ *testing.T, h *host, network string, a netip.Addr) bool {
			b := h.fakeContainer("web")
			b.op.Lock()
			defer b.op.Unlock()
			b.Status.Endpoints = nil
			h.Wake()
			synctest.Wait()
			return leased(h, network, a)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hosts, ov := newHosts(t, 1)
				h := hosts[0]
				a, err := h.run(t.Context(), ov, "web")
				if err != nil {
					t.Fatal(err)
				}

				go h.Run(t.Context())
				synctest.Wait()
				if !end(t, h, ov, a) {
					t.Fatal("nothing to give back")
				}

				<-time.After(2 * soon) // of the bubble
				synctest.Wait()
				if leased(h, ov, a) {
					t.Error("it is still leased")
				}
			})
		})
	}
}

// full is a store without room for one key, or for its removal.
type full struct {
	store.Store
	key string
}

func (f full) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if slices.ContainsFunc(t.Then, func(op store.Op) bool { return op.Key == f.key }) {
		return 0, fmt.Errorf("write raft.db: %w", errdefs.ErrResourceExhausted)
	}
	return f.Store.Txn(ctx, t)
}

// A full disk that prevents one lease from being written does not prevent an unused one from being freed.
func TestReconcileOnAFullDisk(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 1)
	h := hosts[0]
	second := h.create(t, "second", "10.0.1.0/24")
	for _, network := range []string{ov, second.ID} { // one of them is looked at first
		other := second.ID
		if network == second.ID {
			other = ov
		}

		a, err := h.run(ctx, network, "web")
		if err != nil {
			t.Fatal(err)
		}

		value, err := json.Marshal(h.lease(User{Container: "gone", Name: "gone", Endpoint: "gone"}))
		if err != nil {
			t.Fatal(err)
		}

		left := addressKey(other, netip.MustParseAddr("10.0.0.9"))
		if other == second.ID {
			left = addressKey(other, second.Subnets[0].Prefix.Addr().Next().Next())
		}

		if _, err := h.fake.link.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: addressKey(network, a), Delete: true}, {Key: left, Value: value}}}); err != nil {
			t.Fatal(err)
		}

		free := h.fake.link.Store
		h.fake.link.Store = full{free, addressKey(network, a)}
		if err := h.Reconcile(ctx); !errdefs.IsResourceExhausted(err) {
			t.Errorf("%v", err)
		}

		if _, there, err := store.Get(ctx, free, left, true); there || err != nil {
			t.Errorf("the lease of no container: %v, %v", there, err)
		}

		h.fake.link.Store = free
		h.end(ctx, network, "web", false)
		if err := h.Reconcile(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// TestReserve: a host that is cut off gives addresses at once, the same again after it got them back, and none that the
// others give; when it is back, they are addresses like any other, and the reserve is whole again.
func TestReserve(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 2)
	h1, h2 := hosts[0], hosts[1]
	must := func(h *host, name, want string) {
		t.Helper()
		if a, err := h.run(ctx, ov, name); err != nil || a.String() != want {
			t.Errorf("%s on %s: %s, %v; want %s", name, h.cfg.NodeName, a, err, want)
		}
	}
	must(h1, "a", "10.0.0.2")
	must(h2, "b", "10.0.0.3")
	h2.fake.sever(t)
	h2.fake.leader = false
	must(h1, "c", "10.0.0.4")
	must(h2, "d", "10.0.0.49") // nobody has looked at the reserve before: it was there from the network's first moment on
	h2.end(ctx, ov, "b", false)
	must(h2, "e", "10.0.0.3") // its own once more
	h2.end(ctx, ov, "d", false)
	must(h2, "f", "10.0.0.49")

	for i := range 6 {
		must(h2, fmt.Sprint("g", i), fmt.Sprintf("10.0.0.%d", 50+i))
	}

	if _, err := h2.run(ctx, ov, "one too many"); !errdefs.IsUnavailable(err) {
		t.Errorf("beyond the reserve: %v", err)
	}

	h2.end(ctx, ov, "g5", false)
	h2.fake.cut, h2.fake.leader = false, true
	if err := h2.Reconcile(ctx); err != nil {
		t.Fatal(err)
	}

	held, err := h1.readLeasesFromLeader(ctx, ov)
	if err != nil {
		t.Fatal(err)
	}

	for a, name := range h2.used() {
		if held[a].Name != name {
			t.Errorf("%s is %s's, the cluster says %+v", a, name, held[a])
		}
	}

	words := inReserve(held, func(node string) string { return node })
	if got := len(words["host2"]); got != 7 {
		t.Errorf("the reserve is %v", words["host2"])
	}

	list, _ := h2.reserve.list("host2", ov)
	if len(list) != 7 {
		t.Errorf("the list is %v", list)
	}

	n, err := h1.network(ctx, ov)
	if err != nil {
		t.Fatal(err)
	}

	static := func(h *host, a string) error {
		_, err := h.Take(ctx, n, ipam.Pools(n.Subnets)[0], netip.MustParseAddr(a), User{Container: state.NewID(), Name: "static", Endpoint: state.NewID(), Static: true})
		return err
	}

	own := words["host2"]
	if err := static(h2, own[0].String()); err != nil {
		t.Errorf("one's own: %v", err)
	}

	if err := static(h1, own[1].String()); err != nil {
		t.Errorf("another host's reserve: %v", err)
	}
	if list, _ := h2.reserve.list("host2", ov); len(list) != 5 {
		t.Errorf("the list has an address that is taken: %v", list)
	}

	h2.fake.cut = true
	if err := static(h1, own[2].String()); !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "is in the reserve of host2") {
		t.Errorf("the reserve of a host that does not answer: %v", err)
	}

	h2.fake.cut = false
	must(h2, "h", "10.0.0.5")
	must(h1, "i", "10.0.0.6")
}

// Every transaction wakes all hosts, so a host that joins takes its reserve in one.
func TestReserveIsFilledAtOnce(t *testing.T) {
	hosts, _ := newHosts(t, 2)
	first, joiner := hosts[0], hosts[1]
	first.fake.members = first.fake.members[:1]
	n := first.create(t, "older", "10.1.0.0/24")

	transactions := 0
	joiner.fake.fate = func() fate { transactions++; return arrives }
	if err := joiner.Reconcile(t.Context()); err != nil {
		t.Fatal(err)
	}

	if list, _ := joiner.reserve.list(joiner.cfg.NodeName, n.ID); len(list) < 2 || transactions != 1 {
		t.Errorf("%d addresses in %d transactions", len(list), transactions)
	}
}

// TestReserveGrowsWithTheCluster: a network made on a host alone has no reserves; they come with the second host, smaller
// ones with more, and a host takes its own for want of anything else.
func TestReserveGrowsWithTheCluster(t *testing.T) {
	ctx := t.Context()
	hosts, _ := newHosts(t, 3)
	members := hosts[0].fake.members
	sizes := func(n int) (out []int) {
		for _, h := range hosts {
			h.fake.members = members[:n]
		}

		for range 2 {
			for _, h := range hosts[:n] {
				if err := h.Reconcile(ctx); err != nil {
					t.Fatal(err)
				}
			}
		}

		all, _, err := hosts[0].cfg.Networks.Global(ctx, true)
		if err != nil {
			t.Fatal(err)
		}

		small, err := catalog.Pick(all, "small")
		if err != nil {
			t.Fatal(err)
		}

		for _, h := range hosts[:n] {
			list, _ := h.reserve.list(h.cfg.NodeName, small.ID)
			out = append(out, len(list))
		}
		return out
	}

	hosts[0].fake.members = members[:1]
	small := hosts[0].create(t, "small", "10.1.0.0/27")
	for n, want := range map[int]string{1: "[0]", 2: "[3 3]", 3: "[2 2 2]"} { // of 29 usable
		if got := fmt.Sprint(sizes(n)); got != want {
			t.Errorf("%d hosts: %s, want %s", n, got, want)
		}
	}

	sizes(3)
	for i := range 29 - 4 { // all but the reserves of the two others
		if _, err := hosts[0].run(ctx, small.ID, fmt.Sprint("c", i)); err != nil {
			t.Fatalf("container %d: %v", i, err)
		}
	}

	if _, err := hosts[0].run(ctx, small.ID, "full"); !errdefs.IsResourceExhausted(err) {
		t.Errorf("a full network: %v", err)
	}
}
