package e2e

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// webOnPorts is a compose file with a web server on host1 that answers with its version.
func webOnPorts(version, ports string) string {
	return `
services:
  web:
    image: busybox
    init: true
    command: [sh, -c, 'echo ` + version + ` > /index.html; exec httpd -f -h /']
    ports: [` + ports + `]
    deploy: {placement: {constraints: [node.hostname==host1]}, update_config: {monitor: 1s}}
`
}

// TestPortsObeyTheFirewall closes and opens a container's port, and a service's on the host that only forwards it.
func TestPortsObeyTheFirewall(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	visitor := l.Client("visitor")

	const serve = "echo v1 > /index.html; exec httpd -f -h /"
	h2.MustMinictl("run", "-d", "--init", "-p", "8081:80", "busybox", "sh", "-c", serve)
	h1.MustMinictl("service", "create", "-q", "--name", "web", "--constraint", "node.hostname==host1", "-p", "8080:80", "busybox", "sh", "-c", serve)
	wantPorts := func(isOpen bool) {
		t.Helper()
		awaitPort(t, l, visitor, h2, 8080, isOpen)
		awaitPort(t, l, visitor, h2, 8081, isOpen)
	}
	wantPorts(true)

	h2.MustRun("iptables", "-A", "INPUT", "-p", "tcp", "--dport", "8080:8081", "-j", "REJECT")
	wantPorts(false)
	awaitPort(t, l, visitor, h1, 8080, true)

	// The kernel needs no daemon for that.
	h2.StopDaemon()
	h2.MustRun("iptables", "-I", "INPUT", "-s", visitor.Addr().String(), "-j", "ACCEPT")
	wantPorts(true)
	h2.MustRun("iptables", "-D", "INPUT", "1")
	wantPorts(false)

	h2.Daemon("--ports-obey-firewall=false")
	wantPorts(true)
}

// TestDockerUserRules has Docker's chains on two hosts.
func TestDockerUserRules(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	visitor := l.Host("visitor")

	h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "ov")
	h2.MustMinictl("run", "-d", "--init", "--name", "plain", "--network", "ov", "-p", "8081:80", "busybox", "sh", "-c", "echo v1 > /index.html; exec httpd -f -h /")
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", webOnPorts("v1", "8080:80"))
	p.run(h1, 0, "minictl deploy")

	for _, h := range []*lab.Host{h1, h2} {
		for _, iptables := range []string{"iptables-nft", "ip6tables-nft"} {
			h.MustRun("sh", "-ec", "$0 -N DOCKER-USER; $0 -A DOCKER-USER -j RETURN; $0 -I FORWARD -j DOCKER-USER; $0 -P FORWARD DROP", iptables)
		}
	}
	wantPort := func(h *lab.Host, port uint16, isOpen bool) {
		t.Helper()
		awaitPort(t, l, visitor, h, port, isOpen)
	}
	wantPort(h2, 8080, true)
	wantPort(h2, 8081, true)

	// The rule goes below whatever minictl has put into the chain, as after a boot.
	h2.MustRun("sh", "-ec", "iptables-nft -D DOCKER-USER -j RETURN; iptables-nft -A DOCKER-USER -i eth0 -j DROP")
	wantPort(h2, 8080, false)
	wantPort(h2, 8081, false)
	wantPort(h1, 8080, true)
	wantMatch(t, "the overlay", h1.MustMinictl("run", "--rm", "--network", "ov", "busybox", "wget", "-qO-", "http://plain"), `v1`)

	if out, errOut, _ := h1.Minictl("doctor"); strings.Contains(out, "docker-user-rules") || strings.Contains(out, "iptables -I") {
		t.Errorf("doctor says:\n%s%s", out, errOut)
	}

	h2.StopDaemon()
	h2.Daemon("--docker-user-rules=false")
	wantPort(h2, 8080, true)
	wantPort(h2, 8081, true)

	h2.StopDaemon()
	h2.Daemon()
	wantPort(h2, 8081, false)
}

// upgradeDockerUser has a rule in DOCKER-USER that the older release bypasses. The plan says so, and the port closes.
func upgradeDockerUser(t *testing.T) {
	w := newReleases(t)
	h, visitor := start(t, w.l, "host1"), w.l.Host("visitor")
	bypasses := hasServices(h) && !strings.Contains(h.MustMinictl("daemon", "--help"), "docker-user-rules") // the bypass came with services
	if !bypasses {
		t.Log("the older release applies the rules")
		return
	}
	initCluster(h)
	h.MustRun("sh", "-ec", "$0 -N DOCKER-USER; $0 -A DOCKER-USER -i eth0 -j DROP; $0 -I FORWARD -j DOCKER-USER; $0 -P FORWARD DROP", "iptables-nft")
	h.MustMinictl("run", "-d", "--init", "-p", "8080:80", "busybox", "sh", "-c", "echo v1 > /index.html; exec httpd -f -h /")
	awaitPort(t, w.l, visitor, h, 8080, true)

	w.hosts = []*lab.Host{h}
	wantMatch(t, "the plan", w.switchByHand(), `DOCKER-USER.*8080/tcp`)
	awaitPort(t, w.l, visitor, h, 8080, false)
}

// awaitPort waits until a visitor gets the answer v1 at a port of h, or until it no longer does.
func awaitPort(t *testing.T, l *lab.Lab, visitor, h *lab.Host, port uint16, isOpen bool) {
	t.Helper()
	url := "http://" + netip.AddrPortFrom(h.Addr(), port).String()
	l.Eventually(soon, func() error {
		if out, errOut, _ := visitor.Run(t.Context(), "curl", "-sS", "-m", "2", url); (out == "v1\n") != isOpen {
			return errf("%s answers %q %s", url, out, errOut)
		}
		return nil
	})
}

// TestDeployOfAHeldPort publishes a port that something else holds, on the only host that runs containers and then on one of two.
func TestDeployOfAHeldPort(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1 := start(t, l, "host1")
	initCluster(h1)
	hold := func(name, port string) {
		h1.MustMinictl("run", "-d", "--init", "--name", name, "--network", "host", "busybox", "httpd", "-f", "-p", port)
		l.Eventually(soon, func() error {
			if h1.MustRun("ss", "-Hltn", "sport = :"+port) == "" {
				return errf("nothing listens on %s", port)
			}
			return nil
		})
	}
	p := newAppFolder(t, "shop")
	wantFailure := func(port string) {
		t.Helper()
		out := p.run(h1, 1, "minictl deploy")
		wantMatch(t, "the deploy", out, `port `+port+`/tcp is open on no host \(host1: .*httpd \(pid \d+\) holds it.*free the port`)
		if strings.Contains(out, h1.Addr().String()+":"+port) {
			t.Error("the deploy has printed the address")
		}
	}

	hold("first", "8080")
	p.write("compose.yaml", webOnPorts("v1", "8080:80"))
	wantFailure("8080")
	wantFailure("8080")
	h1.MustMinictl("rm", "-f", "first")
	wantMatch(t, "the deploy", p.run(h1, 0, "minictl deploy"), `:8080 `)

	l.Host("third").Witness("--join", h1.Addr().String(), "--token", strings.TrimSpace(h1.MustMinictl("cluster", "token", "-q")))
	l.Eventually(soon, func() error {
		if nodes := h1.MustMinictl("node", "ls", "--format", "{{.Hostname}} {{.Status}}"); !strings.Contains(nodes, "third Ready") {
			return errf("the witness is not among %s", nodes)
		}
		return nil
	})
	hold("second", "8081")
	p.write("compose.yaml", webOnPorts("v2", "8081:80"))
	wantFailure("8081")
	wantMatch(t, "after the rollback", fetch(t, h1, "http://"+h1.Addr().String()+":8080"), `v1`)

	h2 := start(t, l, "host2")
	h2.MustMinictl(joinLine(t, h1.MustMinictl("cluster", "token", "--role", "manager"))...)
	wantMatch(t, "the deploy", p.run(h1, 0, "minictl deploy"), h2.Addr().String()+`:8081 +and on every other host but host1`)
}
