package records

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const shop = "shop.a.test"

// world is a cluster in virtual time, with a leader, three hosts and a DNS provider. Host n has the address 203.0.113.n.
type world struct {
	t       *testing.T
	store   *memstore.Store
	backend *Backend
	domain  api.DNSDomain
	stop    func() // ends the leader's term

	mu        sync.Mutex
	hosts     []*fakeHost
	zone      map[string]dnsprovider.Addresses
	reads     int
	writes    int
	failure   error // of the provider
	ignores   bool  // the provider accepts changes without making them
	hasQuorum bool

	publishFailure error // a change is then made, but does not reach the name servers
	isUnpublished  bool
}

type fakeHost struct {
	node.Member
	proxy    supervisor.State
	outbound []netip.Addr
	closed   []netip.Addr // its addresses that other hosts cannot connect to
}

func simulate(t *testing.T, test func(*testing.T, *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, store: memstore.New(), zone: map[string]dnsprovider.Addresses{}, hasQuorum: true}
		w.domain = api.DNSDomain{Name: "a.test", Provider: api.DNSProviderCloudflare, Secret: "token"}
		for range 3 {
			w.addHost()
		}
		w.backend = &Backend{
			Store: w.store, Secrets: w, Quorum: w, Members: w.members, Member: w.member,
			FindZone: func(context.Context, api.DNSDomain, []byte) (string, error) { return "a.test", nil },
		}
		secret := object.Secret{ID: "s"}
		secret.Spec.Name = "token"
		put(w, object.KeySecret+"s", secret)

		w.newLeader()
		defer func() { w.stop() }()
		test(t, w)
	})
}

func put[T any](w *world, key string, value T) {
	w.t.Helper()
	op, err := object.Put(key, value)
	w.must(err)
	_, err = w.store.Txn(w.t.Context(), store.Txn{Then: []store.Op{op}})
	w.must(err)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// change runs fn while no loop looks at the world.
func (w *world) change(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
}

func (w *world) pass(d time.Duration) {
	wait.Sleep(w.t.Context(), d)
	synctest.Wait()
}

func (w *world) addHost() {
	w.change(func() {
		n := len(w.hosts) + 1
		h := &fakeHost{proxy: supervisor.State{Wanted: true, Running: true}}
		h.ID = node.ID(fmt.Sprint("n", n))
		h.Name = fmt.Sprint("host", n)
		h.Addr = netip.AddrPortFrom(addrs(strconv.Itoa(n))[0], 7946)
		h.State = node.Up
		w.hosts = append(w.hosts, h)
	})
}

func (w *world) setState(host int, state node.State) {
	w.change(func() { w.hosts[host-1].State = state })
}

func (w *world) label(host int, key, value string) {
	put(w, node.SpecKey(node.ID(fmt.Sprint("n", host))), node.Spec{Labels: map[string]string{key: value}})
}

// route gives the only service routes for the names.
func (w *world) route(names ...string) {
	service := object.Service{ID: "web"}
	service.Spec.Labels = map[string]string{}
	for _, name := range names {
		service.Spec.Labels[api.LabelRoutes] += " " + name + ":80"
	}
	put(w, object.KeyService+"web", service)
}

// setUp adds the domain and the shop's route, and lets the leader settle.
func (w *world) setUp() {
	w.t.Helper()
	w.route(shop)
	w.must(w.backend.DNSUpdate(w.t.Context(), api.DNSUpdate{Add: []api.DNSDomain{w.domain}}))
	w.pass(3 * time.Second)
}

// newLeader ends the term, and starts a leader that knows only the store.
func (w *world) newLeader() {
	if w.stop != nil {
		w.stop()
	}
	log := slog.New(slog.DiscardHandler)
	keeper := &Keeper{Log: log, Store: quorumStore{w.store, w}, Secrets: w, Peers: w, Members: w.members, Provider: w}

	var running sync.WaitGroup
	ctx, cancel := context.WithCancel(w.t.Context())
	running.Go(func() {
		leadership.Runner{Log: log, IsLeader: func() bool { return true }}.Run(ctx, leadership.Loop{Run: keeper.Run})
	})
	w.stop = func() {
		cancel()
		running.Wait()
	}
}

// quorumStore is the store of a leader that may not know yet that it has lost its quorum.
type quorumStore struct {
	store.Store
	w *world
}

func (s quorumStore) Txn(ctx context.Context, txn store.Txn) (store.Revision, error) {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	if !s.w.hasQuorum {
		return 0, errdefs.ErrUnavailable
	}
	return s.Store.Txn(ctx, txn)
}

// addrs reads addresses that are separated by spaces. A number n stands for 203.0.113.n.
func addrs(text string) (all []netip.Addr) {
	for field := range strings.FieldsSeq(text) {
		if !strings.ContainsAny(field, ".:") {
			field = "203.0.113." + field
		}
		all = append(all, netip.MustParseAddr(field))
	}
	return sorted(all)
}

func (w *world) setRecords(name, text string, ttl time.Duration) {
	w.change(func() { w.zone[name] = dnsprovider.Addresses{Addrs: addrs(text), TTL: ttl} })
}

// wantAfter lets time pass, and checks the shop's records.
func (w *world) wantAfter(d time.Duration, text string) {
	w.t.Helper()
	w.pass(d)
	w.wantRecords(shop, text)
}

func (w *world) wantRecords(name, text string) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if got := w.zone[name].Addrs; !slices.Equal(got, addrs(text)) {
		w.t.Errorf("%s has %v, want %s", name, got, text)
	}
}

func (w *world) writeCount() (n int) {
	w.change(func() { n = w.writes })
	return n
}

func (w *world) status() api.DNSDomainStatus {
	w.t.Helper()
	domains, err := Domains(w.t.Context(), w.store)
	w.must(err)
	return domains[0]
}

func (w *world) wantTrouble(name, text string) {
	w.t.Helper()
	if got := w.status().Trouble(name); !strings.Contains(got, text) || (text == "" && got != "") {
		w.t.Errorf("the trouble of %s is %q, want %q", name, got, text)
	}
}

func (w *world) members() (members []node.Member) {
	w.change(func() {
		for _, h := range w.hosts {
			members = append(members, h.Member)
		}
	})
	return members
}

func (w *world) member(name string) (node.Member, error) {
	members := w.members()
	return members[slices.IndexFunc(members, func(m node.Member) bool { return m.Name == name })], nil
}

// Send implements rpc.Sender, with each host's real Responder.
func (w *world) Send(ctx context.Context, to node.ID, r rpc.Request) (io.ReadCloser, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(w.hosts, func(h *fakeHost) bool { return h.ID == to && h.Alive() })
	if i < 0 {
		return nil, errdefs.ErrUnavailable
	}

	responder := Responder{
		Proxy:        func() supervisor.State { return w.hosts[i].proxy },
		BlockedPorts: func(context.Context) map[uint16]string { return w.hosts[i].proxy.Blocked },
		Outbound:     func() []netip.Addr { return w.hosts[i].outbound },
		Dial:         w.dialLocked,
	}
	if r.Name == callReport.Name {
		return serve(ctx, r, responder.report)
	}
	return serve(ctx, r, responder.connect)
}

func serve[Req, Resp any](ctx context.Context, r rpc.Request, handle func(context.Context, Req) (Resp, error)) (io.ReadCloser, error) {
	var request Req
	if err := json.Unmarshal(r.Body, &request); err != nil {
		return nil, err
	}
	response, _ := handle(ctx, request)
	body, err := json.Marshal(response)
	return io.NopCloser(bytes.NewReader(body)), err
}

func (w *world) dialLocked(_ context.Context, _, address string) (net.Conn, error) {
	addr := netip.MustParseAddrPort(address).Addr()
	if slices.ContainsFunc(w.hosts, func(h *fakeHost) bool { return slices.Contains(h.closed, addr) }) {
		return nil, syscall.ETIMEDOUT
	}
	conn, _ := net.Pipe()
	return conn, nil
}

func (w *world) Open(sealed []byte) ([]byte, error) { return sealed, nil }

func (w *world) WithLeader(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithCancel(ctx)
}
func (w *world) Explain(_ string, err error) error { return err }
func (w *world) Synced(context.Context) error      { return nil }

func (w *world) OpenZone(api.DNSDomain, string, []byte) (dnsprovider.Zone, error) { return w, nil }

// nameServerLag is how long the world's name servers take to get a change.
const nameServerLag = 2 * time.Second

func (w *world) AwaitAddresses(ctx context.Context, _ api.DNSDomain, _, _ string, _ func([]netip.Addr) bool) error {
	wait.Sleep(ctx, nameServerLag)
	return nil
}

func (w *world) Read(_ context.Context, names []string) (map[string]dnsprovider.Addresses, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reads++
	found := map[string]dnsprovider.Addresses{}
	for _, name := range names {
		found[name] = w.zone[name]
	}
	return found, w.failure
}

func (w *world) Write(_ context.Context, change dnsprovider.Change) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writes++
	if w.failure == nil && !w.ignores {
		w.zone[change.Name] = dnsprovider.Addresses{Addrs: change.Wanted, TTL: change.TTL, Proxied: change.Proxied || change.Found.Proxied}
	}
	w.isUnpublished = w.publishFailure != nil
	return cmp.Or(w.failure, w.publishFailure)
}

func (w *world) Publish(context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.isUnpublished = w.isUnpublished && w.publishFailure != nil
	return w.publishFailure
}
