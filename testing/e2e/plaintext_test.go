package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestNoPlainTextOnPublicAddresses brings public addresses to an unencrypted cluster on a LAN: by a join, and by a new lease.
func TestNoPlainTextOnPublicAddresses(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2, public := start(t, l, "host1"), start(t, l, "host2"), l.PublicHost("public")
	public.Daemon()
	join := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h2.MustMinictl(join...)

	_, refusal, code := public.Minictl(join...)
	wantMatch(t, "join", itoa(code)+refusal, `(?s)^1.*plain text to public at 203\.0\.113\.11.*7947.*update --encrypt\n.*update --encrypt=false\n$`)
	wantMatch(t, "init", public.MustMinictl("cluster", "init", "--advertise-addr", "eth0"),
		`The cluster is encrypted, because 203\.0\.113\.11 is a public address.* 7947`)

	h1.MustMinictl("network", "create", "-d", "overlay", "ov")
	h1.MustMinictl("run", "-d", "--name", "box1", "--network", "ov", "busybox", "sleep", "600")
	h2.MustMinictl("run", "-d", "--name", "box2", "--network", "ov", "busybox", "sleep", "600")
	h1.MustMinictl("exec", "box1", "ping", "-c1", "-W5", "box2")

	const leased = "203.0.113.50"
	h2.MustRun("sh", "-ec", "ip -4 address flush dev eth0; ip address add "+leased+"/24 dev eth0; ip route add default dev eth0")
	awaitPrinted(l, h1, "cluster status", `(?s)host2 has a public address, and the cluster is not encrypted.*minictl cluster update --encrypt\n`)
	l.Eventually(soon, func() error {
		const listTunnels = `for ns in /run/netns/1-*; do bridge -n ${ns##*/} fdb; done`
		for _, h := range []*lab.Host{h1, h2} {
			if rows := h.MustRun("sh", "-c", listTunnels); strings.Contains(rows, " dst ") {
				return errf("%s still sends VXLAN:\n%s", h.Name(), rows)
			}
		}
		if rules := h1.MustRun("nft", "list", "table", "inet", "minictl"); strings.Contains(rules, leased) {
			return errf("host1 accepts VXLAN from the public address:\n%s", rules)
		}
		return nil
	})
	out, _, _ := h1.Minictl("doctor")
	wantMatch(t, "doctor", out, `host1 - host2 +failed: plain-text-refused`)

	h1.MustMinictl("cluster", "update", "--encrypt")
	awaitPing(t, l, h1, "box1", "box2")
}
