package e2e

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const (
	plainRoute = "http://web.internal:80"
	listProxy  = "ps -aq -f label=io.minictl.edge-proxy"
)

// plainSite is a service with a route that needs no certificate, and a visitor outside.
type plainSite struct {
	t       *testing.T
	l       *lab.Lab
	visitor *lab.Host
}

func newPlainSite(t *testing.T) plainSite {
	l := lab.New(t)
	return plainSite{t, l, l.Client("visitor")}
}

// run runs a command, and returns both of its streams.
func (s plainSite) run(h *lab.Host, command string) string {
	s.t.Helper()
	out, errOut, code := h.Minictl(strings.Fields(command)...)
	if code != 0 {
		s.t.Fatalf("%s# minictl %s: exit code %d\n%s%s", h.Name(), command, code, out, errOut)
	}
	return out + errOut
}

func (s plainSite) create(h *lab.Host, flags string) string {
	s.t.Helper()
	return s.run(h, "service create --name web --stop-grace-period 0s --update-monitor 100ms --route "+plainRoute+" "+flags+" httpd")
}

// visit makes one request on a new connection.
func (s plainSite) visit(addr string) error {
	client := http.Client{Timeout: patient, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
			return s.visitor.Dial(ctx, network, net.JoinHostPort(addr, "80"))
		},
	}}
	resp, err := client.Get("http://web.internal")
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		return errf("through %s: %s: %s", addr, resp.Status, text)
	}
	return nil
}

// answersNow gives a host no second chance.
func (s plainSite) answersNow(when string, h *lab.Host) {
	s.t.Helper()
	if err := s.visit(h.Addr().String()); err != nil {
		s.t.Errorf("%s: %v", when, err)
	}
}

func (s plainSite) answers(hosts ...*lab.Host) {
	s.t.Helper()
	for _, h := range hosts {
		s.l.Eventually(patient, func() error { return s.visit(h.Addr().String()) })
	}
}

// proxy waits until a host has exactly one, which runs.
func (s plainSite) proxy(h *lab.Host) (id string) {
	s.t.Helper()
	s.l.Eventually(patient, func() error {
		out := s.run(h, "ps -a -f label=io.minictl.edge-proxy --format {{.ID}}:{{.State}}")
		if id = strings.TrimSuffix(out, ":running\n"); strings.Contains(id, ":") || id == "" {
			return errf("the proxies of %s: %q", h.Name(), out)
		}
		return nil
	})
	return id
}

// bare waits until a host has nothing left of a proxy.
func (s plainSite) bare(h *lab.Host) {
	s.t.Helper()
	s.l.Eventually(patient, func() error {
		left := s.run(h, listProxy) + s.run(h, "images -q minictl-edge") + h.MustRun("ss", "-Hlnt", "sport = :80 or sport = :443")
		if left != "" {
			return errf("left on %s:\n%s", h.Name(), left)
		}
		return nil
	})
}

// TestEdgeProxy follows the proxy of a single host, from its ports' previous user until the host is cleaned up.
func TestEdgeProxy(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newPlainSite(t)
	h := s.l.Host("host1")
	h6 := sixth(h, 11)
	sixth(s.visitor, 99)
	h.Daemon()
	loadImages(t, h)

	s.run(h, "cluster init --advertise-addr eth0")
	s.run(h, "run -d --name former -p 80:80 httpd")
	wantMatch(t, "a route beside a published port", s.create(h, ""), `\b80\b.*former`)
	awaitPrinted(s.l, h, "info --format {{.Warnings}}", `\b80\b.*former.*io.minictl.edge=false host1`)
	s.run(h, "rm -f former")
	s.answers(h)
	if err := s.visit(h6); err != nil {
		t.Error(err)
	}

	s.keepsItsPorts(h)
	s.comesBack(h)

	h.Halt()
	h.Boot()
	before := h.Snapshot()
	h.RestartDaemon()
	s.answers(h)
	s.behindAFirewall(h)

	s.run(h, "cluster update --access-log")
	s.l.Eventually(patient, func() error {
		s.answersNow("with an access log", h)
		if out := s.run(h, "route logs"); !strings.Contains(out, s.visitor.Addr().String()) {
			return errf("route logs: %q", out)
		}
		return nil
	})
	wantMatch(s.t, "one site's log", s.run(h, "route logs web.internal --since 2h --tail 1"), `^[^\n]*web.internal[^\n]*\n$`)
	wantMatch(s.t, "an earlier hour", s.run(h, "route logs web.internal --since 2h --until 1h"), `^$`)

	s.run(h, "service update -d --route-rm web.internal web")
	s.bare(h)
	s.run(h, "run --rm -p 80:80 -p 443:443 busybox true")

	s.run(h, "service update -d --replicas 0 --route-add "+plainRoute+" web")
	awaitPrinted(s.l, h, "route ls --format {{.Hosts}}", `^1/1`)
	awaitPrinted(s.l, h, "ps -q -f label=com.docker.swarm.service.name=web", `^$`)
	h.StopDaemon()
	s.run(h, "daemon --cleanup --purge")
	s.l.Eventually(soon, func() error {
		if diff := lab.Diff(before, h.Snapshot()) + h.MustRun("ss", "-Hlnt"); diff != "" {
			return errf("left behind:\n%s", diff)
		}
		return nil
	})
}

func (s plainSite) keepsItsPorts(h *lab.Host) {
	first := s.proxy(h)
	for _, end := range []func(){h.StopDaemon, h.KillDaemon} {
		end()
		s.answersNow("without a daemon", h)
		h.RestartDaemon()
		s.answersNow("with the next daemon", h)

		for _, port := range []string{"80:80", "127.0.0.1:443:80"} {
			fails(s.t, h, 125, `minictl-edge \(the proxy for routes\)`, "run", "--rm", "-p", port, "busybox", "true")
		}
	}

	if now := s.proxy(h); now != first {
		s.t.Errorf("the proxy was %s, and is %s", first, now)
	}
}

// comesBack does to the proxy what users do to all containers. The first visitor afterwards waits, and is not refused.
func (s plainSite) comesBack(h *lab.Host) {
	for _, command := range []string{"kill ID", "stop ID", "rm -f ID", "pause ID", "restart ID", "rename ID mine", "system prune -af"} {
		s.run(h, strings.ReplaceAll(command, "ID", s.proxy(h)))
		s.answersNow("after "+command, h)
	}

	crashed := s.proxy(h)
	pid := strings.TrimSpace(s.run(h, "inspect -f {{.State.Pid}} "+crashed))
	h.MustRun("kill", "-9", pid)
	awaitPrinted(s.l, h, "events --since 1h --until 0s -f event=die -f container="+crashed, `exitCode=137`)
	s.answersNow("after a crash", h)
	if now := s.proxy(h); now != crashed {
		s.t.Errorf("a crash has cost the proxy its container, and so its log")
	}

	s.run(h, "network disconnect minictl-edge "+crashed)
	s.answers(h)

	loadImages(s.t, h)
	s.run(h, "rm -f "+s.run(h, "ps -aq"))
	s.answers(h)
}

func (s plainSite) behindAFirewall(h *lab.Host) {
	h.MustRun("nft", "add table inet own; add chain inet own in { type filter hook input priority 0; policy drop; }; "+
		"add rule inet own in iif lo accept")
	const cure = "nft insert rule inet own in tcp dport 80 accept"
	wantMatch(s.t, "route ls", s.run(h, "route ls"), cure)
	awaitPrinted(s.l, h, "info --format {{.Warnings}}", cure)

	h.MustRun(strings.Fields(cure)...)
	s.answersNow("with the port open", h)
	wantMatch(s.t, "route ls", s.run(h, "route ls --format {{.Hosts}}"), `^1/1`)
	h.MustRun("nft", "delete table inet own")
}

// TestEdgeHosts changes which hosts answer.
func TestEdgeHosts(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newPlainSite(t)
	h1, h2 := start(t, s.l, "host1"), start(t, s.l, "host2")

	s.run(h2, "cluster init --advertise-addr eth0")
	s.create(h2, "")
	s.run(h2, "service rm web")
	s.run(h2, "cluster leave")
	s.bare(h2)
	join(t, h1, h2)

	s.create(h1, "--constraint node.hostname==host1")
	s.answersNow("after service create", h2)

	s.run(h1, "node update --label-add io.minictl.edge=false host2")
	s.bare(h2)
	s.answersNow("when another has opted out", h1)
	s.run(h1, "node update --label-rm io.minictl.edge host2")
	s.answers(h2)

	_, warning, _ := h1.Minictl("node", "demote", "host2")
	wantMatch(t, "demote", warning, `host2 no longer answers for routes.*--label-add io.minictl.edge=true host2`)
	s.bare(h2)
	s.run(h1, "cluster update --edge-hosts managers")
	fails(t, h1, 1, `--edge-hosts all`, "node", "update", "--label-add", "io.minictl.edge=true", "host2")
	s.run(h1, "cluster update --edge-hosts all")
	s.run(h1, "node update --label-add io.minictl.edge=true host2")
	s.answers(h2)

	s.run(h2, "cluster leave")
	s.bare(h2)
	h2.StopDaemon()
	h2.Daemon("--node-name", "renamed")
	joinWorker(t, h1, h2)
	wantMatch(t, "the hosts with a new worker", s.run(h1, "route ls --format {{.Hosts}}"), `^1/1`)
	s.run(h1, "node update --label-add io.minictl.edge=true renamed")
	s.answers(h2)

	s.run(h1, "node promote renamed")
	awaitPrinted(s.l, h2, "route ls --format {{.Hosts}}", `^2/2`)
	s.answersNow("as a manager again", h2)

	s.run(h1, "node rm --force renamed")
	awaitPrinted(s.l, h1, "route ls --format {{.Hosts}}", `^1/1`)
	s.run(h2, "cluster leave --force")
	s.bare(h2)
	s.answersNow("alone", h1)
}
