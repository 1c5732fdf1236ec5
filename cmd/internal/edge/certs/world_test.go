package certs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	pebbleca "github.com/letsencrypt/pebble/v2/ca"
	"github.com/letsencrypt/pebble/v2/db"
	"github.com/letsencrypt/pebble/v2/va"
	"github.com/letsencrypt/pebble/v2/wfe"
	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/net/dns/dnsmessage"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider/dnstest"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestMain(m *testing.M) {
	os.Setenv("PEBBLE_VA_NOSLEEP", "1")
	os.Setenv("PEBBLE_WFE_NONCEREJECT", "10")
	m.Run()
}

// The addresses at which a probe meets silence, and a closed port.
const silent, closed = "192.0.2.1", "192.0.2.2"

// world is a cluster's store, its proxies and DNS, all on loopback.
type world struct {
	t     *testing.T
	store *memstore.Store
	key   keyring.Key

	port80, dns string
	cas         sync.Map               // by address
	noRecord    atomic.Bool            // for every name
	portTaken   atomic.Bool            // on every host
	down        atomic.Bool            // the manager c
	answer      atomic.Pointer[string] // the address that only the leader's DNS gives
	ahead       atomic.Int64           // the other managers' clocks
	lookups     atomic.Int32

	// These are set before a CA or a leader starts.
	zone            *dnstest.Server   // takes the records of DNS challenges
	bindings        map[string]string // the HMAC keys by ID, if the CA requires an external account binding
	hasShortProfile bool
}

func newWorld(t *testing.T) *world {
	t.Parallel()
	w := &world{t: t, store: memstore.New(), key: keyring.NewKey()}

	proxy := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		io.WriteString(rw, path.Base(r.URL.Path)+"."+must(object.ReadEdge(r.Context(), w.store, false)).Thumbprint)
	}))
	t.Cleanup(proxy.Close)

	l := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go w.resolve(conn)
		}
	}()

	w.port80, w.dns = proxy.Listener.Addr().String(), l.Addr().String()
	return w
}

// resolve answers the CA's query.
func (w *world) resolve(conn net.Conn) {
	defer conn.Close()

	var length uint16
	binary.Read(conn, binary.BigEndian, &length)
	query, _ := io.ReadAll(io.LimitReader(conn, int64(length)))

	var m dnsmessage.Message
	if m.Unpack(query) != nil {
		return
	}
	if q := m.Questions[0]; q.Type == dnsmessage.TypeA && !w.noRecord.Load() {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
		}}
	}

	m.Response = true
	reply := must(m.Pack())
	conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
}

func (w *world) Self() node.Node { return node.Node{ID: "a", Name: "a"} }

func (w *world) Members() (all []node.Member) {
	for _, id := range []string{"a", "b", "c"} {
		all = append(all, node.Member{Node: node.Node{ID: node.ID(id), Name: id}, State: node.Up})
	}
	if w.down.Load() {
		all[2].State = node.Down
	}
	return all
}

func (w *world) Send(ctx context.Context, _ node.ID, r rpc.Request) (io.ReadCloser, error) {
	if r.Name == callTime.Name {
		return io.NopCloser(bytes.NewReader(must(json.Marshal(time.Now().Add(time.Duration(w.ahead.Load())))))), nil
	}

	s := supervisor.State{Thumbprint: must(object.ReadEdge(ctx, w.store, false)).Thumbprint}
	for _, v := range must(object.Services(ctx, w.store, false)) {
		for _, r := range must(api.Routes(v.Spec.Labels)) {
			s.Routes = append(s.Routes, wire.Route{Host: r.Host, ACME: r.Issuer == api.IssuerACME})
		}
	}
	if w.portTaken.Load() {
		s = supervisor.State{Error: "nginx has port 80"}
	}
	return io.NopCloser(bytes.NewReader(must(json.Marshal(s)))), nil
}

// transport reaches this world's CAs, and nothing else.
func (w *world) transport() *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		if _, ours := w.cas.Load(address); !ours {
			w.t.Errorf("%s was dialled", address)
			return nil, syscall.ENETUNREACH
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
}

// lead starts a leader, and returns what kills it.
func (w *world) lead() (kill func()) { return w.leadOn(w.store) }

func (w *world) leadOn(s store.Store) (kill func()) {
	i := &Issuer{
		Log:          slog.New(slog.NewTextHandler(w.t.Output(), nil)),
		Store:        s,
		Sealer:       w.key,
		Cluster:      w,
		Peers:        w,
		ProxyTimeout: time.Nanosecond,
	}
	i.Transport = w.transport()
	i.DNS.Dial = w.zone.Dial
	i.Prober = Prober{
		Lookup: func(context.Context, string, string) ([]netip.Addr, error) {
			if w.lookups.Add(1); w.noRecord.Load() {
				return nil, &net.DNSError{IsNotFound: true}
			}
			return []netip.Addr{netip.MustParseAddr(*cmp.Or(w.answer.Load(), new("127.0.0.1")))}, nil
		},
		Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			switch address {
			case "127.0.0.1:80":
				return new(net.Dialer).DialContext(ctx, network, w.port80)
			case silent + ":80":
				return nil, context.DeadlineExceeded
			}
			return nil, syscall.ECONNREFUSED
		},
	}

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		leadership.Runner{Log: i.Log, IsLeader: func() bool { return true }}.Run(ctx, leadership.Loop{Run: i.Run})
	})

	kill = func() { cancel(); wg.Wait() }
	w.t.Cleanup(kill)
	return kill
}

func (w *world) put(key string, value any) {
	w.t.Helper()
	if err := store.PutJSON(w.t.Context(), w.store, nil, map[string]any{key: value}); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) route(routes ...string) {
	labels := map[string]string{api.LabelRoutes: strings.Join(routes, " ")}
	w.put(object.KeyService+"web", object.Service{ID: "web", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: labels}}})
}

// secret gives a secret new content.
func (w *world) secret(name, content string) {
	s := object.Secret{ID: object.NewID(), Sealed: must(w.key.Seal([]byte(content)))}
	s.Spec.Name = name
	w.put(object.KeySecret+name, s)
}

// await returns the first state of a name's record that fits. Its Rev is 0 once it is deleted.
func (w *world) await(name, what string, fits func(record) bool) record {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()

	var r record
	for range must(w.store.Watch(ctx, object.KeyCertificate+name)) {
		p, _, _ := store.Get(ctx, w.store, object.KeyCertificate+name, false)
		if r = decodeRecord(name, p); fits(r) {
			return r
		}
	}
	w.t.Fatalf("%s: waited in vain for %s; its error is %q, after %+v", name, what, r.Error, r.Attempts)
	return r
}

// certified waits for a certificate other than the previous one.
func (w *world) certified(name string, previous record) record {
	w.t.Helper()
	r := w.await(name, "a certificate", func(r record) bool { return r.leaf != nil && !bytes.Equal(r.Chain, previous.Chain) })
	if !isKeyOf(must(unsealKey(w.key, r.Sealed)), r.leaf) || r.leaf.VerifyHostname(name) != nil {
		w.t.Fatalf("%s has a certificate that is of no use", name)
	}
	return r
}

func (w *world) fails(name, text string) record {
	w.t.Helper()
	return w.await(name, text, func(r record) bool { return strings.Contains(r.Error, text) })
}

// pebble is an ACME server.
type pebble struct {
	*httptest.Server
	w *world

	mu      sync.Mutex
	db      *db.MemoryStore
	handler http.Handler
	ahead   time.Duration                                 // its Date
	before  func(http.ResponseWriter, *http.Request) bool // reports whether it has answered
	orders  []string                                      // the accepted ones' answers
}

// newPebble starts one, and makes it the cluster's CA.
func (w *world) newPebble() *pebble {
	p := &pebble{w: w}
	p.reset()

	p.Server = httptest.NewUnstartedServer(p)
	p.Config.ErrorLog = log.New(io.Discard, "", 0)
	p.StartTLS()
	w.t.Cleanup(p.Close)
	w.cas.Store(p.Listener.Addr().String(), p)

	w.put(object.KeyEdge, object.Edge{EdgeSettings: p.settings()})
	return p
}

func (p *pebble) settings() api.EdgeSettings {
	return api.EdgeSettings{ACMEDirectory: p.URL + wfe.DirectoryPath, ACMEEmail: "me@example.test", ACMECA: string(encodeChain(p.Certificate()))}
}

// reset makes it forget everything.
func (p *pebble) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()

	quiet, port := log.New(io.Discard, "", 0), int(netip.MustParseAddrPort(p.w.port80).Port())
	p.db = db.NewMemoryStore()
	for id, key := range p.w.bindings {
		p.db.AddExternalAccountKeyByID(id, key)
	}
	profiles := map[string]pebbleca.Profile{"default": {ValidityPeriod: 90 * 24 * 3600}}
	if p.w.hasShortProfile {
		profiles["shortlived"] = pebbleca.Profile{ValidityPeriod: 6 * 24 * 3600}
	}
	ca := pebbleca.New(quiet, p.db, "", "ecdsa", 0, 1, profiles)
	validator := va.New(quiet, port, port, false, p.w.dns, p.db)
	front := wfe.New(quiet, p.db, validator, ca, []string{"ca.test"}, false, p.w.bindings != nil, 0, 0)

	// Its look-ups would give up after two seconds, and so fail a validation while this process is busy.
	resolver := reflect.ValueOf(validator).Elem().FieldByName("dnsClient").Elem()
	*(*time.Duration)(resolver.FieldByName("Timeout").Addr().UnsafePointer()) = time.Minute

	// With PEBBLE_AUTHZREUSE=0, one renewal in a hundred still skips its validation.
	*(*int)(reflect.ValueOf(&front).Elem().FieldByName("authzReusePercent").Addr().UnsafePointer()) = -1
	p.handler = front.Handler()
}

func (p *pebble) intercept(before func(http.ResponseWriter, *http.Request) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.before = before
}

func (p *pebble) advance(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ahead += d
}

func (p *pebble) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	handler, before := p.handler, p.before
	w.Header().Set("Date", time.Now().Add(p.ahead).UTC().Format(http.TimeFormat))
	p.mu.Unlock()

	if before != nil && before(w, r) {
		return
	}

	answer := httptest.NewRecorder()
	answer.HeaderMap = w.Header() //nolint:staticcheck // so that the header is passed on
	if handler.ServeHTTP(answer, r); r.URL.Path == "/order-plz" && answer.Code == http.StatusCreated {
		p.mu.Lock()
		p.orders = append(p.orders, answer.Body.String())
		p.mu.Unlock()
	}
	w.WriteHeader(answer.Code)
	w.Write(answer.Body.Bytes())
}

// ordered checks the number of orders, and returns the last.
func (p *pebble) ordered(want int) string {
	p.w.t.Helper()
	p.mu.Lock()
	defer p.mu.Unlock()

	if len(p.orders) != want {
		p.w.t.Fatalf("%d orders, want %d", len(p.orders), want)
	}
	return append([]string{""}, p.orders...)[want]
}
