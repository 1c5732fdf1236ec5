package engine_test

import (
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestOnlyServingReplicasAreForTraefik(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	replica := func(name, enable string) string {
		c := h.AddContainer(t, name)
		c.Spec().Config.Labels = map[string]string{object.LabelService: "s", "traefik.enable": enable}
		c.Update(func(s *state.Status) { s.State = container.StateRunning })
		return c.ID
	}
	old, next, hidden := replica("old", "true"), replica("next", "true"), replica("hidden", "false")

	want := func(when, standby string, err error) {
		t.Helper()
		for _, id := range []string{old, next, hidden} {
			if got := h.Engine.Inspector.ContainerOnStandby(id); err != nil || got != (id == standby) {
				t.Errorf("%s: %s is on standby: %v, %v", when, id, got, err)
			}
		}
	}

	want("none serves", "", nil)
	_, err := h.Backends.Serve(t.Context(), old, &object.Task{Service: "s"})
	want("one serves", next, err)
	_, err = h.Backends.Serve(t.Context(), next, &object.Task{Service: "s"})
	want("both serve", "", err)
	_, err = h.Backends.Withdraw(t.Context(), old)
	want("one is withdrawn", old, err)
}
