package apps

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/wait"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// shop is docs/examples/shop with a visitor and an alert.
type shop struct {
	*project
	browser *http.Client

	mu      sync.Mutex
	alerts  []string
	lost    []error
	visits  int
	longest time.Duration
}

func newShop(t *testing.T, hosts int) *shop {
	t.Helper()
	s := &shop{project: &project{site: newSiteOf(t, hosts, "web/django", "servers/postgres", "servers/redis-server"), stack: "shop", dir: t.TempDir()}}
	s.must(os.CopyFS(s.dir, os.DirFS("../../docs/examples/shop")))
	s.write(".env", "DOMAIN=shop.internal\nDB_PASSWORD=tulip\nSECRET_KEY=rose\n")
	s.shell(0, "minictl tag django python:3.13-slim && minictl tag postgres postgres:18 && minictl tag redis-server redis:8")

	outside := s.Client("outside")
	s.receiveAlerts(outside)
	t.Log(s.shell(0, "minictl deploy"))

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.minictl("route", "ca")))
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return outside.Dial(ctx, network, s.hosts[len(s.hosts)-1].Addr().String()+":443")
	}
	s.browser = &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: roots}}}
	return s
}

func (s *shop) receiveAlerts(outside *lab.Host) {
	var listener net.Listener
	s.must(outside.Do(func() (err error) {
		listener, err = net.Listen("tcp", outside.Addr().String()+":80")
		return err
	}))
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		message, _ := io.ReadAll(r.Body)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.alerts = append(s.alerts, string(message))
	})}
	go func() { _ = server.Serve(listener) }()
	s.t.Cleanup(func() { _ = server.Close() })
	s.minictl("alert", "add", "--no-test", "--type", "ntfy", "ops", "http://"+outside.Addr().String()+"/ops")
}

// visit reads the products until the test ends, and adds one now and then.
func (s *shop) visit() {
	for range wait.Every(s.t.Context(), 200*time.Millisecond) {
		method := http.MethodGet
		if s.visits%10 == 0 {
			method = http.MethodPost
		}
		began := time.Now()
		_, err := s.products(method)

		s.mu.Lock()
		s.visits++
		s.longest = max(s.longest, time.Since(began))
		if err != nil {
			s.lost = append(s.lost, err)
		}
		s.mu.Unlock()
	}
}

func (s *shop) products(method string) (string, error) {
	var form io.Reader
	if method == http.MethodPost {
		const part = "--b\r\nContent-Disposition: form-data; name="
		form = strings.NewReader(part + "name\r\n\r\nTulip\r\n" + part + "photo; filename=a.jpg\r\n\r\nred\r\n--b--\r\n")
	}
	request, err := http.NewRequest(method, "https://shop.internal/products", form)
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "multipart/form-data; boundary=b")

	response, err := s.browser.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", method, response.Status)
	}
	return string(page), err
}

// release deploys the shop with an edit by sed, which is then undone, and returns what the deploy prints after its build.
func (s *shop) release(wantCode int, file, edit string) string {
	s.t.Helper()
	out := s.shell(wantCode, fmt.Sprintf("cp shop/%s saved && sed -i '%s' shop/%[1]s && minictl deploy", file, edit))
	s.shell(0, "cp saved shop/"+file)
	return out[max(strings.Index(out, "Plan for"), 0):]
}

// wantUndisturbed checks that so far, every visitor was served and nobody was alerted.
func (s *shop) wantUndisturbed() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.t.Logf("%d requests; the longest took %s", s.visits, s.longest.Round(time.Millisecond))
	if len(s.lost)+len(s.alerts) > 0 {
		s.t.Fatalf("lost requests: %v\nalerts: %q", s.lost, s.alerts)
	}
}

// awaitBlame waits for a message that blames the last release.
func (s *shop) awaitBlame(pattern string) {
	s.t.Helper()
	number := s.shell(0, "minictl stack history --format '{{.Release}}' | sed -n 1p")
	s.awaitAlert(pattern + ".*release " + number + " of shop")
}

func (s *shop) awaitAlert(pattern string) {
	s.t.Helper()
	want := regexp.MustCompile("(?s)" + pattern)
	s.Eventually(2*patient, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.ContainsFunc(s.alerts, want.MatchString) {
			return fmt.Errorf("no alert like %s among %q", want, s.alerts)
		}
		s.t.Log(s.alerts[len(s.alerts)-1])
		return nil
	})
}

func (s *shop) makeGoodReleases() {
	s.shell(0, `minictl compose exec -T web python3 -m django shell -c 'from shop.tasks import queue; queue.enqueue("time.sleep", 90)'`)
	for i := range 9 {
		s.release(0, "views.py", fmt.Sprint("$a # ", i))
	}

	s.write("compose.override.yaml", "services: {web: {environment: {A: b}}}")
	out := s.release(0, "views.py", "$a # 8")
	s.t.Log(out)
	if lines := strings.Count(out, "\n") + 1; lines > 15 {
		s.t.Errorf("a change to one service prints %d lines", lines)
	}

	s.minictl("service", "trigger", "shop_cleanup")
	s.Eventually(patient, func() error {
		if page, err := s.products(http.MethodGet); !strings.Contains(page, `"waiting": 0`) {
			return fmt.Errorf("the worker has not seen all uploads: %s, %w", page, err)
		}
		return nil
	})
	s.wantUndisturbed()
}

func (s *shop) makeBadReleases() {
	const recovers = `(?s).*rolled back.*Visitors now get:.*200 OK`
	s.wantMatch(s.release(1, "settings.py", `$a ALLOWED_HOSTS = ["other"]`), `now gives 400`+recovers)
	s.wantMatch(s.release(1, "views.py", `s/"-id"/"-typo"/`), `now gives 500`+recovers)
	s.wantMatch(s.release(1, "worker.py", `1i import missing`), `ModuleNotFoundError`+recovers)
	s.wantUndisturbed()

	s.wantMatch(s.release(1, "views.py", `s/size=None/typo=None/`), `many visitors of https://shop.internal get errors`+recovers)

	s.release(0, "worker.py", `1i import os, threading; threading.Timer(15, os._exit, [73]).start()`)
	s.awaitBlame(`shop_worker.*exit \(73\)`)

	s.write("shop/migrations/0002_rename.py", `from django.db import migrations
class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RenameField("Product", "name", "title")]`)
	out := s.release(1, "views.py", "")
	s.t.Log(out)
	s.wantMatch(out, `(?s)volume restore shop_db.*Visitors now get:.*gives 500`)
	s.awaitBlame(`Visitors of shop.internal are not served`)
}

func TestShop(t *testing.T) {
	tier.Release(t, "test-apps")
	for name, hosts := range map[string]int{"one host": 1, "three hosts": 3} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, hosts)
			var visitor sync.WaitGroup
			visitor.Go(s.visit)
			t.Cleanup(visitor.Wait)

			s.makeGoodReleases()
			s.makeBadReleases()
		})
	}
}
