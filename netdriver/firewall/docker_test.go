package firewall

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// TestBesideDocker has docker on the same host, which forwards nothing that it does not know: containers' packets pass as if
// they were alone, docker's containers stay as closed as docker has them, and its rules are whole when ours go.
func TestBesideDocker(t *testing.T) {
	l := newLab(t)
	l.bridge("docker0", "172.17.0.1/16")
	l.endpoint("d1", "docker0", "172.17.0.2/16", "172.17.0.1")
	l.serve("c1", "tcp", ":80")
	l.serve("d1", "tcp", ":80")
	l.serve("client", "tcp", ":80")
	l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{port("tcp", "", 8080, "172.18.0.2:80", "br-a")}))
	if out, err := netdrivertest.Run("", "nft", dockerRules); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	docker := l.run("nft -s list table ip filter")
	l.expect(t, "timeout", func() string { return l.ask("c1", "tcp", "192.0.2.9:80") })

	if diff, err := l.fw.Repair(t.Context()); diff != "" || err != nil {
		t.Errorf("repaired %q, %v", diff, err)
	}

	for _, c := range []struct{ from, to, want string }{
		{"c1", "192.0.2.9:80", "client saw 192.0.2.1"},
		{"client", "192.0.2.1:8080", "c1 saw 192.0.2.9"},
		{"c1", "172.17.0.2:80", "timeout"},
		{"d1", "172.18.0.2:80", "timeout"},
	} {
		l.expect(t, c.want, func() string { return l.ask(c.from, "tcp", c.to) })
	}

	if blocks, err := l.fw.Blocks(t.Context()); len(blocks) != 0 || err != nil {
		t.Errorf("%v, %v", blocks, err)
	}
	if rules := l.run("iptables -S FORWARD"); !strings.Contains(rules, "-j DOCKER-USER\n-A FORWARD -j MINICTL\n") {
		t.Errorf("iptables, which docker uses, reads\n%s", rules)
	}
	l.run("iptables -C MINICTL -i br-a -j ACCEPT")

	written := l.run("nft -s -a list table ip filter")
	if _, err := l.fw.Repair(t.Context()); err != nil {
		t.Error(err)
	}
	if again := l.run("nft -s -a list table ip filter"); again != written {
		t.Errorf("written again without need:\n%s", again)
	}
	for _, b := range []Bridge{bridgeA, bridgeGW, bridgeInt} {
		l.ok(l.fw.RemoveBridge(t.Context(), b.Interface))
	}
	if left := l.run("nft -s list table ip filter"); left != docker {
		t.Errorf("docker's table is\n%s, was\n%s", left, docker)
	}
}

// restrictedDocker is Docker's table on a host whose administrator has closed the published port 8080 to the outside.
const restrictedDocker = `*filter
:FORWARD DROP [0:0]
:DOCKER-USER - [0:0]
-A FORWARD -j DOCKER-USER
-A FORWARD -i docker0 -j ACCEPT
-A DOCKER-USER -i pclient -p tcp -m conntrack --ctorigdstport 8080 -j DROP
-A DOCKER-USER -j RETURN
COMMIT
`

// newPublishingLab has a container with the published ports 8080 and 8081, and returns a function that checks the client's answer.
func newPublishingLab(t *testing.T) (l *lab, expect func(port, want string)) {
	l = newLab(t)
	l.run("ip route add default via 192.0.2.9")
	l.serve("c1", "tcp", ":80")
	l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{port("tcp", "", 8080, "172.18.0.2:80", "br-a"), port("tcp", "", 8081, "172.18.0.2:80", "br-a")}))
	return l, func(port, want string) {
		t.Helper()
		l.expect(t, want, func() string { return l.ask("client", "tcp", "192.0.2.1:"+port) })
	}
}

func TestDockerUserRulesApply(t *testing.T) {
	const open, closed = "c1 saw 192.0.2.9", "timeout"
	for _, iptables := range []string{"iptables-nft", "iptables-legacy"} {
		t.Run(iptables, func(t *testing.T) {
			t.Parallel()
			l, expect := newPublishingLab(t)
			l.load(iptables+"-restore -w", restrictedDocker)
			original := l.run(iptables + " -w -S")
			l.repair()
			expect("8081", open)
			expect("8080", closed)

			// Docker restarts: it deletes its jump, and inserts it at the top.
			l.run(iptables + " -w -D FORWARD -j DOCKER-USER")
			l.repair()
			expect("8081", open)
			l.run(iptables + " -w -I FORWARD -j DOCKER-USER")
			expect("8080", closed)

			// A script leaves the jumps in the wrong order.
			l.run(iptables + " -w -D FORWARD -j DOCKER-USER")
			l.run(iptables + " -w -I FORWARD 2 -j DOCKER-USER")
			l.repair()
			expect("8081", open)
			expect("8080", closed)

			// A general denial is no fault to report, and open-firewall leaves it in force.
			l.run(iptables + " -w -I DOCKER-USER -i pclient -j DROP")
			if blocks, err := l.fw.Blocks(t.Context()); len(blocks) != 0 || err != nil {
				t.Errorf("%v, %v", blocks, err)
			}
			l.fw.OpenHostFirewall(testPorts)
			l.repair()
			expect("8081", closed)
			l.run(iptables + " -w -D DOCKER-USER 1")

			l.ok(newFirewall(t).Sync(t.Context())) // as daemon --cleanup does
			if got := l.run(iptables + " -w -S"); got != original {
				t.Errorf("after the removal:\n%s\nwant:\n%s", got, original)
			}
		})
	}
}

func TestBypassDockerUser(t *testing.T) {
	const open, closed = "c1 saw 192.0.2.9", "timeout"
	l, expect := newPublishingLab(t)
	setBypass := func(bypass bool) {
		l.fw.BypassDockerUser(bypass)
		l.repair()
	}

	l.load("iptables-nft-restore", restrictedDocker)
	setBypass(true)
	expect("8080", open)
	setBypass(false)
	expect("8081", open)
	expect("8080", closed)
	setBypass(true)
	expect("8080", open)
}
