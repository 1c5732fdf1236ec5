package e2e

import (
	"net/http"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const healthURL = "http://any.test/.well-known/minictl/health"

// wantHealthy also makes the visitor a load balancer in the host's eyes, by checking twice.
func (s *site) wantHealthy(h *lab.Host, when string) {
	s.t.Helper()
	for range 2 {
		a, err := s.get(h.Addr(), healthURL)
		if err != nil || a.StatusCode != http.StatusOK {
			s.t.Fatalf("%s the health check of %s gives %q, %v", when, h.Name(), a.text, err)
		}
	}
}

// awaitDrain expects a host to fail its health check, and to serve the shop after that.
func (s *site) awaitDrain(h *lab.Host, url string) {
	s.t.Helper()
	s.await(h.Addr(), healthURL, http.StatusServiceUnavailable)
	if a, err := s.get(h.Addr(), url); err != nil || a.StatusCode != http.StatusOK {
		s.t.Fatalf("while %s drains, the shop gives %q, %v", h.Name(), a.text, err)
	}
}

func TestHealthCheckFailsBeforeAShutdown(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	s := &site{t: t, l: l, visitor: l.Client("visitor")}
	h := s.add()
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	s.create(h, "web", "--route http://"+shopName+":8000")
	s.await(h.Addr(), "http://"+shopName, http.StatusOK)

	h.StopDaemon()
	s.wantHealthy(h, "without a daemon")
	h.RestartDaemon()
	s.wantHealthy(h, "after a restart of the daemon")

	halt := h.Start(built(t, "minictl"), "daemon", "--halt")
	s.awaitDrain(h, "http://"+shopName)
	if code, err := halt.Wait(patient); code != 0 || err != nil {
		t.Errorf("the halt ends with %d, %v: %s", code, err, halt.Output())
	}
}

func TestHealthCheckFollowsMembership(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	s := newSite(t, ninetyDays)
	h1, h2, worker := s.encrypted()
	leaving, removed := s.add(), s.add()
	joinServingWorker(t, h1, leaving)
	joinServingWorker(t, h1, removed)
	s.create(h1, "web", "--constraint node.hostname==host1 --route "+shopName+":8000,issuer=cluster")
	s.roots.AppendCertsFromPEM([]byte(h1.MustMinictl("route", "ca")))
	s.certificate(s.hosts...)

	s.wantHealthy(leaving, "at first")
	leaving.Start(built(t, "minictl"), "cluster", "leave")
	s.awaitDrain(leaving, shopURL)
	s.awaitClosed(leaving)

	h1.MustMinictl("node", "rm", "--force", removed.Name())
	s.await(removed.Addr(), healthURL, http.StatusServiceUnavailable)

	s.wantHealthy(h2, "at first")
	h1.MustMinictl("node", "update", "--label-add", "io.minictl.edge=false", h2.Name())
	s.awaitDrain(h2, shopURL)
	s.awaitClosed(h2)

	h1.Halt()
	s.await(worker.Addr(), shopURL, http.StatusServiceUnavailable)
	s.wantHealthy(worker, "without a quorum")
}
