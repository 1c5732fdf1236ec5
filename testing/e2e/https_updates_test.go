package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

var (
	httpsUpdates  = flag.Int("updates", 2, "how many rolling updates TestHTTPSLosesNothing makes")
	httpsRequests = flag.Int("requests", 200, "how many requests it must make during those, at least")
)

// TestHTTPSLosesNothing changes all that can change under GETs and POSTs through every host. The application dies on SIGTERM.
func TestHTTPSLosesNothing(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newSite(t, ninetyDays)
	h1, h2, worker := s.encrypted()
	s.ca.Point(shopName, h2.Addr())
	s.useCA(h1)

	ledger := t.TempDir()
	s.create(h1, "web", "--replicas 3 --update-order start-first --route "+shopName+":8000 "+
		"--mount type=bind,src="+ledger+",dst=/ledger --label io.minictl.volumes=anywhere --env LEDGER=/ledger/orders")
	s.certificate(s.hosts...)

	c := s.customers(filepath.Join(ledger, "orders"))
	closeSockets := s.keepSockets(100)
	c.during("rolling updates", func() {
		for i := 1; i <= *httpsUpdates || c.count() < *httpsRequests; i++ {
			s.typed(h1, "service update web --env-add VERSION="+itoa(i))
		}
	})
	closeSockets()
	c.during("a rollback", func() { s.typed(h2, "service rollback web") })

	for _, h := range []*lab.Host{worker, h1} {
		c.during("the death of "+h.Name()+"'s daemon", func() { s.killDaemon(h, h2) })
	}
	c.during("an upgrade of the proxy", func() { s.upgradeProxy(h2) })

	c.during("a drain", func() {
		s.typed(h1, "node update --availability drain host2")
		s.l.Eventually(patient, func() error {
			if left := serviceContainers(h2, "web"); len(left) > 0 {
				return errf("host2 still runs %s", left)
			}
			return replicasRun(h1, 3, h2)
		})
	})

	c.during("scaling down", func() { s.typed(h1, "service update web --replicas 1 --update-order stop-first") })
	closeSockets = s.keepSockets(100)
	c.during("a stop-first update of one replica", func() { s.typed(h1, "service update web --env-add VERSION=last") })
	closeSockets()
	c.during("a change of the port", func() {
		s.typed(h1, "service update web --update-order start-first --env-add PORT=9000 --route-rm "+shopName+" --route-add "+shopName+":9000")
	})
	s.wantOrders("in the end", 1)
}

// killDaemon keeps WebSockets open through all hosts meanwhile.
func (s *site) killDaemon(h, witness *lab.Host) {
	for _, through := range s.hosts {
		works, end := s.socket(through.Addr())
		defer end()
		defer works("after the restart")
	}

	before := proxies(h)
	h.KillDaemon()
	s.l.Eventually(patient, func() error { return nodeIs(witness, h, "Down") })
	h.RestartDaemon()
	s.l.Eventually(patient, func() error { return nodeIs(witness, h, "Ready") })
	s.l.Eventually(patient, func() error { return replicasRun(witness, 3) })

	if now := proxies(h); !slices.Equal(now, before) {
		s.t.Errorf("%s had the proxy %s, and has %s", h.Name(), before, now)
	}
}

// upgradeProxy restarts a daemon as a release with another proxy. The old one stays for as long as its WebSocket.
func (s *site) upgradeProxy(h *lab.Host) {
	works, end := s.socket(h.Addr())
	old := proxies(h)[0]

	h.StopDaemon()
	h.Use(s.nextRelease())
	h.RestartDaemon()
	s.l.Eventually(patient, func() error {
		if now := proxies(h); len(now) != 2 {
			return errf("the proxies are %s, want %s and a new one", now, old)
		}
		return nil
	})

	works("after the upgrade")
	s.must(end())
	s.l.Eventually(patient, func() error {
		if now := proxies(h); len(now) != 1 || now[0] == old {
			return errf("the proxies are %s, want only a new one", now)
		}
		return nil
	})
}

// nextRelease returns a copy of the daemon whose proxy is another file: the date in its gzip header differs.
func (s *site) nextRelease() string {
	program, proxy := s.read(built(s.t, "minictl-daemon")), s.read(built(s.t, "edge.gz"))
	at := bytes.Index(program, proxy)
	if at < 0 {
		s.t.Fatal("the daemon does not carry bin/edge.gz")
	}
	program[at+4]++

	file := filepath.Join(s.t.TempDir(), "minictl")
	syscall.ForkLock.RLock() // a child of another test would keep the file open for writing, and so from being run
	defer syscall.ForkLock.RUnlock()
	s.must(os.WriteFile(file, program, 0o755))
	return file
}

// customers order from the shop through every host, and compare what they have asked with what the replicas have recorded.
type customers struct {
	*site
	ledger string

	mu     sync.Mutex
	asked  map[string]string // the methods, by ID
	failed []string
}

func (s *site) customers(ledger string) *customers { return &customers{site: s, ledger: ledger} }

// habit is how one customer asks.
type habit struct {
	http2, reconnect bool
	wait             time.Duration // for each answer
}

// during has the customers order from before a change until after it.
func (c *customers) during(what string, change func()) {
	c.t.Helper()
	c.asked, c.failed = map[string]string{}, nil

	var wg, begun sync.WaitGroup
	ctx, stop := context.WithCancel(c.t.Context())
	defer wg.Wait()
	defer stop()

	for _, h := range c.hosts {
		for _, how := range []habit{{}, {http2: true}, {reconnect: true, wait: 50 * time.Millisecond}, {wait: 1500 * time.Millisecond}} {
			begun.Add(1)
			wg.Go(func() { c.shop(ctx, h, how, begun.Done) })
		}
	}

	begun.Wait()
	change()
	stop()
	wg.Wait()

	recorded := map[string]int{}
	for _, id := range lines(string(c.read(c.ledger))) {
		recorded[id]++
	}
	for id, method := range c.asked {
		if n := recorded[id]; n == 0 || n > 1 && method == http.MethodPost {
			c.failed = append(c.failed, fmt.Sprintf("%s %s has reached a replica %d times", method, id, n))
		}
	}

	c.t.Logf("%s: %d of %d requests lost or repeated", what, len(c.failed), len(c.asked))
	if len(c.failed) > 0 {
		c.t.Errorf("during %s:\n%s", what, strings.Join(c.failed[:min(len(c.failed), 20)], "\n"))
	}
}

// shop orders until ctx ends, and once more. Its pace leaves the processor to the daemons.
func (c *customers) shop(ctx context.Context, h *lab.Host, how habit, begun func()) {
	client := c.client(h.Addr(), how.http2)
	defer client.CloseIdleConnections()
	pace := time.NewTicker(25 * time.Millisecond)
	defer pace.Stop()

	begun()
	for n, last := 0, false; !last; n++ {
		<-pace.C
		last = ctx.Err() != nil
		method, id := []string{http.MethodPost, http.MethodGet}[n%2], rand.Text()
		err := order(client, method, id, how)

		c.mu.Lock()
		c.asked[id] = method
		if err != nil {
			c.failed = append(c.failed, fmt.Sprintf("%s %s through %s, %+v: %v", time.Now().Format("15:04:05.000"), method, h.Name(), how, err))
		}
		c.mu.Unlock()
	}
}

func (c *customers) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.asked)
}

func order(client *http.Client, method, id string, how habit) error {
	var body io.Reader
	if method == http.MethodPost {
		body = strings.NewReader("one tulip")
	}

	tries := 0
	ctx := httptrace.WithClientTrace(context.Background(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { tries++ }})
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("%s/order?id=%s&wait=%s", shopURL, id, how.wait), body)
	if err != nil {
		return err
	}

	req.Close = how.reconnect
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	// Go's client hides a broken connection from a GET. In HTTP/2 a second try is the protocol's own answer to GOAWAY.
	if text, err := io.ReadAll(resp.Body); string(text) != id || tries > 1 && !how.http2 {
		return errf("%s %q at try %d, %v", resp.Status, text, tries, err)
	}
	return nil
}
