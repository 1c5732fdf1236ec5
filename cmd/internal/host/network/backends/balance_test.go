package backends_test

import (
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver/balance"
)

// After a power cut, containers are recorded as running until each one's turn comes, but their sandboxes are gone.
func TestUpdateSkipsLostSandboxes(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Balancer = balance.New() })

	ctr := h.AddContainer(t, "web.1")
	runs(ctr, "10.0.0.5")
	ctr.Update(func(s *state.Status) { s.SandboxPath = filepath.Join(t.TempDir(), "gone") })

	if _, err := h.Backends.Serve(t.Context(), ctr.ID, webTask()); err != nil {
		t.Error(err)
	}
	if err := h.Backends.UpdateNetworks(t.Context(), []string{"n1"}); err != nil {
		t.Error(err)
	}
}
