//go:build starved

package e2e

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/testing/lab"
)

var share = flag.Int("share", 4, "the percent of a core that each host of TestStarvedManagers gets")

// maxHandshakes lets the leader fill its pools of raft connections, with up to four to each of eight followers.
const maxHandshakes = 32

// TestStarvedManagers needs a machine that does nothing else, or its hosts get less than their share: see make test-starved.
func TestStarvedManagers(t *testing.T) {
	l := lab.New(t)
	hosts, client := []*lab.Host{start(t, l, "host1")}, l.Host("client")
	countHandshakes(hosts[0])
	line := joinLine(t, hosts[0].MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	for i := 2; i <= 9; i++ {
		h := start(t, l, "host"+itoa(i))
		countHandshakes(h)
		h.MustMinictl(line...)
		hosts = append(hosts, h)
	}

	l.Eventually(time.Minute, func() error {
		voters := 0
		for _, n := range statusOf(t, hosts[0]).Nodes {
			if n.Role == "voter" {
				voters++
			}
		}
		if voters < raft.MaxVoters {
			return errf("%d of %d voters are chosen", voters, raft.MaxVoters)
		}
		return nil
	})

	before := handshakes(hosts)
	if before == 0 {
		t.Fatal("the handshakes of the joins were not counted")
	}

	logged, began := map[*lab.Host]int{}, time.Now()
	for _, h := range hosts {
		h.Throttle(*share)
		logged[h] = len(h.Running().Output())
	}

	hosts[0].MustMinictl("service", "create", "--detach", "--name", "web", "-p", "8080:80", "httpd")
	for _, h := range hosts {
		l.Eventually(10*time.Minute, func() error {
			if _, said, code := client.Run(deadline(), "busybox", "timeout", "2", "busybox", "wget", "-qO-", fmt.Sprintf("http://%s:8080", h.Addr())); code != 0 {
				return errf("the port of %s: %s", h.Name(), said)
			}
			return nil
		})
	}

	added := handshakes(hosts) - before
	t.Logf("the port is open everywhere after %v and %d handshakes", time.Since(began), added)
	if added > maxHandshakes {
		t.Errorf("more than %d handshakes", maxHandshakes)
	}

	for _, h := range hosts {
		for line := range strings.Lines(h.Running().Output()[logged[h]:]) {
			if strings.Contains(line, "member is down") || strings.Contains(line, "new leader") || strings.Contains(line, "no leader") {
				t.Errorf("%s: %s", h.Name(), line)
			}
		}
		h.Throttle(100)
	}
}

// countHandshakes has a host's kernel count the TLS ClientHellos that it sends to other members. A count of TCP connections would
// depend on how long the test takes, because doctor probes every member's port on a schedule.
func countHandshakes(h *lab.Host) {
	h.MustRun("nft", `add table inet handshakes
		add chain inet handshakes out { type filter hook output priority 0; }
		add rule inet handshakes out tcp dport 7946 @ih,0,24 0x160301 counter`)
}

// handshakes returns the sum of the hosts' counters.
func handshakes(hosts []*lab.Host) int {
	sum := 0
	for _, h := range hosts {
		sum += h.CountedPackets("handshakes")
	}
	return sum
}
