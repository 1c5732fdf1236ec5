package apps

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// useBackups gives a host restic, and types backup init there.
func (s *shop) useBackups() {
	s.hosts[0].MustRun("sh", "-ec", `mount -t tmpfs -o mode=755 none /usr/local/bin; ln -s "$0" /usr/local/bin`, abs(s.t, "../../bin/restic"))
	s.write("backup.env", "RESTIC_PASSWORD=a-long-random-password\n")
	s.shell(0, "minictl backup init $PWD/repository --env-file backup.env")
}

// TestShopAfterLosses types what docs/backup.md says after the loss of the database's host, and of all servers.
func TestShopAfterLosses(t *testing.T) {
	tier.Release(t, "test-apps")
	t.Parallel()
	s := newShop(t, 3)
	wantServed := func(products int) {
		t.Helper()
		s.browser.CloseIdleConnections()
		_, err := s.products(http.MethodPost)
		s.must(err)
		s.Eventually(patient, func() error {
			if page, err := s.products(http.MethodGet); page != fmt.Sprintf(`{"count": %d, "waiting": 0}`, products) {
				return fmt.Errorf("want %d products, all seen by the worker: %s, %w", products, page, err)
			}
			return nil
		})
		s.wantMatch(s.shell(0, "minictl compose exec -T web sh -c 'find /uploads -type f | wc -l'"), fmt.Sprintf("^%d$", products))
	}
	wantServed(1)
	s.shell(0, "for v in db uploads queue; do minictl volume copy shop_$v; done")

	name := s.minictl("service", "ps", "--format", "{{.Node}}", "shop_db")
	i := slices.IndexFunc(s.hosts, func(h *lab.Host) bool { return h.Name() == name })
	s.hosts[i].Halt()
	s.hosts = slices.Delete(s.hosts, i, i+1)
	s.awaitAlert("minictl node evacuate " + name)
	out := s.shell(0, "echo y | minictl node evacuate "+name)
	t.Log(out)
	s.wantMatch(out, `Visitors now get:\n.*200 OK`)
	wantServed(2)

	s.minictl("node", "rm", name)
	s.useBackups()
	s.shell(0, "minictl backup now")
	for _, h := range s.hosts {
		h.Halt()
	}

	s.hosts = []*lab.Host{s.Host("new1")}
	s.hosts[0].Daemon()
	s.minictl("cluster", "init", "--advertise-addr", "eth0")
	s.useBackups()
	t.Log(s.shell(0, "echo y | minictl backup restore"))
	wantServed(3)
}
