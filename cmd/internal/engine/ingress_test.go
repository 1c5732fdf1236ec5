package engine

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
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/container"
)

// fakeMesh keeps what it is told.
type fakeMesh struct{ wish mesh.Wish }

func (*fakeMesh) Sandbox() (netdriver.Sandbox, error)        { return netdriver.Sandbox{}, nil }
func (m *fakeMesh) Set(_ context.Context, w mesh.Wish) error { m.wish = w; return nil }
func (m *fakeMesh) Clear(context.Context) error              { m.wish = mesh.Wish{}; return nil }
func (*fakeMesh) Repair(context.Context) (int, error)        { return 0, nil }
func (m *fakeMesh) port(t *testing.T, number uint16) (p mesh.Port) {
	t.Helper()
	for _, p := range m.wish.Ports {
		if p.Port == number {
			return p
		}
	}
	t.Fatalf("port %d is not spread: %+v", number, m.wish.Ports)
	return p
}

// publishService writes a service with ports of all hosts, or removes it when it has none.
func publishService(t *testing.T, st store.Store, name string, ports ...uint32) {
	t.Helper()
	s := object.Service{ID: name, Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}}
	for _, p := range ports {
		s.Endpoint.Ports = append(s.Endpoint.Ports, swarm.PortConfig{PublishedPort: p, TargetPort: 8080, Protocol: network.TCP, PublishMode: swarm.PortConfigPublishModeIngress})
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

func meshHost(t *testing.T, st store.Store, name string) (*Engine, *fakeMesh) {
	t.Helper()
	e, m := newHost(t, st, name), &fakeMesh{}
	e.cfg.Mesh, e.cfg.Ports = m, portmap.New()
	return e, m
}

// Each host becomes an endpoint of one network with the first port, and its address stays its own.
func TestJoinIngress(t *testing.T) {
	netdrivertest.NewNS(t)
	st := memstore.New()
	var engines []*Engine
	addresses := map[netip.Addr]bool{}

	for _, name := range []string{"a", "b"} {
		e, _ := meshHost(t, st, name)
		if err := e.followPorts(t.Context()); err != nil || e.ingress.endpoint.Load() != nil {
			t.Errorf("a cluster without services' ports: %v", err)
		}
		engines = append(engines, e)
	}

	publishService(t, st, "web", 80)
	for _, e := range engines {
		if err := e.followPorts(t.Context()); err != nil {
			t.Fatal(err)
		}

		ep := e.ingress.endpoint.Load()
		for _, p := range ep.Addresses() {
			addresses[p.Addr()] = true
		}

		if err := e.leases.Reconcile(t.Context()); err != nil {
			t.Error(err)
		}

		_, users, err := e.leases.Clear(t.Context(), e.networkOf(t.Context(), *ep))
		mine := slices.DeleteFunc(users, func(u leases.Holder) bool { return u.Endpoint != ep.ID })
		if err != nil || len(mine) != len(ep.Addresses()) {
			t.Errorf("%s after a look at all addresses: %+v, %v", e.cfg.NodeName, mine, err)
		}
	}

	if all, _, err := engines[0].networks.Global(t.Context(), true); len(all) != 1 || len(addresses) != 4 || err != nil {
		t.Errorf("%d networks, addresses %v, %v", len(all), addresses, err)
	}

	spec := container.Spec{NetworkOrder: []string{ingressName}}
	if _, err := engines[0].plan(t.Context(), &spec, nil); !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "network ingress not manually attachable") {
		t.Errorf("a container on ingress: %v", err)
	}
}

// A port is led to this host's containers and to what other hosts say of theirs; one that a program has here is open elsewhere.
func TestSpreadPorts(t *testing.T) {
	netdrivertest.NewNS(t)
	ln, err := net.Listen("tcp", "127.0.0.1:81")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	st := memstore.New()
	e, m := meshHost(t, st, "a")
	publishService(t, st, "web", 80, 81)
	e.boxes["c"] = &box{id: "c", spec: container.Spec{ID: "c", Name: "web.1"}, status: state.Status{Status: container.Status{State: mobycontainer.StateRunning}, Serves: &state.Service{Ports: portsOf(&object.Task{Endpoint: swarm.Endpoint{Ports: []swarm.PortConfig{
		{Protocol: network.TCP, PublishedPort: 80, TargetPort: 8080}, {PublishedPort: 9, TargetPort: 9, PublishMode: swarm.PortConfigPublishModeHost},
	}}})}, Endpoints: []state.Endpoint{
		{Driver: netdriver.TypeOverlay, Address: netip.MustParsePrefix("10.9.0.2/24")},
		{Driver: netdriver.TypeBridge, Default: true, Address: netip.MustParsePrefix("172.18.0.2/16")},
	}}}
	if err := e.followPorts(t.Context()); err != nil {
		t.Fatal(err)
	}

	if got := m.port(t, 80); got.Taken || len(got.Here) != 1 || got.Here[0] != netip.MustParseAddrPort("172.18.0.2:8080") {
		t.Errorf("port 80: %+v", got)
	}
	if got := m.port(t, 81); !got.Taken || len(got.Here) != 0 {
		t.Errorf("port 81, which a program has: %+v", got)
	}
	if words := strings.Join(e.takenPorts(), "\n"); !strings.Contains(words, "port 81/tcp of service web is not open on this host") {
		t.Errorf("what info says: %q", words)
	}

	r := e.ingressRecord()
	if want := []cluster.Port{{Proto: "tcp", Port: 80, Four: 1}}; len(r) != 1 || !reflect.DeepEqual(r[0].Ports, want) {
		t.Errorf("what others hear: %+v", r)
	}

	other := r[0]
	other.ID, other.Address, other.Address6 = "other", netip.MustParseAddr("10.0.0.99"), netip.Addr{}
	e.cl.(*fakeCluster).records = []cluster.Owned{{Record: other, Owner: "b", Alive: true}, {Record: other, Owner: "c"}}
	if err := e.spreadPorts(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := m.port(t, 80).Others; len(got) != 1 || got[0] != (mesh.Count{Host: other.Address, Four: 1}) {
		t.Errorf("another host's containers: %+v", got)
	}

	// While others are told that the container serves no more, this host still leads them there.
	b := e.boxes["c"]
	b.parting.Store(b.status.Serves)
	b.status.Serves = nil
	for _, here := range []int{1, 0} {
		if err := e.spreadPorts(t.Context()); err != nil || len(m.port(t, 80).Here) != here {
			t.Errorf("want %d containers that part: %+v, %v", here, m.port(t, 80), err)
		}
		if heard := e.ingressRecord()[0].Ports; len(heard) != 0 {
			t.Errorf("others hear of a container that parts: %+v", heard)
		}
		b.parting.Store(nil)
	}

	publishService(t, st, "web")
	if err := e.followPorts(t.Context()); err != nil || len(m.wish.Ports) != 0 {
		t.Errorf("without the service: %+v, %v", m.wish.Ports, err)
	}
	if again, err := net.Listen("tcp", "127.0.0.1:80"); err != nil {
		t.Errorf("its port is held yet: %v", err)
	} else {
		again.Close()
	}
}
