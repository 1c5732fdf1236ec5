package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/net/websocket"

	"github.com/minictl/minictl/testing/lab"
)

// loadFile has a replica on each of three hosts, behind a published port, a route, and a route with a password.
const loadFile = `
services:
  web:
    image: shop
    restart: always
    ports: ["8080:8000"]
    deploy: {replicas: 3, update_config: {monitor: 100ms}}
    x-routes:
      - shop.internal:8000,allow=0.0.0.0/0 # some visitors come from the lab's internet
      - {name: shop.internal/admin, port: 8000, auth: team}
secrets: {team: {file: team.htpasswd}}
`

// libraries are the compilers of testdata/lookup.c, by their C library. The two resolvers give up after different times.
var libraries = map[string]string{"glibc": "gcc", "musl": "musl-gcc"}

// deployShop starts what underLoad uses: a site, a database, and containers that look up the site's name.
func (w *upgrade) deployShop() {
	t, h1 := w.t, w.hosts[0]
	t.Helper()
	for _, h := range w.hosts {
		h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "shop.tar"))
	}
	shop := newAppFolder(t, "shop")
	shop.write("compose.yaml", loadFile)
	shop.write("team.htpasswd", passwordLine("tulip"))
	shop.run(h1, 0, w.old+" deploy")
	w.startDatabase()

	for library, compiler := range libraries {
		program := filepath.Join(t.TempDir(), "lookup")
		if out, err := exec.Command(compiler, "-static", "-o", program, "testdata/lookup.c").CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: run make test-deps\n%s", compiler, err, out)
		}
		for _, h := range w.hosts {
			// A look-up must wait for the new daemon, and not be refused. How long that takes depends on the machine, so it gets the
			// longest time that musl allows.
			h.MustMinictl("run", "-d", "--name", library, "--network", "shop_default", "--dns-option", "timeout:60",
				"-v", program+":/lookup:ro", "busybox", "/lookup", "web")
		}
	}
}

// load is what visitors, applications and users do to a cluster while it is upgraded.
type load struct {
	*upgrade
	site *site

	stopped chan struct{}
	running sync.WaitGroup
}

// underLoad runs a change, and fails the test if a request is lost, a connection ends, or a look-up fails.
func (w *upgrade) underLoad(change func()) {
	t := w.t
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(w.hosts[0].MustMinictl("route", "ca")))
	l := &load{upgrade: w, site: &site{t: t, l: w.l, visitor: w.laptop, roots: roots}, stopped: make(chan struct{})}
	for _, h := range w.hosts {
		l.site.await(h.Addr(), "https://shop.internal/admin", http.StatusUnauthorized)
	}

	var configs []string
	func() {
		defer l.running.Wait()
		defer close(l.stopped)
		for _, h := range w.hosts {
			l.visit(h, "https://shop.internal/", http.StatusOK)
			l.visit(h, "https://ann:tulip@shop.internal/admin", http.StatusOK)
			l.visit(h, "https://shop.internal/admin", http.StatusUnauthorized)
			l.visit(h, "http://published:8080/", http.StatusOK)
			l.keepWebSocket(h)
		}
		l.repeat("the database connection", func() error { return w.db.insert(t.Context()) })
		l.running.Go(func() { configs = l.createConfigs(w.hosts[0]) })
		change()
	}()

	for _, h := range w.hosts {
		for library := range libraries {
			answers := h.MustMinictl("logs", library)
			if failures := strings.ReplaceAll(answers, "found\n", ""); failures != "" || answers == "" {
				t.Errorf("%d of %d look-ups with %s on %s have failed:\n%s", len(lines(failures)), len(lines(answers)), library, h.Name(), failures)
			}
		}
	}
	if len(configs) > 0 {
		w.hosts[0].MustMinictl(append([]string{"config", "rm"}, configs...)...) // this fails if one is lost
	}
}

// every calls fn at an interval until the load stops, and then once more.
func (l *load) every(interval time.Duration, fn func()) {
	pace := time.NewTicker(interval)
	defer pace.Stop()
	for {
		select {
		case <-pace.C:
			fn()
		case <-l.stopped:
			fn()
			return
		}
	}
}

// repeat runs a probe in the background, ten times a second. None may fail.
func (l *load) repeat(what string, probe func() error) {
	l.running.Go(func() {
		var made int
		var failures []string
		l.every(100*time.Millisecond, func() {
			made++
			if err := probe(); err != nil {
				failures = append(failures, time.Now().Format("15:04:05.000 ")+err.Error())
			}
		})

		if len(failures) > 0 {
			l.t.Errorf("%s: %d of %d have failed:\n%s", what, len(failures), made, strings.Join(failures[:min(len(failures), 5)], "\n"))
		}
	})
}

// visit requests a URL through a host, each time on a new connection. A client would hide the end of an idle one.
func (l *load) visit(h *lab.Host, url string, status int) {
	client := l.site.client(h.Addr(), false)
	client.Transport.(*http.Transport).DisableKeepAlives = true
	l.repeat(url+" through "+h.Name(), func() error {
		resp, err := client.Get(url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()

		if body, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != status {
			return errf("%s, want %d: %s %v", resp.Status, status, body, err)
		}
		return nil
	})
}

func (l *load) keepWebSocket(h *lab.Host) {
	l.t.Helper()
	config, err := websocket.NewConfig("wss://shop.internal/ws", "https://shop.internal")
	l.site.must(err)
	conn, err := l.site.dialer(h.Addr())(l.t.Context(), "tcp", ":443")
	l.site.must(err)
	l.t.Cleanup(func() { _ = conn.Close() })
	socket, err := websocket.NewClient(config, tls.Client(conn, &tls.Config{ServerName: "shop.internal", RootCAs: l.site.roots}))
	l.site.must(err)

	l.repeat("the WebSocket through "+h.Name(), func() error {
		_ = socket.SetDeadline(time.Now().Add(patient))
		if err := websocket.Message.Send(socket, "hello"); err != nil {
			return err
		}
		return websocket.Message.Receive(socket, new(string))
	})
}

// createConfigs writes through the API until the load stops, and returns the names that were acknowledged. It only logs the longest
// pause, which depends on how busy the machine is.
func (l *load) createConfigs(h *lab.Host) (created []string) {
	client := h.HTTP()
	defer client.CloseIdleConnections()

	var longest time.Duration
	lastSuccess := time.Now()
	l.every(500*time.Millisecond, func() {
		name := "probe-" + itoa(int(time.Now().UnixMilli()))
		if createConfig(l.t.Context(), client, name) {
			created = append(created, name)
			longest, lastSuccess = max(longest, time.Since(lastSuccess)), time.Now()
		}
	})

	l.t.Logf("commands failed or waited for at most %v", max(longest, time.Since(lastSuccess)).Round(100*time.Millisecond))
	return created
}

func createConfig(ctx context.Context, client *http.Client, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, patient)
	defer cancel()

	body := strings.NewReader(`{"Name": "` + name + `", "Data": "aGk="}`)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://minictl/configs/create", body)
	if err != nil {
		return false
	}
	req.Header.Set("Content-Type", "application/json")

	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusCreated
}
