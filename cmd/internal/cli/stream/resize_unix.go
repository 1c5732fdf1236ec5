//go:build unix

package stream

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/docker/cli/cli/streams"
)

// sizeChanges reports changes of the terminal's size until ctx ends.
func sizeChanges(ctx context.Context, _ *streams.Out) <-chan os.Signal {
	changed := make(chan os.Signal, 1)
	signal.Notify(changed, syscall.SIGWINCH)
	context.AfterFunc(ctx, func() { signal.Stop(changed) })
	return changed
}
