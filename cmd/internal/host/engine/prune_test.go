package engine_test

import (
	"context"
	"errors"
	"testing"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestInterruptedPruneBeginsNoRemoval(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "once")
	ctr.Edit(func(s *state.Status) { s.State = mobycontainer.StateExited })

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	report, err := h.Engine.Lifecycle.ContainersPrune(ctx, api.Filters{})
	if !errors.Is(err, context.Canceled) || len(report.ContainersDeleted) > 0 || ctr.Status().State != mobycontainer.StateExited {
		t.Errorf("prune: %v; it has deleted %v, and the container is %s", err, report.ContainersDeleted, ctr.Status().State)
	}
}
