package engine

import (
	"testing"
	"testing/synctest"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

// The step that follows an exit may be the removal of a --rm container. One beside a process that cannot be killed may never end.
func TestStopWaitsForAStepOnlyAfterTheExit(t *testing.T) {
	for now, waits := range map[mobycontainer.ContainerState]bool{mobycontainer.StateExited: true, mobycontainer.StateRunning: false} {
		synctest.Test(t, func(t *testing.T) {
			c, done := &inventory.Container{}, make(chan struct{}, 1)
			c.Edit(func(s *state.Status) { s.State = now })
			c.Op.Lock()
			defer c.Op.Unlock()

			go func() { new(Lifecycle).stayDown(c); done <- struct{}{} }()
			if synctest.Wait(); (len(done) == 0) != waits {
				t.Errorf("%s: waits is not %v", now, waits)
			}
		})
	}
}
