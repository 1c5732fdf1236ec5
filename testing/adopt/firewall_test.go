package adopt

import (
	"testing"

	"github.com/minictl/minictl/testing/tier"
)

// TestFirewall moves a project whose port has bypassed the host's firewall, and that a rule for Docker's bridges protects.
func TestFirewall(t *testing.T) {
	tier.Release(t, "test-adopt")
	t.Parallel()
	s := newNotesServer(t)
	s.want(s.sh("minictl adopt --dry-run | grep -c firewall || true"), `^0$`)

	s.sh("iptables -A INPUT -i eth0 -p tcp --syn -j DROP && iptables -I DOCKER-USER -s 198.51.100.7 -o br-+ -j DROP")
	s.want(s.starts(), `^docker$`)
	s.want(s.fails("minictl adopt --yes --open-firewall"),
		`will close 8080/tcp of notes-notes-1`, `matching:\n  - iptables -t filter -A DOCKER-USER .* -o br-\+ -j DROP\nWhat`, `add --accept-stale-rules`)
	s.want(s.fails("minictl adopt --yes --accept-stale-rules"), `add --open-firewall`)

	terminal := s.TTY(s.shell("minictl adopt")...)
	for _, step := range [][2]string{{"protect or admit", "y"}, {"Open these ports", "no"}, {"Visitors of notes", "n"}} {
		terminal.Expect(step[0], patient)
		terminal.Type(step[1] + "\r")
	}
	terminal.Expect("nothing was changed", patient)
	s.want(s.starts(), `^docker$`)

	s.sh("minictl adopt --yes --accept-stale-rules --open-firewall")
	s.want(s.starts(), `^docker minictl$`)
	s.want(s.sh("cat /etc/minictl/daemon.json"), `"8080/tcp"`)
}
