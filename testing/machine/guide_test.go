package machine

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/cloudflare"
	"github.com/minictl/minictl/testing/images/bake"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/page"
	"github.com/minictl/minictl/testing/pebble"
	"github.com/minictl/minictl/testing/tier"
)

// patience bounds one command or one wait, on emulated servers that share a busy machine.
const patience = 20 * time.Minute

const site = "shop.example.com"

// TestGuide follows docs/guide.md. It saves the page's files on a laptop, types each command there unchanged, and expects
// the output that the page shows. The servers are emulated, and each is of another model. "make test-guide" runs
// it alone, and leaves the servers' journals in bin/systems.
//
// Between the sections the test does what the page asks in words, and judges the result without minictl's word for it.
func TestGuide(t *testing.T) {
	tier.Release(t, "test-guide")
	g := newGuide(t)
	for _, chapter := range []func(){g.makeCluster, g.deploy, g.addAlert, g.backUp, g.upgrade, g.loseHost, g.replaceHost} {
		chapter()
	}

	for _, step := range g.untyped {
		t.Errorf("%q under %q was not typed", step.Line, step.Section)
	}
}

func (g *guide) makeCluster() {
	g.rent("host1", "203.0.113.7", likeOracle)
	g.rent("host2", "203.0.113.8", likeUbuntu)
	g.rent("host3", "203.0.113.9", small)
	g.awaitBare(g.servers...)

	g.install("../../bin/systems/older/minictl")
	g.section("Make a cluster")
}

func (g *guide) deploy() {
	g.run("minictl cluster update " + strings.Join(g.ca.Flags(), " "))
	writeFiles(g.t, g.laptop.Path(folder), map[string]string{"token.txt": g.dns.Token + "\n"})

	// The lab's resolver knows no name servers, for which the cluster would wait two minutes if it had to create the name.
	g.dns.Add(cloudflare.Record{Name: site, Type: "A", Content: g.servers[0].addr.String(), TTL: 60})

	// The page has the database on host2. A project goes to its volume, and otherwise to the host with the most room.
	g.run("minictl --node host2 volume create shop_data")

	g.section("Deploy the application")
	g.awaitRecords()
	g.wantSite()
	g.section("See it work")
}

func (g *guide) addAlert() {
	g.section("Get alerts")
	must(g.t, g.webhook.checkTested())
}

func (g *guide) backUp() {
	g.section("Back up off site")

	// The first scheduled backup takes turns with the one that was typed, and may come second.
	g.await(`minictl backup status --format json >/run/status && ! grep '"Running": *true' /run/status`)

	restic, err := filepath.Abs("../../bin/restic")
	must(g.t, err)
	const dump = `set -a && . ./backup.env && %s --repo %s --no-lock --no-cache dump --path %[3]s latest %[3]s >/run/data.tar`
	g.run(fmt.Sprintf(dump, restic, g.bucket.root.Name(), "/volume-shop_data.tar"))
	g.wantOutput("tar -tf /run/data.tar", "global/pg_control")
	g.run("grep -q roses /run/data.tar")
}

func (g *guide) upgrade() {
	newer, err := lab.Binary()
	must(g.t, err)
	g.install(newer)

	before := g.containers()
	leave := g.sendVisitor()
	g.section("Upgrade minictl")
	leave()

	if after := g.containers(); len(before) != 3 || !slices.Equal(before, after) {
		g.t.Errorf("want the same three containers before and after the upgrade:\n%q\n%q", before, after)
	}

	version := g.run("minictl --version")
	for _, s := range g.servers {
		if got := g.ssh(s, `/proc/$(systemctl show -P MainPID minictl)/exe --version`); got != version {
			g.t.Errorf("%s runs %s, want %s", s.name, got, version)
		}
	}
}

func (g *guide) loseHost() {
	lost := g.servers[1]
	if !g.hasDatabase(lost) {
		g.t.Fatalf("the database is not on %s", lost.name)
	}

	lost.powerOff()
	g.servers = slices.Delete(g.servers, 1, 2)
	g.await(`minictl cluster status | grep 'on host2, which is down'`)
	g.lab.Eventually(patience, func() error { return g.webhook.checkOpen(alertProblem{Code: "host-down", Subject: lost.name}) })
	g.awaitRecords()

	g.section("Lose a host")
	g.wantSite()
}

func (g *guide) replaceHost() {
	g.awaitBare(g.rent("host4", "203.0.113.10", debian12))
	g.section("Replace the host")
	g.await(`minictl route ls | grep ' 3/3 *$'`)
	g.awaitRecords()
	g.wantSite()
}

// guide is a reader of the page, with a laptop and the servers that are up.
type guide struct {
	t        *testing.T
	lab      *lab.Lab
	laptop   *lab.Host
	ca       *pebble.CA
	provider *provider
	webhook  *webhook
	bucket   *bucket
	dns      *cloudflare.API
	servers  []server
	untyped  []page.Step
}

// The laptop's home is /run, which is its own.
const (
	folder  = "/run/shop"
	program = "/run/bin/minictl"
	roots   = "/run/roots.pem"
)

func newGuide(t *testing.T) *guide {
	text, err := os.ReadFile("../../docs/guide.md")
	must(t, err)
	script := page.Parse(string(text), "$ ")

	l := lab.New(t)
	g := &guide{t: t, lab: l, laptop: l.Client("laptop"), ca: pebble.Start(t, l, 90*24*time.Hour), untyped: script.Steps}

	writeFiles(t, g.laptop.Path(folder), script.Files)
	writeFiles(t, g.laptop.Path("/"), map[string]string{
		"/etc/passwd":      "root:x:0:0:root:/run:/bin/sh\n", // ssh ignores $HOME
		"/run/.ssh/config": "StrictHostKeyChecking accept-new\nLogLevel error\n",
		roots:              string(g.ca.RootPEM()),
	})

	key := g.run(`ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519 && cat ~/.ssh/id_ed25519.pub`)
	g.provider = newProvider(t, l, key, guideImages(t))
	g.webhook = &webhook{}
	g.bucket = newBucket(t, "shop", "your-key-id")
	g.dns = &cloudflare.API{Zone: "example.com", Token: "your-api-token"}
	g.dns.Changed = func(name string) { g.ca.Point(name, g.dns.Addresses(name)...) }
	g.provider.serveHTTPS(l, map[string]http.Handler{"hooks.example.com": g.webhook, "s3.example.com": g.bucket, cloudflare.Host: g.dns})
	return g
}

// guideImages returns what stands in for the images that the page names.
func guideImages(t *testing.T) map[string]bake.Image {
	bin, err := bake.FindBusybox(t.Context(), "../../bin/images/busybox-static")
	must(t, err)
	busybox, err := bake.Busybox(t.Context(), bin)
	must(t, err)
	postgres, err := bake.Postgres(t.Context(), busybox)
	must(t, err)

	return map[string]bake.Image{"busybox:latest": busybox, "postgres:18": postgres}
}

// section types the commands under a heading, and says yes to their questions.
func (g *guide) section(title string) {
	g.t.Helper()
	if len(g.untyped) == 0 || g.untyped[0].Section != title {
		g.t.Fatalf("the page does not go on with %q", title)
	}

	for len(g.untyped) > 0 && g.untyped[0].Section == title {
		step, began := g.untyped[0], time.Now()
		printed := g.run(step.Line)
		g.t.Logf("$ %s   (%v)\n%s", step.Line, time.Since(began).Round(time.Second), printed)

		if err := step.Check(printed); err != nil {
			g.t.Error(err)
		}
		g.untyped = g.untyped[1:]
	}
}

// try types a line in the laptop's folder, and returns all that it prints.
func (g *guide) try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(g.t.Context(), patience)
	defer cancel()

	out, errs, code := g.laptop.RunInput(ctx, "y\ny\n", "env", "PATH="+filepath.Dir(program)+":/usr/bin:/bin", "CURL_CA_BUNDLE="+roots,
		"sh", "-c", "cd "+folder+" && exec 2>&1 && "+line)
	if code != 0 {
		return out, fmt.Errorf("$ %s: exit code %d:\n%s%s", line, code, out, errs)
	}
	return out, nil
}

func (g *guide) run(line string) string {
	g.t.Helper()
	out, err := g.try(line)
	must(g.t, err)
	return out
}

// await repeats a line until it succeeds.
func (g *guide) await(line string) {
	g.t.Helper()
	g.lab.Eventually(patience, func() error {
		_, err := g.try(line)
		return err
	})
}

// ssh runs a script without single quotes as a server's root.
func (g *guide) ssh(s server, script string) string {
	g.t.Helper()
	return g.run(fmt.Sprintf("ssh root@%s '%s'", s.addr, script))
}

// install makes a build the laptop's minictl.
func (g *guide) install(build string) {
	build, err := filepath.Abs(build)
	must(g.t, err)
	g.laptop.MustRun("install", "-D", build, program)
}

func (g *guide) rent(name, addr string, m model) server {
	s := g.provider.rent(name, addr, m)
	g.servers = append(g.servers, s)
	return s
}

// awaitBare waits until the servers have booted, and fails if one has what node add is to install.
func (g *guide) awaitBare(servers ...server) {
	for _, s := range servers {
		g.await(fmt.Sprintf("ssh root@%s true", s.addr))
		if found := g.ssh(s, "command -v runc || command -v crun || command -v minictl || true"); found != "" {
			g.t.Fatalf("%s has %s", s.name, found)
		}
	}
}

func (g *guide) addresses() (addrs []netip.Addr) {
	for _, s := range g.servers {
		addrs = append(addrs, s.addr)
	}
	return addrs
}

// awaitRecords waits until the cluster has given the site's name the addresses of the servers that are up.
func (g *guide) awaitRecords() {
	g.lab.Eventually(patience, func() error {
		if got := g.dns.Addresses(site); !slices.Equal(got, g.addresses()) {
			return fmt.Errorf("%s has the addresses %v, want %v", site, got, g.addresses())
		}
		return nil
	})
}

func (g *guide) hasDatabase(s server) bool {
	return g.ssh(s, "grep -sx postgres /proc/[0-9]*/comm || true") != ""
}

// firstProcesses prints each container's cgroup, and the ID, name and command line of its first process.
const firstProcesses = `for group in /sys/fs/cgroup/minictl/*/ /sys/fs/cgroup/minictl/*.stack/*/; do
	[ -d "$group" ] || continue
	pid=$(sort -n "$group/cgroup.procs" | head -1)
	[ -z "$pid" ] || echo "$group $pid $(cat /proc/$pid/comm) $(tr "\0\n" "  " </proc/$pid/cmdline)"
done`

// containers returns the application's containers, as the servers' kernels see them. Proxies are part of minictl.
func (g *guide) containers() (all []string) {
	for _, s := range g.servers {
		var listing string
		g.lab.Eventually(patience, func() error { // an upgraded host replaces its proxy, which has the runtime's command line at first
			listing = g.ssh(s, firstProcesses)
			if strings.Contains(listing, "runc") || strings.Contains(listing, "crun") {
				return fmt.Errorf("a container is starting on %s:\n%s", s.name, listing)
			}
			return nil
		})

		for line := range strings.Lines(listing) {
			if !strings.Contains(line, "edge") {
				all = append(all, s.name+" "+line)
			}
		}
	}
	return all
}

// visit gets the site from one server over a new connection, and verifies its certificate.
func (g *guide) visit(s server) error {
	client := http.Client{Timeout: patience, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{RootCAs: g.ca.Roots()},
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return g.laptop.Dial(ctx, network, netip.AddrPortFrom(s.addr, 443).String())
		},
	}}

	resp, err := client.Get("https://" + site)
	if err != nil {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil || string(body) != "Welcome\n" {
		return errors.Join(fmt.Errorf("%s answers %s: %q", s.name, resp.Status, body), err)
	}
	return nil
}

// wantSite fails unless every server answers for the site.
func (g *guide) wantSite() {
	g.t.Helper()
	for _, s := range g.servers {
		must(g.t, g.visit(s))
	}
}

// sendVisitor visits the servers in turn until leave is called, and fails the test for each request that is lost. It rests
// between two, because handshakes alone can take all the time of an emulated processor.
func (g *guide) sendVisitor() (leave func()) {
	ctx, cancel := context.WithCancel(g.t.Context())
	var visitor sync.WaitGroup
	var requests int

	visitor.Go(func() {
		for ; ctx.Err() == nil; <-time.After(time.Second) {
			if err := g.visit(g.servers[requests%len(g.servers)]); err != nil {
				g.t.Errorf("a request is lost at %s: %v", time.Now().Format(time.TimeOnly), err)
			}
			requests++
		}
	})
	g.t.Cleanup(visitor.Wait)

	return func() {
		cancel()
		visitor.Wait()
		g.t.Logf("the visitor has sent %d requests", requests)
	}
}
