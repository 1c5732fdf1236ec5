package snapshot

import (
	"context"
	"encoding/json"
	"io"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/wait"
)

// heartbeatInterval is how often a host shows the coordinator that its disk still responds.
const heartbeatInterval = 10 * time.Second

// progressFunc sends a volume's progress to the coordinator.
type progressFunc func(transfer.Progress)

// orderSteps says how a host carries out an order: a request by which the coordinator gives it a role in a snapshot or a restore.
type orderSteps struct {
	// run does the work, and returns the order's result.
	run func(ctx context.Context, report progressFunc) (message, error)
	// keepOpen keeps the order in force after its result, until the coordinator closes the stream.
	keepOpen bool
	// cleanup is called when the order ends, in whatever way.
	cleanup func()
}

// runOrder carries out an order in the background. The returned stream has its progress, heartbeats and result, as lines of JSON.
func (h *Host) runOrder(ctx context.Context, steps orderSteps) io.ReadCloser {
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		defer steps.cleanup()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		// Each message is a single write, so two goroutines can send. Errors need no handling: ctx ends if the coordinator has gone.
		send := func(msg message) { _ = json.NewEncoder(w).Encode(msg) }
		go func() {
			for wait.Sleep(ctx, heartbeatInterval) {
				// A hung disk blocks here, and the coordinator then gives up. A disk that returns an error is not hung.
				_ = h.probeDisk()
				send(message{})
			}
		}()

		result, err := steps.run(ctx, func(progress transfer.Progress) { send(message{Progress: progress}) })
		if err != nil {
			return err
		}
		result.Done = true
		send(result)

		if steps.keepOpen {
			<-ctx.Done()
		}
		return nil
	})
}

// progressReader counts the bytes that are read from a stream, and reports the count at intervals.
type progressReader struct {
	io.ReadCloser
	progress   transfer.Progress
	report     progressFunc
	lastReport time.Time
}

// Read implements io.Reader.
func (r *progressReader) Read(b []byte) (int, error) {
	n, err := r.ReadCloser.Read(b)
	r.progress.Current += int64(n)
	if time.Since(r.lastReport) >= transfer.ProgressInterval {
		r.lastReport = time.Now()
		r.report(r.progress)
	}
	return n, err
}
