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

// TestStarvedManagers needs a machine that does nothing else, or its hosts get less than their share: see make test-starved.
func TestStarvedManagers(t *testing.T) {
	l := lab.New(t)
	hosts, client := []*lab.Host{start(t, l, "host1")}, l.Host("client")
	line := joinLine(t, hosts[0].MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	for i := 2; i <= 9; i++ {
		h := start(t, l, "host"+itoa(i))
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

	logged, dialled, began := map[*lab.Host]int{}, dials(hosts), time.Now()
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

	dialled = dials(hosts) - dialled
	if t.Logf("the port is open everywhere after %v and %d new connections", time.Since(began), dialled); dialled > 60 {
		t.Error("more than 60")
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

// dials returns how many TCP connections the hosts have begun, by their kernels' count.
func dials(hosts []*lab.Host) (n int) {
	for _, h := range hosts {
		n += h.Dials()
	}
	return n
}
