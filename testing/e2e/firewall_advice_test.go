package e2e

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// denyAllButCluster gives a host a firewall that lets in only ssh and the cluster's ports.
func denyAllButCluster(h *lab.Host) {
	h.MustRun("nft", `table inet mine { chain input { type filter hook input priority 0; policy drop;
		ct state established,related accept; iif lo accept; meta l4proto { icmp, ipv6-icmp } accept;
		meta l4proto { tcp, udp } th dport { 22, 80, 443, 4789, 7946-7947 } accept; }; }`)
}

// TestAdviceOnClosedPorts checks that each command that publishes a port says how to open it, and that this works.
func TestAdviceOnClosedPorts(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	laptop := l.Client("laptop")
	denyAllButCluster(h2)
	app := newAppFolder(t, "shop")
	app.write("compose.yaml", `services: {web: {image: httpd, ports: ["8084:80"], deploy: {update_config: {monitor: 100ms}}}}`)

	wantSilence := func(h *lab.Host, line string) {
		t.Helper()
		if out := app.run(h, 0, line); strings.Contains(out, "firewall of") || strings.Contains(out, "cannot reach") {
			t.Errorf("%s:\n%s", line, out)
		}
	}
	wantAdvice := func(h *lab.Host, code int, line, pattern string) (cure string) {
		t.Helper()
		out := app.run(h, code, line)
		wantMatch(t, line, out, pattern)
		return regexp.MustCompile(`nft insert.*`).FindString(out)
	}

	wantSilence(h1, "minictl run -d -p 8080:80 httpd")
	wantSilence(h2, "minictl run -d -p 127.0.0.1:8080:80 httpd")
	attached := h2.MinictlTTY("run", "-it", "--rm", "-p", "8081:80", "busybox", "head", "-n", "1")
	attached.Expect("cannot reach 8081/tcp", patient)
	attached.Type("\r")
	sh(h2, wantAdvice(h2, 0, "minictl run -d --name one -p 8082:80 httpd", `cannot reach 8082/tcp of one`))
	l.Eventually(soon, func() error {
		conn, err := laptop.Dial(t.Context(), "tcp", netip.AddrPortFrom(h2.Addr(), 8082).String())
		if err != nil {
			return err
		}
		return conn.Close()
	})

	wantAdvice(h1, 0, "minictl service create -d --name api -p 8083:80 httpd", `8083/tcp of api, because of the firewall of host2\.`)
	wantAdvice(h1, 0, "minictl service update -q --update-monitor 100ms --publish-add 5353:53/udp api", `cannot reach 5353/udp of api, because`)
	wantAdvice(h1, 0, "minictl deploy", `8084/tcp of shop.web, because of the firewall of host2\.`)
	wantSilence(h1, "minictl deploy && minictl cluster status")

	cure := wantAdvice(h1, 0, "minictl doctor", `(?s)firewall of host2 closes 8083/tcp of api, 5353/udp of api,\s+8084/tcp`)
	wantAdvice(h1, 2, "minictl doctor api", `firewall of host2 closes 8083/tcp of api to`)
	sh(h2, cure)
	wantSilence(h1, "minictl doctor api")

	app.write("compose.yaml", `services: {web: {image: httpd, ports: ["`+h2.Addr().String()+`:8085:80"], deploy: {update_config: {monitor: 100ms}}}}`)
	wantAdvice(h2, 0, "minictl deploy -p bound", `8085/tcp of bound.web, because of the firewall of host2\.`)
}
