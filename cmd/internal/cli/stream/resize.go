package stream

import (
	"context"
	"time"

	"github.com/docker/cli/cli/streams"

	"github.com/minictl/minictl/runtime/wait"
)

const (
	// The process may not have its terminal yet when the first size arrives.
	resizeAttempts = 10
	resizePause    = 10 * time.Millisecond
)

// FollowSize calls set with the terminal's size, now and on every change, until ctx ends. It never sends 0×0.
func FollowSize(ctx context.Context, out *streams.Out, set func(ctx context.Context, height, width uint) error) {
	if !out.IsTerminal() {
		return
	}

	changed := sizeChanges(ctx, out)
	go func() {
		firstSize(ctx, out, set)
		for {
			select {
			case <-changed:
				_ = send(ctx, out, set) // the next change tries again
			case <-ctx.Done():
				return
			}
		}
	}()
}

// firstSize sends the initial size, retrying for about half a second.
func firstSize(ctx context.Context, out *streams.Out, set func(context.Context, uint, uint) error) {
	for i := range resizeAttempts {
		if send(ctx, out, set) == nil {
			return
		}
		if !wait.Sleep(ctx, time.Duration(i+1)*resizePause) {
			return
		}
	}
}

func send(ctx context.Context, out *streams.Out, set func(context.Context, uint, uint) error) error {
	h, w := out.GetTtySize()
	if h == 0 && w == 0 {
		return nil
	}
	return set(ctx, h, w)
}
