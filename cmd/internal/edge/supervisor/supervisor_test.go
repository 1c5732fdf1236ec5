package supervisor

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// host is a machine on which daemons come and go.
type host struct {
	*machine
	t       *testing.T
	dir     string
	store   store.Store
	settled chan struct{}
	records []cluster.Owned

	supervisor *Supervisor
	stop       func()
}

func newHost(t *testing.T) *host {
	t.Parallel()

	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "edge") // short enough for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close(); os.RemoveAll(dir) })

	h := &host{machine: &machine{images: map[string]bool{}, listener: l}, t: t, dir: dir, store: memstore.New()}
	h.put(keyspace.NetworkPrefix+"net", network{"net", api.EdgeNetwork})
	return h
}

// boot starts a daemon that carries a version of the proxy.
func (h *host) boot(version string) { h.bootUntil(h.t.Context(), version) }

// bootUntil is like boot, for a daemon that is told to stop when ctx ends.
func (h *host) bootUntil(ctx context.Context, version string) {
	h.supervisor = New(Config{
		Log: slog.New(slog.DiscardHandler), DataRoot: h.dir, ExecRoot: h.dir, Store: h.store, Settled: h.settled, Removed: h.removed.Load,
		Self: func() cluster.Node { return cluster.Node{ID: "self", Name: "host1"} },
		EndpointRecords: func(string) []cluster.Owned {
			h.mu.Lock()
			defer h.mu.Unlock()
			return h.records
		},
		Program: Program{
			User:        os.Getuid(),
			Version:     func() (string, error) { return version, nil },
			WriteRootFS: func(io.Writer) error { return nil },
		},
		Containers: h.machine, Images: h.machine, Allocator: h.machine,
		RestartingPublisher: func(uint16) string { return "" },
		IsRestarting:        func(string) bool { return false },
		OnPortsChanged:      func([]uint16) {},
	})

	ctx, cancel := context.WithCancel(ctx)
	h.supervisor.Restore(ctx)
	h.supervisor.Restored()

	var running sync.WaitGroup
	s := h.supervisor
	running.Go(func() { s.Run(ctx) })
	h.stop = func() { cancel(); running.Wait() }
	h.t.Cleanup(h.stop)
}

func (h *host) put(key string, v any) {
	h.t.Helper()
	if err := store.PutJSON(h.t.Context(), h.store, nil, map[string]any{key: v}); err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) route(service, routes string) {
	h.t.Helper()
	s := object.Service{ID: service}
	s.Spec.Name, s.Spec.Labels = service, map[string]string{api.LabelRoutes: routes}
	h.put(object.KeyService+service, s)
}

// await waits for a condition, which may read the machine.
func (h *host) await(what string, done func(State) bool) {
	h.t.Helper()
	ctx, cancel := context.WithTimeout(h.t.Context(), time.Minute)
	defer cancel()

	for range wait.Every(ctx, time.Millisecond) {
		s := h.supervisor.State()
		h.mu.Lock()
		ok := done(s)
		h.mu.Unlock()
		if ok {
			return
		}
	}
	h.t.Fatalf("not so: %s; %+v", what, h.supervisor.State())
}

func (h *host) awaitProxy() *process {
	h.t.Helper()
	var p *process
	h.await("one proxy runs", func(s State) bool {
		p = h.find(s.Container)
		return s.Running && len(h.containers) == 1 && len(h.images) == 1 && p != nil && p.listens
	})
	return p
}

func (h *host) awaitCleanup() {
	h.t.Helper()
	h.await("nothing is left", func(s State) bool { return !s.Running && len(h.containers)+len(h.images) == 0 && h.holder == "" })
}

func (h *host) expectCalls(want ...string) {
	h.t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()

	if got := strings.ReplaceAll(strings.Join(h.calls, ", "), imageName+":", ""); got != strings.Join(want, ", ") {
		h.t.Errorf("the proxies were told %q, want %q", got, want)
	}
	h.calls = nil
}

func TestFromTheFirstRouteToTheLast(t *testing.T) {
	h := newHost(t)
	h.route("web", "no route")
	h.boot("v1")
	h.route("web", "http://a.test:80")
	h.awaitProxy()
	h.expectCalls("v1 has 1 routes", "v1 listens")

	h.put(keyspace.SpecPrefix+"self", cluster.NodeSpec{Labels: map[string]string{api.LabelEdge: "false"}})
	h.awaitCleanup()
	h.put(keyspace.SpecPrefix+"self", cluster.NodeSpec{})
	h.awaitProxy()

	resume, err := h.supervisor.Suspend(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	h.awaitCleanup()
	resume()
	h.awaitProxy()

	h.route("web", "")
	h.awaitCleanup()
}

func TestSlowStartKeepsOnlyLastingErrors(t *testing.T) {
	h := newHost(t)
	h.store = memstore.New() // without the network
	h.startResults = make(chan error)
	h.route("web", "http://a.test:80")
	h.boot("v1")
	h.await("the network is missed", func(s State) bool { return s.Error == errNoNetwork.Error() })

	h.put(keyspace.NetworkPrefix+"net", network{"net", api.EdgeNetwork})
	var first *process
	h.await("a proxy is created", func(State) bool {
		if len(h.containers) > 0 {
			first = h.containers[0]
		}
		return first != nil
	})
	if s := h.supervisor.State(); !s.Starting || s.Error != "the proxy is starting" {
		t.Errorf("during the first start: %+v", s)
	}

	h.startResults <- errors.New("no space left")
	h.await("another proxy is created", func(State) bool { return len(h.containers) == 1 && h.containers[0] != first })
	if s := h.supervisor.State(); s.Starting || !strings.Contains(s.Error, "no space left") {
		t.Errorf("during the second start: %+v", s)
	}

	close(h.startResults)
	h.awaitProxy()
}

func TestRestartsAndUpgrades(t *testing.T) {
	h := newHost(t)
	h.route("web", "http://a.test:80")
	h.boot("v1")
	first := h.awaitProxy()
	h.expectCalls("v1 has 1 routes", "v1 listens")

	h.stop()
	h.boot("v1")
	if h.awaitProxy() != first {
		t.Error("a restart has replaced the proxy")
	}
	h.expectCalls()

	h.stop()
	h.boot("v2")
	h.await("the upgrade", func(State) bool { return h.find(first.ID) == nil })
	second := h.awaitProxy()
	h.expectCalls("v2 has 1 routes", "v2 listens", "v1 retires")

	h.mu.Lock()
	h.exit(second)
	h.mu.Unlock()
	if h.awaitProxy() != second {
		t.Error("a crash has cost the proxy its container, and so its log")
	}

	h.ContainerRemove(t.Context(), second.ID, true, false)
	h.awaitProxy()
}

func TestStopDuringTheStartKeepsTheProxy(t *testing.T) {
	h := newHost(t)
	h.route("web", "http://a.test:80")
	h.boot("v1")
	first := h.awaitProxy()
	h.stop()

	stopping, stop := context.WithCancel(t.Context())
	stop()
	h.bootUntil(stopping, "v1")
	h.stop()

	h.boot("v1")
	if h.awaitProxy() != first {
		t.Error("the proxy was replaced")
	}
}

func TestAnUnsettledDaemonLeavesTheProxyAlone(t *testing.T) {
	h := newHost(t)
	h.route("web", "http://a.test:80")
	h.boot("v1")
	first := h.awaitProxy()
	h.stop()
	h.expectCalls("v1 has 1 routes", "v1 listens")

	// To this daemon, the store seems to have no routes.
	h.route("web", "")
	h.Release(portOwner)
	watched := watchedStore{h.store, wait.NewWakeup()}
	h.store, h.settled = watched, make(chan struct{})
	h.boot("v2")

	gaveUp, cancel := context.WithCancel(t.Context())
	cancel()
	if err := h.supervisor.RecordsChanged(gaveUp, []string{"net"}); err != nil {
		t.Errorf("a change of endpoints waits: %v", err)
	}
	h.await("the ports are reserved", func(s State) bool { return s.Starting && h.holder == portOwner })
	h.stop()
	if len(watched.watched) > 0 {
		t.Error("the daemon has begun to follow the store")
	}
	h.expectCalls()

	h.boot("v2")
	h.route("web", "http://a.test:80")
	close(h.settled)
	h.await("the upgrade", func(State) bool { return h.find(first.ID) == nil })
	h.awaitProxy()
	h.expectCalls("v2 has 1 routes", "v2 listens", "v1 retires")
}

type watchedStore struct {
	store.Store
	watched wait.Wakeup
}

func (s watchedStore) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	s.watched.Send()
	return s.Store.Watch(ctx, prefix)
}

// leaderless has only its own copy.
type leaderless struct {
	store.Store
	asked wait.Wakeup
}

func (s leaderless) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if fresh {
		s.asked.Send()
		return nil, 0, errors.New("no leader")
	}
	return s.Store.Range(ctx, prefix, false)
}

func TestAnOlderCopyOfTheStoreEmptiesNoTable(t *testing.T) {
	h := newHost(t)
	h.route("web", "http://a.test:80")
	h.boot("v1")
	h.awaitProxy()
	h.stop()
	h.expectCalls("v1 has 1 routes", "v1 listens")

	older := leaderless{memstore.New(), wait.NewWakeup()}
	h.store = older
	h.boot("v1")
	<-older.asked

	gaveUp, cancel := context.WithCancel(t.Context())
	cancel()
	if h.supervisor.RecordsChanged(gaveUp, []string{"other"}) != nil || h.supervisor.RecordsChanged(gaveUp, []string{"net"}) == nil {
		t.Error("the edge network, and no other, should wait for the store")
	}

	h.put(keyspace.NetworkPrefix+"net", network{"net", api.EdgeNetwork})
	h.route("web", "http://a.test:80")
	h.awaitProxy()
	h.expectCalls()
}

func TestAWithdrawalWaitsForTheProxy(t *testing.T) {
	h := newHost(t)
	h.route("web", "http://a.test:80")
	h.records = []cluster.Owned{{Alive: true, Record: cluster.Record{Address: netip.MustParseAddr("10.0.0.2"), Service: &cluster.Service{ID: "web"}}}}
	h.boot("v1")
	p := h.awaitProxy()
	h.await("it has the replica", func(State) bool { return len(p.table.Services["web"].Upstreams) == 1 })

	h.mu.Lock()
	h.records, p.gate = nil, make(chan struct{})
	h.mu.Unlock()

	gaveUp, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if err := h.supervisor.RecordsChanged(gaveUp, []string{"other"}); err != nil {
		t.Errorf("another network has waited: %v", err)
	}
	if err := h.supervisor.RecordsChanged(gaveUp, []string{"net"}); err == nil {
		t.Error("confirmed before the proxy has")
	}
	if err := h.supervisor.RecordsChanged(t.Context(), []string{"net"}); err != nil { // returns although the proxy hangs
		t.Error(err)
	}

	close(p.gate)
	h.await("it has no replica", func(State) bool { return p.table != nil && len(p.table.Services["web"].Upstreams) == 0 })
}

func TestTakenPortsAreNamedAndLeftAlone(t *testing.T) {
	h := newHost(t)
	h.holder = "nginx (pid 7)"
	h.route("web", "http://a.test:80")
	h.boot("v1")

	says := func(text string) {
		t.Helper()
		h.await(text, func(s State) bool { return s.Wanted && !s.Running && strings.Contains(s.Error, text) })
	}
	says("nginx (pid 7) holds it")
	if w := h.supervisor.Warnings(); len(w) != 1 || !strings.Contains(w[0], "--label-add io.minictl.edge=false host1") {
		t.Errorf("warnings %q", w)
	}

	// A replica that publishes a port on its host has it only while it runs.
	task := object.Task{ID: "1", Name: "traefik", Node: "self", Desired: swarm.TaskStateRunning}
	task.Endpoint.Ports = []api.ServicePort{{PortConfig: swarm.PortConfig{PublishedPort: 443, PublishMode: swarm.PortConfigPublishModeHost}}}
	h.put(object.KeyTask+"1", task)
	says("port 443 is taken: service traefik publishes it")
	h.Release("nginx (pid 7)")
	h.expectCalls()

	task.Endpoint.Ports = nil
	h.put(object.KeyTask+"1", task)
	h.awaitProxy()
}

func TestPortsOfAnotherAreNotTakenAtOnce(t *testing.T) {
	h := newHost(t)
	h.holder = "nginx"
	cfg := &Config{
		DataRoot:            h.dir,
		Allocator:           h.machine,
		Self:                func() cluster.Node { return cluster.Node{} },
		RestartingPublisher: func(uint16) string { return "" },
	}

	before := webPorts{cfg: cfg}
	if before.acquire(t.Context(), &clusterState{}) == nil {
		t.Fatal("a taken port was taken")
	}

	h.holder = ""
	rebooted := webPorts{cfg: cfg}
	rebooted.restore(t.Context())
	for _, ps := range []*webPorts{&before, &rebooted} {
		if ps.acquire(t.Context(), &clusterState{}) == nil || h.holder != "" {
			t.Error("the ports were taken while their holder restarts")
		}
	}
}

func TestKeysAreUnsealedOnce(t *testing.T) {
	t.Parallel()

	certificate := func(serial int64, sealed string) map[string]*object.Certificate {
		public, private, _ := ed25519.GenerateKey(nil)
		template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
		der, err := x509.CreateCertificate(nil, template, template, public, private)
		if err != nil {
			t.Fatal(err)
		}
		chain := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
		return map[string]*object.Certificate{"a": {Name: "a", Chain: chain, Sealed: []byte(sealed)}, "ordered": {Name: "ordered"}}
	}

	var opened []string
	keys := certificateCache{unseal: func(_ context.Context, sealed []byte) ([]byte, error) {
		if opened = append(opened, string(sealed)); string(sealed) == "lost" {
			return nil, errors.New("no host has the key")
		}
		return sealed, nil
	}}

	first := certificate(10, "one")
	for i, step := range []struct {
		stored map[string]*object.Certificate
		serial string
		fails  bool
	}{{first, "a", false}, {first, "a", false}, {certificate(11, "lost"), "a", true}, {certificate(12, "two"), "c", false}, {nil, "", false}} {
		if err := keys.update(t.Context(), step.stored); (err != nil) != step.fails || keys.serials["a"] != step.serial {
			t.Errorf("step %d: serial %q, %v", i, keys.serials["a"], err)
		}
	}
	if !slices.Equal(opened, []string{"one", "lost", "two"}) {
		t.Errorf("opened %q", opened)
	}
}
