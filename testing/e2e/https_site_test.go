package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/websocket"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/pebble"
)

const (
	shopName = "shop.example.com"
	shopURL  = "https://" + shopName

	ninetyDays = 90 * 24 * time.Hour
)

// site is a cluster with the image of testing/shop, a CA, and a visitor outside.
type site struct {
	t       *testing.T
	l       *lab.Lab
	ca      *pebble.CA
	hosts   []*lab.Host
	visitor *lab.Host
	roots   *x509.CertPool // that the visitor trusts
}

func newSite(t *testing.T, lifetime time.Duration) *site {
	t.Helper()
	l := lab.New(t)
	ca := pebble.Start(t, l, lifetime)
	return &site{t: t, l: l, ca: ca, visitor: l.Client("visitor"), roots: ca.Roots()}
}

// add boots one more host, which is in no cluster yet.
func (s *site) add(flags ...string) *lab.Host {
	s.t.Helper()
	h := s.l.Host("host" + itoa(len(s.hosts)+1))
	h.Daemon(flags...)
	h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(s.t), "shop.tar"))
	s.hosts = append(s.hosts, h)
	return h
}

// encrypted makes an encrypted cluster of two managers and a worker.
func (s *site) encrypted() (h1, h2, worker *lab.Host) {
	s.t.Helper()
	h1, h2, worker = s.add(), s.add(), s.add()
	h2.MustMinictl(joinLine(s.t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0", "--encrypt"))...)
	joinServingWorker(s.t, h1, worker)
	return h1, h2, worker
}

// useCA gives the cluster an address, and with it the lab's CA.
func (s *site) useCA(h *lab.Host) {
	s.t.Helper()
	h.MustMinictl(append([]string{"cluster", "update", "--acme-email", "me@example.com"}, s.ca.Flags()...)...)
}

// create makes a service of the shop, and returns all that the command prints.
func (s *site) create(h *lab.Host, name, flags string) string {
	s.t.Helper()
	return s.typed(h, "service create --name "+name+" --update-monitor 500ms --rollback-monitor 500ms "+flags+" shop")
}

// typed runs a command that must succeed, and returns both of its streams.
func (s *site) typed(h *lab.Host, command string) string {
	s.t.Helper()
	out, errOut, code := h.Minictl(strings.Fields(command)...)
	if code != 0 {
		s.t.Fatalf("%s# minictl %s: exit code %d\n%s%s", h.Name(), command, code, out, errOut)
	}
	return out + errOut
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// dialer connects the visitor to one address, whatever the name.
func (s *site) dialer(to netip.Addr) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(addr)
		return s.visitor.Dial(ctx, network, net.JoinHostPort(to.String(), port))
	}
}

// client is the visitor's, for whom all names lead to one address. It follows no redirect.
func (s *site) client(to netip.Addr, http2 bool) *http.Client {
	transport := &http.Transport{DialContext: s.dialer(to), TLSClientConfig: &tls.Config{RootCAs: s.roots}, ForceAttemptHTTP2: http2}
	s.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{
		Transport: transport, Timeout: patient,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

// answer is a response, and what the shop tells in it of the request.
type answer struct {
	*http.Response
	text string
	seen struct {
		Replica, Version, Host, URI string
		Header                      http.Header
	}
}

// get makes one request on a new connection. The header is pairs of name and value.
func (s *site) get(to netip.Addr, url string, header ...string) (a answer, err error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return a, err
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Add(pair[0], pair[1])
	}

	client := s.client(to, true)
	defer client.CloseIdleConnections()
	if a.Response, err = client.Do(req); err != nil {
		return a, errf("through %s: %w", to, err)
	}
	defer a.Body.Close()

	body, err := io.ReadAll(a.Body)
	a.text = string(body)
	_ = json.Unmarshal(body, &a.seen) // other pages leave it empty
	return a, err
}

// await waits until an address answers a URL with a status.
func (s *site) await(to netip.Addr, url string, status int) (a answer) {
	s.t.Helper()
	s.l.Eventually(patient, func() (err error) {
		if a, err = s.get(to, url); err == nil && a.StatusCode != status {
			err = errf("%s through %s: %s, want %d:\n%s", url, to, a.Status, status, a.text)
		}
		return err
	})
	return a
}

// certificate waits until the hosts serve the shop with one and the same certificate, and returns that.
func (s *site) certificate(hosts ...*lab.Host) (leaf *x509.Certificate) {
	s.t.Helper()
	s.l.Eventually(patient, func() error {
		leaf = nil
		for _, h := range hosts {
			theirs := s.await(h.Addr(), shopURL, http.StatusOK).TLS.PeerCertificates[0]
			if leaf != nil && !leaf.Equal(theirs) {
				return errf("%s has the serial %x, and %s has %x", hosts[0].Name(), leaf.SerialNumber, h.Name(), theirs.SerialNumber)
			}
			leaf = theirs
		}
		return nil
	})
	return leaf
}

func (s *site) wantOrders(when string, want int) {
	s.t.Helper()
	if got := s.ca.Orders(); got != want {
		s.t.Errorf("%s the CA has had %d orders, want %d", when, got, want)
	}
}

// socket opens the shop's WebSocket, and returns a check that it still works.
func (s *site) socket(to netip.Addr) (works func(when string), end func() error) {
	s.t.Helper()
	config, err := websocket.NewConfig("wss://"+shopName+"/ws", shopURL)
	s.must(err)
	conn, err := s.dialer(to)(s.t.Context(), "tcp", ":443")
	s.must(err)
	ws, err := websocket.NewClient(config, tls.Client(conn, &tls.Config{ServerName: shopName, RootCAs: s.roots}))
	s.must(err)

	works = func(when string) {
		s.t.Helper()
		var back string
		_ = ws.SetDeadline(time.Now().Add(patient))
		err := websocket.Message.Send(ws, when)
		if err == nil {
			err = websocket.Message.Receive(ws, &back)
		}
		if back != when {
			s.t.Errorf("%s the WebSocket through %s returns %q, %v", when, to, back, err)
		}
	}

	works("at first")
	return works, ws.Close
}

// proxies returns the IDs of a host's running proxies.
func proxies(h *lab.Host) []string {
	return lines(h.MustMinictl("ps", "-q", "--filter", "label=io.minictl.edge-proxy"))
}

// awaitClosed waits until hosts have no proxy, and nothing listens on its ports.
func (s *site) awaitClosed(hosts ...*lab.Host) {
	s.t.Helper()
	for _, h := range hosts {
		s.l.Eventually(patient, func() error {
			if open := h.MustRun("ss", "-Hlntu", "sport = :80 or sport = :443"); open != "" || len(proxies(h)) > 0 {
				return errf("%s has the proxies %v, and listens on\n%s", h.Name(), proxies(h), open)
			}
			return nil
		})
	}
}

func (s *site) read(file string) []byte {
	s.t.Helper()
	b, err := os.ReadFile(file)
	s.must(err)
	return b
}
