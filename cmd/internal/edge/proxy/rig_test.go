package proxy

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

const site = "shop.test"

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// eventually waits for what nothing announces.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for timeout := time.After(time.Minute); !ok(); {
		select {
		case <-time.After(2 * time.Millisecond):
		case <-timeout:
			t.Fatalf("never: %s", what)
		}
	}
}

type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *syncBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *syncBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

func certify(name string) wire.Certificate {
	key := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), DNSNames: []string{name}}
	if ip := net.ParseIP(name); ip != nil {
		template.DNSNames, template.IPAddresses = nil, []net.IP{ip}
	}
	der := must(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return wire.Certificate{
		Chain: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:   pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}),
	}
}

var siteCertificate = certify(site)

// tableOf has one route, site, to these upstreams.
func tableOf(upstreams ...netip.AddrPort) wire.Table {
	return wire.Table{
		Routes:       []wire.Route{{Host: site, Service: "id", Port: 1}},
		Services:     map[string]wire.Service{"id": serviceOf(site, upstreams...)},
		Certificates: map[string]wire.Certificate{site: siteCertificate},
	}
}

func plainTableOf(upstreams ...netip.AddrPort) wire.Table {
	table := tableOf(upstreams...)
	table.Routes[0].Plain = true
	return table
}

func serviceOf(route string, upstreams ...netip.AddrPort) wire.Service {
	s := wire.Service{Name: "web"}
	for _, r := range upstreams {
		s.Upstreams = append(s.Upstreams, wire.Upstream{Addr: r.Addr(), Ports: map[string]uint16{route: r.Port()}})
	}
	return s
}

// ports are a host's, on loopback.
type ports struct {
	t             *testing.T
	plain, secure string
	files         []*os.File
	roots         *x509.CertPool
}

func newPorts(t *testing.T) *ports {
	t.Helper()
	p := &ports{t: t, roots: x509.NewCertPool()}
	p.roots.AppendCertsFromPEM(siteCertificate.Chain)
	for _, addr := range []*string{&p.plain, &p.secure} {
		l := must(net.Listen("tcp", "127.0.0.1:0"))
		*addr, p.files = l.Addr().String(), append(p.files, must(l.(*net.TCPListener).File()))
		l.Close()
	}
	t.Cleanup(func() { closeAll(p.files) })
	return p
}

// rig is a proxy on such ports.
type rig struct {
	*Proxy
	*ports
	accessLog, errorLog syncBuffer
}

func newRig(t *testing.T, table wire.Table, prepare ...func(*Proxy)) *rig {
	t.Helper()
	return newPorts(t).start(table, prepare...)
}

func (p *ports) start(table wire.Table, prepare ...func(*Proxy)) *rig {
	r := &rig{ports: p}
	r.Proxy = New(&r.accessLog, &r.errorLog)
	p.t.Cleanup(r.Close)
	for _, f := range prepare {
		f(r.Proxy)
	}

	r.Set(table)
	if err := r.Listen(p.files[:1], p.files[1:]); err != nil {
		p.t.Fatal(err)
	}
	return r
}

func (p *ports) dialPort(ctx context.Context, _, to string) (net.Conn, error) {
	if strings.HasSuffix(to, ":443") {
		return (&net.Dialer{}).DialContext(ctx, "tcp", p.secure)
	}
	return (&net.Dialer{}).DialContext(ctx, "tcp", p.plain)
}

// client reaches the ports under any name, and follows no redirect.
func (p *ports) client(major int) *http.Client {
	transport := &http.Transport{
		DialContext: p.dialPort, TLSClientConfig: &tls.Config{RootCAs: p.roots}, ForceAttemptHTTP2: major == 2, MaxIdleConnsPerHost: 64,
	}
	p.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// raw sends a request as it is to the plain port.
func (p *ports) raw(request string) result {
	conn := must(net.Dial("tcp", p.plain))
	defer conn.Close()
	_, _ = io.WriteString(conn, request)
	return resultOf(http.ReadResponse(bufio.NewReader(conn), nil))
}

func (p *ports) get(host, target string, header ...string) result {
	return p.raw(fmt.Sprintf("GET %s HTTP/1.1\r\nHost: %s\r\n%s\r\n", target, host, strings.Join(append(header, ""), "\r\n")))
}

type result struct {
	status int
	body   string
	header http.Header
	err    error
}

func resultOf(resp *http.Response, err error) result {
	if err != nil {
		return result{err: err}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return result{resp.StatusCode, string(body), resp.Header, err}
}

func (r result) want(t *testing.T, status int) result {
	t.Helper()
	if r.err != nil || r.status != status {
		t.Fatalf("got %d %.200q, %v; want %d", r.status, r.body, r.err, status)
	}
	return r
}

// seen is what mirror has got.
type seen struct {
	Upstream, Host, Target, Body string
	Header, Trailer              http.Header
}

func (r result) seen(t *testing.T) (s seen) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.want(t, http.StatusOK).body), &s); err != nil {
		t.Fatal(err)
	}
	return s
}

func mirror(name string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_ = json.NewEncoder(w).Encode(seen{name, r.Host, r.RequestURI, string(body), r.Header, r.Trailer})
	}
}

// app is an upstream.
type app struct {
	*httptest.Server
	addr netip.AddrPort

	mu       sync.Mutex
	open     map[net.Conn]http.ConnState
	accepted int
}

func newApp(t *testing.T, handler http.HandlerFunc) *app {
	t.Helper()
	a := &app{Server: httptest.NewUnstartedServer(handler), open: map[net.Conn]http.ConnState{}}
	a.addr = netip.MustParseAddrPort(a.Listener.Addr().String())
	a.Config.ConnState = func(c net.Conn, state http.ConnState) {
		a.mu.Lock()
		defer a.mu.Unlock()

		a.open[c] = state
		switch state {
		case http.StateNew:
			a.accepted++
		case http.StateClosed, http.StateHijacked:
			delete(a.open, c)
		}
	}
	a.Start()
	t.Cleanup(a.Close)
	return a
}

func (a *app) conns() (open, accepted int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.open), a.accepted
}

func (a *app) drained() bool {
	open, _ := a.conns()
	return open == 0
}

func eachProtocol(t *testing.T, test func(t *testing.T, major int)) {
	t.Helper()
	for major := 1; major <= 2; major++ {
		t.Run(fmt.Sprint("HTTP", major), func(t *testing.T) { test(t, major) })
	}
}

func post(c *http.Client, url, body string) result {
	r := must(http.NewRequest(http.MethodPost, url, strings.NewReader(body)))
	return resultOf(c.Do(r))
}
