package e2e

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// three returns a cluster of three hosts, of which only the first has images.
func three(t *testing.T, l *lab.Lab, flags ...string) []*lab.Host {
	t.Helper()
	h1 := start(t, l, "host1", flags...)
	line := joinLine(t, initCluster(h1))
	hosts := []*lab.Host{h1}
	for _, name := range []string{"host2", "host3"} {
		h := l.Host(name)
		h.Daemon(flags...)
		h.MustMinictl(line...)
		hosts = append(hosts, h)
	}
	return hosts
}

// visitors request a page from every host until stopped, each time over a new connection.
type visitors struct {
	stop     chan struct{}
	wg       sync.WaitGroup
	mu       sync.Mutex
	asked    int
	failures []string
}

func visit(client *lab.Host, hosts []*lab.Host, port int) *visitors {
	v := &visitors{stop: make(chan struct{})}
	for _, h := range hosts {
		url := fmt.Sprintf("http://%s:%d/", h.PublicAddr(), port)
		v.wg.Go(func() {
			web := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: client.Dial}}
			for {
				select {
				case <-v.stop:
					return
				default:
				}
				v.note(h.Name(), ask(web, url))
			}
		})
	}
	return v
}

func ask(web *http.Client, url string) error {
	resp, err := web.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if b, err := io.ReadAll(resp.Body); err != nil || !strings.HasPrefix(string(b), "version ") {
		return fmt.Errorf("%s %q, %w", resp.Status, b, err)
	}
	return nil
}

func (v *visitors) note(host string, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.asked++
	if err != nil {
		v.failures = append(v.failures, fmt.Sprintf("%s %s: %v", time.Now().Format("15:04:05.000"), host, err))
	}
}

// end returns the number of requests, and the failures.
func (v *visitors) end() (int, []string) {
	close(v.stop)
	v.wg.Wait()
	return v.asked, v.failures
}

// server is the command of a page that says its version.
func server(version string) []string {
	return []string{"sh", "-c", "mkdir -p /www; echo version " + version + " > /www/index.html; exec httpd -f -p 80 -h /www"}
}

// TestUpdateLosesNothing changes a service in every way while requests arrive on all hosts.
func TestUpdateLosesNothing(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	hosts := three(t, l)
	client := l.Host("client")
	h1 := hosts[0]
	h1.MustDocker("network", "create", "-d", "overlay", "shop")
	h1.MustDocker(append([]string{"service", "create", "--quiet", "--name", "web", "--replicas", "3", "--network", "shop", "-p", "8080:80",
		"--update-monitor", "1s", "--update-order", "start-first", "busybox"}, server("1")...)...)
	t.Log(h1.MustDocker("service", "ps", "web"))

	v := visit(client, hosts, 8080)
	for _, change := range [][]string{
		{"service", "update", "--quiet", "--env-add", "N=2", "web"},
		{"service", "scale", "web=1"},
		{"service", "scale", "web=4"},
		{"service", "rollback", "--quiet", "web"},
		{"node", "update", "--availability", "drain", "host2"},
	} {
		began := time.Now()
		out := h1.MustDocker(change...)
		t.Logf("%v: %s\n%s", change, time.Since(began).Round(time.Millisecond), out)
	}

	l.Eventually(patient, func() error {
		if out := h1.MustDocker("node", "ps", "host2", "--filter", "desired-state=running", "-q"); out != "" {
			return errf("host2 still runs %s", out)
		}
		return nil
	})

	asked, failures := v.end()
	t.Logf("%d requests", asked)
	if len(failures) > 0 || asked < 100 {
		t.Errorf("%d of %d requests were not answered:\n%s", len(failures), asked, strings.Join(failures, "\n"))
	}
	t.Log(h1.MustDocker("service", "ps", "web"))
}
