package inventory

import (
	"context"
	"testing"
	"testing/synctest"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/container"
)

func TestWaitEndsWithItsClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctr := &Container{status: state.Status{Status: container.Status{State: mobycontainer.StateRunning}}}
		ctx, cancel := context.WithCancel(t.Context())
		ctr.Wait(ctx, mobycontainer.WaitConditionNextExit)
		stays := ctr.Wait(t.Context(), mobycontainer.WaitConditionNextExit)
		cancel()
		synctest.Wait()

		ctr.mu.Lock()
		defer ctr.mu.Unlock()

		if len(ctr.waits) != 1 {
			t.Fatalf("%d waits", len(ctr.waits))
		}

		ctr.answerWaits(false)
		if len(stays) != 1 {
			t.Error("the other one has no answer")
		}
	})
}

func TestWaitAfterRemoval(t *testing.T) {
	ctr := &Container{}
	ctr.MarkRemoved()
	if len(ctr.Wait(t.Context(), mobycontainer.WaitConditionRemoved)) != 1 {
		t.Error("no answer")
	}
}
