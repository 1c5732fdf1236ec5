package daemon

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/upgrade"
)

func TestInterruptedWorkIsNoFailure(t *testing.T) {
	ctx, stop := context.WithCancelCause(t.Context())
	interrupted, broken := fmt.Errorf("follow tasks: %w", context.Canceled), errors.New("disk full")
	if unlessStopped(ctx, interrupted) == nil {
		t.Error("a part gave up by itself, and that is no error")
	}

	stop(errors.New("terminated"))
	if err := unlessStopped(ctx, interrupted); err != nil {
		t.Errorf("after a signal: %v", err)
	}
	if unlessStopped(ctx, broken) == nil {
		t.Error("the signal hides a failure")
	}
}

func TestStoppedDaemonDoesNotBecomeTheClustersRelease(t *testing.T) {
	cfg := config.Config{DataRoot: t.TempDir(), ExecRoot: t.TempDir()}
	ctx, stop := context.WithCancel(t.Context())
	stop()

	// This data root names no release, so an attempt to execute one is an error.
	if err := orClustersRelease(ctx, cfg, upgrade.ErrNotSwitched); err != nil {
		t.Error(err)
	}
}
