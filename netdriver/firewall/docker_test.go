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
	if rules := l.run("iptables -S DOCKER-USER"); !strings.Contains(rules, "-A DOCKER-USER -j MINICTL") {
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
