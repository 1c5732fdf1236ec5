package e2e

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// upgradeBehindFirewalls has two hosts whose firewalls the published ports have bypassed so far.
func upgradeBehindFirewalls(t *testing.T) {
	w := newPackagedUpgrade(t)
	h1, h2, h3 := w.hosts[0], w.hosts[1], w.hosts[2]
	h1.MustMinictl("service", "create", "-q", "--name", "web", "-p", "8080:80", "httpd")
	h2.MustMinictl("run", "-d", "--name", "solo", "-p", "8081:80", "-p", "127.0.0.1:8082:80", "httpd")
	denyAllButCluster(h2)
	denyAllButCluster(h3)
	sh(h3, "nft add rule inet mine input ip saddr 198.51.100.7 tcp dport 8080 accept")

	connect := func(h *lab.Host, port uint16) error {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		conn, err := w.laptop.Dial(ctx, "tcp", netip.AddrPortFrom(h.Addr(), port).String())
		if err != nil {
			return err
		}
		return conn.Close()
	}
	wantAnswers := func() {
		t.Helper()
		w.l.Eventually(patient, func() error { return connect(h2, 8080) })
		w.l.Eventually(patient, func() error { return connect(h2, 8081) })
		w.l.Eventually(patient, func() error { return connect(h3, 8080) })
	}
	wantAnswers()

	w.clusterUpgrade(1, `obey it:\n  - On host2, nft will close 8080/tcp of a service\n  - On host2, nft will close 8081/tcp of solo\n`+
		`  - On host3, nft will close 8080/tcp of a service to some sources\n--open-firewall.*nothing was changed: add --open-firewall`)
	w.installByHand(h2)
	out, errOut, code := h2.Run(t.Context(), w.withSystemd("/usr/bin/minictl", "daemon", "switch", "--yes")...)
	wantMatch(t, "daemon switch", out+errOut, `(?s)nft will close 8081/tcp of solo.*nothing was changed: add --open-firewall`)
	if code != 1 {
		t.Fatalf("daemon switch: exit code %d", code)
	}

	w.clusterUpgrade(0, `All 3 hosts run`, "--open-firewall")
	w.awaitRelease(w.next, w.hosts...)
	wantAnswers()
	wantMatch(t, "host2's settings", sh(h2, "cat /etc/minictl/daemon.json"), `"text",\s+"open-firewall": \[\s+"8080/tcp",\s+"8081/tcp"\s+\]`)
	wantMatch(t, "host1's settings", sh(h1, "cat /etc/minictl/daemon.json"), "^"+userSettings+"\n$")
}
