package stream

import (
	"context"
	"time"

	"github.com/docker/cli/cli/streams"
)

// sizeChanges reports changes of the terminal's size until ctx ends. It polls, because Windows has no SIGWINCH.
func sizeChanges(ctx context.Context, out *streams.Out) <-chan struct{} {
	changed := make(chan struct{})
	height, width := out.GetTtySize()
	go func() {
		for tick := time.Tick(250 * time.Millisecond); ctx.Err() == nil; <-tick {
			h, w := out.GetTtySize()
			if h == height && w == width {
				continue
			}

			height, width = h, w
			select {
			case changed <- struct{}{}:
			case <-ctx.Done():
			}
		}
	}()
	return changed
}
