package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/runtime/wait"
)

// The cluster's leader carries out every change of a stack. A command only waits for its turn, and then follows the progress.

const (
	turnPollInterval = 100 * time.Millisecond
	// unreachableTimeout is how long Follow goes on without a response, for example while the daemon restarts.
	unreachableTimeout = time.Minute
)

// AwaitTurn calls try until that fails, or names nothing to wait for. It tells the user on w what the command waits for.
func AwaitTurn(ctx context.Context, w io.Writer, try func() (waitsFor string, err error)) (hasWaited bool, err error) {
	var announced string
	for {
		waitsFor, err := try()
		if err != nil || waitsFor == "" {
			return announced != "", err
		}
		if waitsFor != announced {
			announced = waitsFor
			fmt.Fprintf(w, "Waiting for %s\n", untrusted.Flat(waitsFor))
		}
		if !wait.Sleep(ctx, turnPollInterval) {
			return true, ctx.Err()
		}
	}
}

// Follow reads the progress of a change at intervals, and passes it to handle, until that is done or fails. Of the errors of read, only
// "not found" ends it at once. advice is added to the error if the daemon stays unreachable.
func Follow[T any](
	ctx context.Context, c *Console, interval time.Duration, advice string,
	read func(context.Context) (T, error), handle func(T) (isDone bool, err error),
) error {
	lastResponse := time.Now()
	for wait.Sleep(ctx, interval) {
		requestCtx, cancel := context.WithTimeout(ctx, unreachableTimeout)
		state, err := read(requestCtx)
		cancel()

		switch {
		case err == nil:
			if isDone, err := handle(state); isDone || err != nil {
				return err
			}
			lastResponse = time.Now()
		case errdefs.IsNotFound(err):
			return err
		case time.Since(lastResponse) > unreachableTimeout:
			return errors.New(c.Explain(err) + "\n" + advice)
		}
	}
	return ctx.Err()
}
