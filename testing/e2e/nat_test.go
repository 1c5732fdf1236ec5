package e2e

import (
	"net/netip"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestCloudsWithNAT is a cluster without encryption on two hosts behind 1:1 NAT, whose interfaces have Tailscale's MTU.
func TestCloudsWithNAT(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2, home := l.CloudHost("cloud1"), l.CloudHost("cloud2"), l.Router("flat").Host("home")
	home.Daemon()
	for _, h := range []*lab.Host{h1, h2} {
		h.MustRun("ip", "link", "set", "eth0", "mtu", "1280")
		h.Daemon()
		loadImages(t, h)
	}

	out := h1.MustMinictl("cluster", "init", "--encrypt=false", "--advertise-addr", h1.PublicAddr().String())
	wantMatch(t, "init", out, "No interface has the address "+h1.PublicAddr().String()+": this host listens on "+h1.Addr().String())
	wantMatch(t, "join", h2.MustMinictl(joinLine(t, out)...), "advertises "+h2.PublicAddr().String())

	_, refused, _ := home.Minictl(joinLine(t, out)...)
	wantMatch(t, "a home", refused, `cloud1 cannot reach home, which is behind NAT.* port 7946.*cluster update --encrypt`)
	wantMatch(t, "members", h1.MustMinictl("node", "ls", "--format", "{{.Hostname}}"), `^cloud1\ncloud2\n$`)

	_, refused, _ = h1.Minictl("network", "create", "-d", "overlay", "--ipv6", "six")
	wantMatch(t, "IPv6", refused, `too small for IPv6.* to 1330 or more`)

	h1.MustMinictl("network", "create", "-d", "overlay", "ov")
	h2.MustMinictl("run", "-d", "--name", "box", "--network", "ov", "busybox", "sleep", "600")
	h1.MustMinictl("service", "create", "--name", "web", "--network", "ov", "-p", "8080:80", "--constraint", "node.hostname==cloud1", "httpd")

	reached := func() error {
		for _, url := range []string{"http://web/", "http://" + h2.Addr().String() + ":8080/"} {
			if _, stderr, code := h2.Minictl("exec", "box", "timeout", "2", "wget", "-qO-", url); code != 0 {
				return errf("%s: %s", url, stderr)
			}
		}
		return nil
	}
	l.Eventually(soon, reached)
	wantMatch(t, "a forwarded port", fetch(t, home, "http://"+h2.PublicAddr().String()+":8080/"), "It works!")

	h2.Renumber(netip.MustParseAddr("203.0.113.200"))
	l.Eventually(patient, reached)
}
