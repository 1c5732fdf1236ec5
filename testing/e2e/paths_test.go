package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestPathsAreVisible has a public host, one behind 1:1 NAT and one behind a router. It checks what node ls, cluster status and
// doctor say of sound paths, of a blocked tunnel port and of a narrow link, and that doctor's commands cure them.
func TestPathsAreVisible(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	flat := l.Router("flat")
	public, cloud, home := l.PublicHost("public"), l.CloudHost("cloud"), flat.Host("home")
	for _, h := range []*lab.Host{public, cloud, home} {
		h.Daemon()
	}

	// says waits, since the paths' figures follow a change by seconds.
	says := func(h *lab.Host, command string, code int, pattern string) []string {
		t.Helper()
		var found []string
		l.Eventually(patient, func() error {
			out, errOut, got := h.Minictl(strings.Fields(command)...)
			if found = regexp.MustCompile(pattern).FindStringSubmatch(out); found == nil || got != code {
				return errf("%s on %s: exit %d, want %d and %s:\n%s%s", command, h.Name(), got, code, pattern, out, errOut)
			}
			return nil
		})
		return found
	}

	join := joinLine(t, public.MustMinictl("cluster", "init", "--encrypt=false"))
	cloud.MustMinictl(append(join, "--advertise-addr", cloud.PublicAddr().String())...)
	says(cloud, "doctor", 0, `^cloud - public  ok: packets of 1500 bytes, not encrypted, direct, [\d.]+ ms, \d+% loss\ncontainers +ok: .*\n\n`+
		`Nothing is wrong\.\n\nNote: .* not encrypted, and cloud and public have `)
	says(cloud, "cluster status", 0, `not encrypted, and cloud and public have .*\n +minictl cluster update --encrypt\n`)

	// The tunnel that exists survives a firewall such as ufw's. The next host finds the port closed.
	public.MustMinictl("cluster", "update", "--encrypt")
	cloud.MustRun("sh", "-c", "iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT; iptables -A INPUT -p udp --dport 7947 -j DROP")
	home.MustMinictl(joinLine(t, public.MustMinictl("cluster", "token", "--role", "worker"))...)

	says(cloud, "node ls", 0, `PATH\n.* cloud .*\n.* home .* encrypted, via public, [\d.]+ ms, \d+% loss\n.* public .* encrypted, direct, `)
	cure := says(public, "doctor", 1, `\n\nContainer traffic between hosts is blocked\.\ncloud drops container traffic from home: UDP port 7947 is blocked by chain INPUT .* `+
		`a detour through public\.\nType on cloud:\n\n +(.*)\n$`)
	cloud.MustRun("sh", "-c", cure[1])
	says(public, "doctor", 0, `^(.* ok: packets of 1500 bytes, encrypted, direct, .*\n){3}containers +ok: .*\n\nNothing is wrong`)

	l.PathMTU(flat, 1400)
	cure = says(home, "doctor", 2, `\n\nLarge packets between hosts are lost\.\nThe path between home, .* larger than about 13\d\d bytes.*\nType on \w+:\n\n +minictl (cluster update .*)\n$`)
	public.MustMinictl(strings.Fields(cure[1])...)
	says(cloud, "doctor", 0, `^(.* ok: packets of 13\d\d bytes, encrypted, direct, .*\n){3}containers +ok: .*\n\nNothing is wrong`)
}
