package apps

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const keptServers = `redis-server --daemonize yes --protected-mode no --dir /data
PATH=$PATH:$(echo /usr/lib/postgresql/*/bin)
initdb --no-sync -D /data/pg && echo host all all all trust >>/data/pg/pg_hba.conf
postgres -D /data/pg -h '*' -k /tmp -c cluster_name=$HOSTNAME &
exec python3 /kept.py serve`

// TestClientLibraries switches a server's host off under a Redis pool, a blocked worker, a subscriber, a gRPC channel and libpq.
func TestClientLibraries(t *testing.T) {
	tier.Release(t, "test-apps")
	s := newSite(t, "web/patroni")
	script := "type=bind,ro,dst=/kept.py,src=" + abs(t, "testdata/kept.py")
	s.minictl("network", "create", "-d", "overlay", "--attachable", "shop")
	s.minictl("service", "create", "-q", "--name", "server", "--network", "shop", "--init", "--mount", script, "--constraint", "node.hostname==host2",
		"--health-cmd", "redis-cli get name | grep .", "--health-start-period", "5m", "--health-start-interval", "500ms", "patroni", "sh", "-c", keptServers)
	s.minictl("service", "update", "-d", "--constraint-rm", "node.hostname==host2", "--constraint-add", "node.hostname!=host3", "server")
	s.minictl("run", "-d", "--init", "--name", "clients", "--network", "shop", "--mount", script, "patroni", "python3", "-u", "/kept.py", "follow")

	awaitServedBy := func(h *lab.Host) time.Duration {
		var replica string
		s.Eventually(patient, func() error {
			if replica = strings.TrimSpace(h.MustMinictl("ps", "-q", "-f", "health=healthy")); replica == "" {
				return fmt.Errorf("%s has no healthy replica", h.Name())
			}
			return nil
		})

		ready := time.Now()
		s.Eventually(patient, func() error {
			const clients = 5
			if log := s.minictl("logs", "clients"); strings.Count(log, replica) != clients {
				return fmt.Errorf("%s does not serve all clients:\n%s", replica, log)
			}
			return nil
		})
		return time.Since(ready)
	}

	awaitServedBy(s.hosts[1])
	s.hosts[1].Halt()
	t.Logf("all are served %.1f s after the replacement is ready", awaitServedBy(s.hosts[0]).Seconds())
	t.Log(s.minictl("logs", "--timestamps", "clients"))
}
