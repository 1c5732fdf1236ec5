package move

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/docker/go-units"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// The source sends its volumes to the target in passes. The first pass has all data, and each later pass has the changes since the
// pass before. Only the last pass runs while the replicas are stopped.

const (
	// smallPassBytes is the size of a pass below which the replicas can be stopped for the last one.
	smallPassBytes = 8 << 20
	// stallTimeout is how long the stopped replicas wait for a last pass that makes no progress.
	stallTimeout = 20 * time.Second
	// minSyncBytesPerSecond is the slowest rate at which the target may verify the last pass and sync it to disk.
	minSyncBytesPerSecond = 5_000_000
)

// sendLivePasses sends passes while the volumes are in use, until a pass is small or the passes no longer halve in size.
func (o *outgoingMove) sendLivePasses(ctx context.Context) error {
	previous := int64(math.MaxInt64)
	for {
		sent, err := o.sendPass(ctx)
		if err != nil {
			return err
		}
		if sent < smallPassBytes || sent > previous/2 {
			return nil
		}
		previous = sent
	}
}

// sendPass brings all volumes up to date on the target, and returns how many bytes that took.
func (o *outgoingMove) sendPass(ctx context.Context) (int64, error) {
	var total int64
	for _, name := range o.names {
		sent, err := o.sendVolume(ctx, name)
		if err != nil {
			return 0, err
		}
		total += sent

		text := "Copied and verified " + units.HumanSize(float64(sent))
		if _, isFirstPass := o.firstPassSize[name]; !isFirstPass {
			text += " of changes"
		}
		o.sendProgress(transfer.Progress{Volume: name, Text: text})
		delete(o.firstPassSize, name) // the size of later passes is unknown
	}
	return total, nil
}

// sendVolume sends one pass of one volume, and returns its size in bytes.
//
// An rpc stream carries data only towards the caller. So the source writes the pass into a pipe, and tells the target to fetch it.
// The target calls back, and serveRead hands it the pipe.
func (o *outgoingMove) sendVolume(ctx context.Context, name string) (int64, error) {
	var sent int64
	var lastProgress time.Time
	countBytes := func(n int) {
		sent += int64(n)
		if time.Since(lastProgress) >= transfer.ProgressInterval {
			lastProgress = time.Now()
			o.sendProgress(transfer.Progress{Volume: name, Text: "Copying", Current: sent, Total: o.firstPassSize[name]})
		}
	}

	ctx, cancel := context.WithCancelCause(ctx)
	reader, writer := io.Pipe()
	o.pendingPass <- reader

	var out io.Writer = writer
	var watchdog *watchdogWriter
	if isLastPass := !o.downtimeStart.IsZero(); isLastPass {
		timer := time.AfterFunc(stallTimeout, func() {
			cancel(apierror.Unavailable("the last pass has stalled: check the disk of %s and the way there", o.targetName))
		})
		defer timer.Stop()
		watchdog = &watchdogWriter{Writer: writer, timer: timer}
		out = watchdog
	}

	var sender errgroup.Group
	sender.Go(func() error {
		err := o.departures[name].Send(ctx, out, countBytes)
		if watchdog != nil {
			watchdog.extendForSync(sent)
		}
		return errors.Join(err, writer.CloseWithError(err))
	})

	_, fetchErr := callFetch.Do(ctx, o, cluster.NodeID(o.targetID), stepRequest{MoveID: o.id, Volume: name})
	abortErr := context.Cause(ctx)

	// Unblock the sender, in case the target has not read everything.
	cancel(nil)
	closeErr := reader.Close()
	sendErr := sender.Wait()
	return sent, cmp.Or(abortErr, fetchErr, closeErr, sendErr)
}

// watchdogWriter restarts a timer after each write, so that the timer fires only if the writes stall.
type watchdogWriter struct {
	io.Writer
	timer *time.Timer
}

func (w watchdogWriter) Write(p []byte) (int, error) {
	defer w.timer.Reset(stallTimeout)
	return w.Writer.Write(p)
}

// extendForSync gives the target time to verify the bytes sent and to sync them to disk. The source sees no progress meanwhile.
func (w watchdogWriter) extendForSync(sent int64) {
	w.timer.Reset(stallTimeout + time.Duration(sent/minSyncBytesPerSecond)*time.Second)
}

// serveRead hands the target the pass that it was told to fetch.
func (m *Mover) serveRead(ctx context.Context, req stepRequest) (io.ReadCloser, error) {
	move := m.outgoing.Get(req.MoveID)
	if move == nil || move.targetID != m.callerID(ctx) {
		return nil, errUnknownMove
	}

	select {
	case pass := <-move.pendingPass:
		return pass, nil
	default:
		return nil, errUnknownMove
	}
}
