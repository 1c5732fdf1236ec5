package leases

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/ipam"
)

func fixedAt(address string) swarm.TaskSpec {
	label := `{"Endpoints": {"ov": {"IPAMConfig": {"IPv4Address": "` + address + `"}}}}`
	return swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: map[string]string{api.LabelRunOptions: label}}}
}

func stores[T any](t *testing.T, h *host, key string, v T) {
	t.Helper()
	op, err := object.Put(key, v)
	if err == nil {
		_, err = h.fake.Store().Txn(t.Context(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Nobody is given an address that a service has fixed, although no container has it yet.
func TestFixedAddressesAreSpared(t *testing.T) {
	ctx := t.Context()
	hosts, ov := newHosts(t, 1)
	h := hosts[0]

	s := &object.Service{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "dns"}, TaskTemplate: fixedAt("10.0.0.2")}}
	s.SetSpec(s.Spec)
	vip, take, err := h.ServiceAddresses(ctx, ov, s)
	if err == nil {
		_, err = h.fake.Store().Txn(ctx, take)
	}
	if err != nil || vip[0].String() != "10.0.0.3/26" {
		t.Fatalf("the service has %v, %v", vip, err)
	}

	stores(t, h, object.KeyService+s.ID, s)
	if a, err := h.run(ctx, ov, "box"); err != nil || a.String() != "10.0.0.4" {
		t.Errorf("a container has %v, %v", a, err)
	}

	for a, want := range map[string]string{"10.0.0.2": "", "10.0.0.3": "service dns", "10.0.0.4": "container box", "10.9.0.1": "10.9.0.1"} {
		err := h.CheckFixed(ctx, &object.Service{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}}}, "ov", netip.MustParseAddr(a), func(string) bool { return false })
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", a, err, want)
		}
	}
}

// An address is taken only from a host that is down, and only from an earlier replica.
func TestReassign(t *testing.T) {
	ctx, a := t.Context(), netip.MustParseAddr("10.0.0.9")
	hosts, ov := newHosts(t, 2)
	old, leader := hosts[0], hosts[1]
	if err := old.connect(ctx, ov, "dns", a); err != nil {
		t.Fatal(err)
	}

	next := &object.Task{Node: "host2", Options: object.ParseOptions(fixedAt(a.String())), Status: object.Status{Container: "c2"}}
	for _, c := range []struct {
		state   cluster.State
		earlier bool
		holder  string
	}{{cluster.Up, true, "host1"}, {cluster.Down, false, "host1"}, {cluster.Down, true, "host2"}} {
		leader.fake.members[0].State = c.state
		err := leader.Reassign(ctx, next, func(_, name string) bool { return c.earlier && name == "dns" })
		if h, _ := leader.knownAt(ctx, ov, a); err != nil || h.Node != c.holder {
			t.Errorf("%+v: %+v, %v", c, h, err)
		}
	}
}

func TestRunningReplicaKeepsItsAddress(t *testing.T) {
	hosts, ov := newHosts(t, 1)
	h := hosts[0]
	stores(t, h, object.KeyService+"s1", object.Service{ID: "s1"})

	running := object.Task{ID: "t1", Service: "s1", Name: "db", Slot: 1, Spec: swarm.TaskSpec{Networks: []swarm.NetworkAttachmentConfig{{Target: ov}}}}
	successor := running
	successor.ID = "t2"
	a, err := h.runReplica(t.Context(), ov, running.ContainerName(), "db")
	if err != nil {
		t.Fatal(err)
	}
	running.Status.Networks = []object.Attached{{Network: ov, Addresses: []string{a.String() + "/26"}}}

	for _, task := range []*object.Task{&running, &successor} {
		kept, err := h.Keep(t.Context(), object.Replica{Service: "db", Slot: 1}, task)
		if err != nil || !slices.Equal(kept[ov], []netip.Addr{a}) {
			t.Errorf("%s has %v, %v; want %s", task.ID, kept, err, a)
		}
	}
}

func TestOnlyTheHolderOfALeaseIsAlive(t *testing.T) {
	hosts, ov := newHosts(t, 2)
	a, err := hosts[1].run(t.Context(), ov, "restored")
	if err != nil {
		t.Fatal(err)
	}

	records := []cluster.Owned{{Record: cluster.Record{Address: a}, Owner: "host1", Alive: true}, {Record: cluster.Record{Address: a}, Owner: "host2", Alive: true}}
	hosts[1].Arbitrate(ov, records)
	if records[0].Alive || !records[1].Alive {
		t.Errorf("got %+v", records)
	}
}

// A replica waits for the address that its own service has on a host that does not answer. Any other holder is an error.
func TestAddressOfAPredecessorIsPending(t *testing.T) {
	for holder, wantPending := range map[string]bool{"db": true, "other": false} {
		for _, isInUse := range []bool{true, false} {
			ctx, address := t.Context(), netip.MustParseAddr("10.0.0.9")
			hosts, ov := newHosts(t, 2)
			n, err := hosts[1].network(ctx, ov)
			if err != nil {
				t.Fatal(err)
			}
			held := lease{Node: "host1", Container: "c1", Name: holder + ".1", Service: holder, Static: true}
			if isInUse {
				held.Endpoint = "e1"
			}
			stores(t, hosts[0], addressKey(ov, address), held)
			hosts[0].fake.cut = true

			successor := User{Container: "c2", Service: "db", Endpoint: "e2", Static: true}
			_, err = hosts[1].Take(ctx, n, ipam.Pools(n.Subnets)[0], address, successor)
			_, isPending := errors.AsType[object.AddressPendingError](err)
			if !errdefs.IsPermissionDenied(err) || isPending != wantPending {
				t.Errorf("held as %+v: %v, pending: %t", held, err, isPending)
			}
		}
	}
}
