package leases

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// serviceTakes gives a service its addresses on a network, as the API does with the service itself.
func (h *host) serviceTakes(ctx context.Context, networkID, serviceID, name string) ([]netip.Prefix, error) {
	s := &object.Service{ID: serviceID, Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}}
	key := object.KeyService + serviceID
	for {
		record, _, err := store.Get(ctx, h.cfg.LocalStore.Store(), key, false)
		if err != nil {
			return nil, err
		}

		addrs, take, err := h.ServiceAddresses(ctx, networkID, s)
		if err == nil {
			// The service's own key makes a delayed attempt fail once another has succeeded.
			take.If = append(take.If, store.Cond{Key: key, Rev: record.Rev})
			take.Then = append(take.Then, store.Op{Key: key, Value: []byte("{}")})
			_, err = h.cfg.LocalStore.Store().Txn(ctx, take)
		}
		if !errdefs.IsConflict(err) {
			return addrs, err
		}
	}
}

// serviceGone is what a service's addresses are freed for.
func serviceGone(id string) func(networkID, serviceID string) bool {
	return func(_, serviceID string) bool { return serviceID != id }
}

func TestServiceAddresses(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 2)
	a, b := hosts[0], hosts[1]
	both := a.create(t, "both", "10.0.1.0/24", "fd00:1::/64")

	// Whoever asks at the same time is given the same.
	got := make([]string, 8)
	var wg sync.WaitGroup
	for i := range got {
		wg.Go(func() {
			all, err := hosts[i%2].serviceTakes(ctx, both.ID, "s1", "web")
			got[i] = fmt.Sprint(all, err)
		})
	}
	wg.Wait()

	for _, g := range got {
		if g != "[10.0.1.2/24 fd00:1::2/64] <nil>" {
			t.Errorf("given %s", g)
		}
	}

	if _, err := a.serviceTakes(ctx, "nothing", "s1", "web"); !errdefs.IsNotFound(err) {
		t.Errorf("no network: %v", err)
	}

	vip, err := a.serviceTakes(ctx, ov, "s2", "db")
	if err != nil {
		t.Fatal(err)
	}

	// A container is refused it by name of the service, on whatever host.
	n, err := b.network(ctx, ov)
	if err != nil {
		t.Fatal(err)
	}

	pool, err := n.Pool(vip[0].Addr())
	if err != nil {
		t.Fatal(err)
	}

	_, err = b.Take(ctx, n, pool, vip[0].Addr(), User{Container: "c1", Name: "c1", Endpoint: "e1", Static: true})
	if want := "Address already in use: 10.0.0.2 on network ov is held by service db"; err == nil || err.Error() != want {
		t.Errorf("%v, not %s", err, want)
	}

	// What a user says of a container that is gone is not meant for the service of that name.
	if found, err := b.FreeGone(ctx, n, "db", func(_, name string) bool { return name == "db" }); found || err != nil {
		t.Errorf("disconnect: %v, %v", found, err)
	}

	// Its service is written again while its address is about to be freed, as one is that comes back to a network.
	err = b.FreeServiceAddresses(ctx, func(_, id string) bool {
		if id == "s2" {
			if again, err := a.serviceTakes(ctx, ov, "s2", "db"); err != nil || again[0] != vip[0] {
				t.Errorf("had %v, is given %v, %v", vip, again, err)
			}
		}
		return id != "s2"
	})

	if held, herr := a.readLeasesFromLeader(ctx, ov); err != nil || herr != nil || held[vip[0].Addr()].Endpoint != "s2" {
		t.Errorf("its address is free: %v, %v", err, herr)
	}

	for range 2 {
		if err := b.FreeServiceAddresses(ctx, serviceGone("s2")); err != nil {
			t.Fatal(err)
		}
	}

	if other, err := a.serviceTakes(ctx, ov, "gone", "gone"); err != nil || other[0] == vip[0] {
		t.Fatalf("another service is given %v, %v; %v was just freed", other, err, vip[0])
	}
	if again, err := a.serviceTakes(ctx, ov, "s4", "db"); err != nil || again[0] != vip[0] {
		t.Fatalf("the service returns with %v, %v; it had %v", again, err, vip[0])
	}
	if err := b.remove(ctx, n); err != nil {
		t.Errorf("remove a network that no service is on any more: %v", err)
	}
	if err := b.FreeServiceAddresses(ctx, serviceGone("s2")); err != nil {
		t.Errorf("after the network: %v", err)
	}

	b.fake.sever(t)
	if _, err := b.serviceTakes(ctx, both.ID, "s3", "web"); !errdefs.IsUnavailable(err) {
		t.Errorf("cut off: %v", err)
	}
}

// Services can have every address of a network, and no host keeps one of them on its list.
func TestReservesGiveWayToServices(t *testing.T) {
	hosts, _ := newHosts(t, 3)
	n := hosts[0].create(t, "small", "10.0.1.0/26")

	given := map[netip.Prefix]bool{}
	for i := range 61 {
		addrs, err := hosts[0].serviceTakes(t.Context(), n.ID, fmt.Sprint("s", i), "web")
		if err != nil || given[addrs[0]] {
			t.Fatalf("service %d: %v, %v", i, addrs, err)
		}
		given[addrs[0]] = true
	}

	if _, err := hosts[0].serviceTakes(t.Context(), n.ID, "more", "web"); !errdefs.IsResourceExhausted(err) {
		t.Errorf("on a full network: %v", err)
	}
	for _, h := range hosts {
		if left := h.Left(t.Context()); !strings.Contains(left, "small (0)") {
			t.Errorf("%s has in reserve: %s", h.self(), left)
		}
	}
}
