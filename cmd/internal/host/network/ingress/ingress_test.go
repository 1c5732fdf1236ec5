package ingress_test

import (
	"context"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/runtime/container"
)

// publishService writes a service with ports of all hosts, or removes it when it has none.
func publishService(t *testing.T, st store.Store, name string, ports ...uint32) {
	t.Helper()
	s := object.Service{ID: name, Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}}
	for _, p := range ports {
		s.Endpoint.Ports = append(s.Endpoint.Ports, api.ServicePortOf(swarm.PortConfig{PublishedPort: p, TargetPort: 8080, Protocol: network.TCP, PublishMode: swarm.PortConfigPublishModeIngress}))
	}

	op, err := object.Put(object.KeyService+name, s)
	if len(ports) == 0 {
		op = store.Op{Key: op.Key, Delete: true}
	}
	if err == nil {
		_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
	}
	if err != nil {
		t.Fatal(err)
	}
}

func countLeases(t *testing.T, st store.Store) int {
	t.Helper()
	pairs, _, err := st.Range(t.Context(), keyspace.AddressPrefix, true)
	if err != nil {
		t.Fatal(err)
	}
	return len(pairs)
}

// Each host becomes an endpoint of one network with the first port, and its address stays its own.
func TestJoinIngress(t *testing.T) {
	netdrivertest.NewNS(t)
	st := memstore.New()
	var hosts []*hosttest.Host
	addresses := map[netip.Addr]bool{}

	for _, name := range []string{"a", "b"} {
		h := hosttest.New(t, st, name)
		if err := h.Ingress.Sync(t.Context()); err != nil || h.Ingress.Endpoint() != nil {
			t.Errorf("a cluster without services' ports: %v", err)
		}
		hosts = append(hosts, h)
	}

	publishService(t, st, "web", 80)
	for _, h := range hosts {
		if err := h.Ingress.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}

		ep := h.Ingress.Endpoint()
		for _, p := range ep.Addresses() {
			addresses[p.Addr()] = true
		}

		if err := h.Reconciler.Reconcile(t.Context()); err != nil {
			t.Error(err)
		}

		if n := countLeases(t, st); n != len(addresses) {
			t.Errorf("%s after a look at all addresses: %d leases for %v", h.Cluster.Node.Name, n, addresses)
		}
	}

	if all, _, err := hosts[0].Catalog.Global(t.Context(), true); len(all) != 1 || len(addresses) != 4 || err != nil {
		t.Errorf("%d networks, addresses %v, %v", len(all), addresses, err)
	}

	c := hosts[0].AddContainer(t, "web")
	c.EditSpec(func(s *container.Spec) { s.NetworkOrder = []string{catalog.IngressName} })
	if _, err := hosts[0].Endpoints.Prepare(t.Context(), c, new(undo.Steps)); !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "network ingress not manually attachable") {
		t.Errorf("a container on ingress: %v", err)
	}
}

// Without ports the network can be removed by name. It stays away until the next port.
func TestRemoveIngress(t *testing.T) {
	netdrivertest.NewNS(t)
	st := memstore.New()
	hosts := []*hosttest.Host{hosttest.New(t, st, "a"), hosttest.New(t, st, "b")}
	networks := hosts[0].Networks

	wantJoined := func(when string, want bool) {
		t.Helper()
		for _, h := range hosts {
			if err := h.Ingress.Sync(t.Context()); err != nil || (h.Ingress.Endpoint() != nil) != want {
				t.Fatalf("%s: endpoint %v, %v", when, h.Ingress.Endpoint(), err)
			}
		}
		if all, _, err := hosts[0].Catalog.Global(t.Context(), true); err != nil || (len(all) > 0) != want {
			t.Fatalf("%s: networks %v, %v", when, all, err)
		}
	}

	publishService(t, st, "web", 80)
	wantJoined("with a port", true)
	err := networks.NetworkRemove(t.Context(), "ingress")
	if !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "service web depends on it") {
		t.Errorf("with a port: %v", err)
	}

	publishService(t, st, "web")
	if report, err := networks.NetworkPrune(t.Context(), nil); err != nil || len(report.NetworksDeleted) > 0 {
		t.Errorf("prune: %v, %v", report, err)
	}
	if err := networks.NetworkRemove(t.Context(), "ingress"); err != nil { // before any host has noticed that the port is gone
		t.Fatal(err)
	}

	// The leader would refuse a manager that frees the address of another.
	before := countLeases(t, st)
	wantJoined("after the removal", false)
	if after := countLeases(t, st); before != 4 || after != 0 {
		t.Errorf("%d leases were left to the hosts, and %d are left now", before, after)
	}

	ln, err := net.Listen("tcp", "127.0.0.1:80")
	if err != nil {
		t.Fatalf("the port is still held: %v", err)
	}
	ln.Close()

	publishService(t, st, "web", 80)
	wantJoined("with the next port", true)
}

// A host does not join while it leaves its cluster, and does if that fails.
func TestStayOff(t *testing.T) {
	netdrivertest.NewNS(t)
	st := memstore.New()
	h := hosttest.New(t, st, "a")
	publishService(t, st, "web", 80)

	resume := h.Ingress.Suspend()
	if err := h.Ingress.Sync(t.Context()); err != nil || h.Ingress.Endpoint() != nil {
		t.Errorf("while it leaves: endpoint %v, %v", h.Ingress.Endpoint(), err)
	}

	resume()
	if err := h.Ingress.Sync(t.Context()); err != nil || h.Ingress.Endpoint() == nil {
		t.Errorf("afterwards: endpoint %v, %v", h.Ingress.Endpoint(), err)
	}
}

// A port is forwarded to local tasks and to other hosts'. One that a local program holds stays open on the other hosts.
func TestSpreadPorts(t *testing.T) {
	netdrivertest.NewNS(t)
	ln, err := net.Listen("tcp", "127.0.0.1:81")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	st := memstore.New()
	h := hosttest.New(t, st, "a")
	m := h.Mesh
	publishService(t, st, "web", 80, 81)
	ctr := h.AddContainer(t, "web.1")
	ctr.Edit(func(s *state.Status) {
		s.State = mobycontainer.StateRunning
		s.Endpoints = []state.Endpoint{
			{Driver: netdriver.TypeOverlay, Global: true, Address: netip.MustParsePrefix("10.9.0.2/24")},
			{Driver: netdriver.TypeBridge, Default: true, Address: netip.MustParsePrefix("172.18.0.2/16")},
		}
	})
	task := &object.Task{Endpoint: object.Endpoint{Ports: []api.ServicePort{
		{PortConfig: swarm.PortConfig{Protocol: network.TCP, PublishedPort: 80, TargetPort: 8080}},
		{PortConfig: swarm.PortConfig{PublishedPort: 9, TargetPort: 9, PublishMode: swarm.PortConfigPublishModeHost}},
	}}}
	if _, err := h.Backends.Serve(t.Context(), ctr.ID, task); err != nil {
		t.Fatal(err)
	}

	if got := m.Port(t, 80); got.Taken || len(got.Here) != 1 || got.Here[0] != netip.MustParseAddrPort("172.18.0.2:8080") {
		t.Errorf("port 80: %+v", got)
	}
	if got := m.Port(t, 81); !got.Taken || len(got.Here) != 0 {
		t.Errorf("port 81, which a program has: %+v", got)
	}
	if words := strings.Join(h.Ingress.Warnings(), "\n"); !strings.Contains(words, "port 81/tcp of service web is not open on this host") {
		t.Errorf("what info says: %q", words)
	}

	r := h.Ingress.Record()
	if want := []cluster.Port{{Proto: "tcp", Port: 80, Four: 1}}; len(r) != 1 || !reflect.DeepEqual(r[0].Ports, want) {
		t.Errorf("what others hear: %+v", r)
	}

	other := r[0]
	other.ID, other.Address, other.Address6 = "other", netip.MustParseAddr("10.0.0.99"), netip.Addr{}
	h.Cluster.Remote = []cluster.Owned{{Record: other, Owner: "b", Alive: true}, {Record: other, Owner: "c"}}
	behindNAT := cluster.Node{ID: "b", DataPath: netip.MustParseAddr("203.0.113.2"), DataPathBind: netip.MustParseAddr("172.31.0.2")}
	h.Cluster.Hosts = append(h.Cluster.Hosts, cluster.Member{Node: behindNAT})
	if err := h.Ingress.Forward(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := m.Port(t, 80).Others; len(got) != 1 || got[0] != (mesh.Count{Host: other.Address, Four: 1}) {
		t.Errorf("another host's containers: %+v", got)
	}
	if own := m.Desired.Others[0].Own; !slices.Contains(own, behindNAT.DataPathBind) {
		t.Errorf("a host behind NAT would get its own connections back from its own address: %v", own)
	}

	// While others are told that the container serves no more, this host still leads them there.
	ctr.Draining.Store(ctr.Status().Serves)
	ctr.Edit(func(s *state.Status) { s.Serves = nil })
	for _, here := range []int{1, 0} {
		if err := h.Ingress.Forward(t.Context()); err != nil || len(m.Port(t, 80).Here) != here {
			t.Errorf("want %d containers that part: %+v, %v", here, m.Port(t, 80), err)
		}
		if heard := h.Ingress.Record()[0].Ports; len(heard) != 0 {
			t.Errorf("others hear of a container that parts: %+v", heard)
		}
		ctr.Draining.Store(nil)
	}

	publishService(t, st, "web")
	if err := h.Ingress.Sync(t.Context()); err != nil || len(m.Desired.Ports) != 0 {
		t.Errorf("without the service: %+v, %v", m.Desired.Ports, err)
	}
	if again, err := net.Listen("tcp", "127.0.0.1:80"); err != nil {
		t.Errorf("its port is held yet: %v", err)
	} else {
		again.Close()
	}
}

// watched tells when somebody begins to watch the networks.
type watched struct {
	store.Store
	begun func()
}

func (w watched) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	if prefix == catalog.KeyNetwork {
		defer w.begun()
	}
	return w.Store.Watch(ctx, prefix)
}

// A worker that hears of the first port before any manager has acted joins as soon as the network is there.
func TestWorkerAwaitsTheNetwork(t *testing.T) {
	netdrivertest.NewNS(t)
	st := memstore.New()
	publishService(t, st, "web", 80)

	manager := hosttest.New(t, st, "manager")
	worker := hosttest.New(t, watched{st, func() {
		if err := manager.Ingress.Sync(t.Context()); err != nil {
			t.Error(err)
		}
	}}, "worker")
	worker.Cluster.Node.Role = cluster.Worker

	if err := worker.Ingress.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	if ours, theirs := worker.Ingress.Endpoint(), manager.Ingress.Endpoint(); ours == nil || theirs == nil || ours.NetworkID != theirs.NetworkID {
		t.Errorf("the worker has %+v, the manager %+v", ours, theirs)
	}
}
