package supervisor

import (
	"errors"
	"os"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// leaveProxyOfAnotherProtocol leaves a proxy running as protocol 7 did, which wrote no protocolFile.
func (h *host) leaveProxyOfAnotherProtocol() *process {
	h.route("web", "http://a.test:80")
	h.boot("v1")
	p := h.awaitProxy()
	h.stop()
	h.expectCalls("v1 has 1 routes", "v1 listens")

	if err := os.Remove(protocolFile(h.dir, p.Labels[api.LabelEdgeProxy])); err != nil {
		h.t.Fatal(err)
	}
	return p
}

func TestProxyOfAnotherProtocolGetsNoTable(t *testing.T) {
	for _, version := range []string{"v2", "v1"} {
		t.Run(version, func(t *testing.T) {
			h := newHost(t)
			old := h.leaveProxyOfAnotherProtocol()

			h.route("other", "http://b.test:80")
			h.boot(version)
			h.await("the replacement", func(State) bool { return h.find(old.ID) == nil })
			h.awaitProxy()
			h.expectCalls(version+" has 2 routes", version+" listens", "v1 retires")
		})
	}
}

func TestFrozenProxyServesUntilARouteIsRestricted(t *testing.T) {
	h := newHost(t)
	old := h.leaveProxyOfAnotherProtocol()

	h.startResults = make(chan error)
	h.boot("v2")
	failStartAfter := func(routes string, count int) {
		t.Helper()
		h.route("other", routes)
		h.await("the routes are known", func(State) bool {
			h.supervisor.mu.Lock()
			defer h.supervisor.mu.Unlock()
			return h.supervisor.clusterState != nil && len(h.supervisor.clusterState.routes) == count
		})
		<-h.supervisor.requestPush()
		for range 2 { // the second start follows all that the first failure causes
			h.startResults <- errors.New("the disk is full")
		}
	}

	failStartAfter("http://b.test:80", 2)
	h.expectCalls()

	failStartAfter("http://b.test:80 http://b.test/admin:80,allow=192.0.2.0/24", 3)
	h.expectCalls("v1 retires")
	h.await("its end", func(State) bool { return !old.listens })
}
