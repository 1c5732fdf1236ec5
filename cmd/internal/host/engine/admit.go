package engine

import (
	"context"
	"errors"
	"time"

	"github.com/minictl/minictl/cmd/internal/host/storage/writers"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// admitPause is the interval at which a start looks again at a container that has only just started on the same storage.
	admitPause = 100 * time.Millisecond
	// admitTimeout ends that wait if such containers keep coming. Starts on one folder take turns, so it must suffice for all
	// containers of a host that boots.
	admitTimeout = 30 * writers.StartupTime
)

// admit asks whether a container may start on its storage, and waits while it is too early to tell.
func (lc *Lifecycle) admit(
	ctx context.Context, s *container.Spec, terms volume.MountRequirements,
) (warnings []string, err error) {
	deadline := time.Now().Add(admitTimeout)
	for {
		warnings, err = lc.volumes.Runs.Admit(ctx, s, terms)
		busy, isBusy := errors.AsType[*volume.BusyError](err)
		isUndecided := isBusy && busy.Kind == volume.Undecided
		if !isUndecided || lc.halting.Load() || time.Now().After(deadline) || !wait.Sleep(ctx, admitPause) {
			return warnings, err
		}
	}
}
