package networks_test

import (
	"context"
	"errors"
	"testing"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// interruptedOverlay has its caller give up in the middle of each Join. Like a real driver, it then drops the endpoint.
type interruptedOverlay struct {
	hosttest.Overlay
	giveUp         func()
	joins, dropped int
}

func (o *interruptedOverlay) Join(ctx context.Context, _ netdriver.Network, _ netdriver.Endpoint, _ netdriver.Sandbox) (netdriver.Attachment, error) {
	o.joins++
	o.giveUp()
	if ctx.Err() != nil {
		o.dropped++
	}
	return netdriver.Attachment{}, ctx.Err()
}

func TestStopDuringARepairKeepsTheEndpoint(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	driver := &interruptedOverlay{giveUp: stop}
	h := hosttest.New(t, memstore.New(), "a")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Overlay = driver })

	n := &catalog.Network{ID: state.NewID(), Name: "ov", Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal}
	repair := func() error {
		return h.Networks.Attachments.Rejoin(ctx, n, &state.Endpoint{ID: state.NewID(), NetworkID: n.ID}, netdriver.Sandbox{})
	}
	if err := repair(); err != nil {
		t.Errorf("the repair that had begun: %v", err)
	}
	if err := repair(); !errors.Is(err, context.Canceled) {
		t.Errorf("the next repair: %v", err)
	}
	if driver.joins != 1 || driver.dropped != 0 {
		t.Errorf("%d joins have dropped %d endpoints, want 1 and 0", driver.joins, driver.dropped)
	}
}
