package move

import (
	"context"
	"io"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// A source that is a worker needs a grant: a manager's permission to send these volumes.

// incomingMove is the state of a move on its target, the host that receives the volumes.
type incomingMove struct {
	arrival  *volumes.Arrival // stages the received data, which containers cannot see until it is committed
	sourceID string
	ended    <-chan struct{} // closed when the source hangs up, or loses the right to send
}

// serveExpect prepares this host to receive volumes. The returned stream carries no data; its end tells each host that the other is gone.
func (m *Mover) serveExpect(ctx context.Context, req expectRequest) (io.ReadCloser, error) {
	if req.SourceID != m.callerID(ctx) {
		return nil, errUnknownMove
	}
	revoked, err := m.useGrant(req)
	if err != nil {
		return nil, err
	}

	arrival, err := m.cfg.Volumes.Arrivals.Expect(req.MoveID, m.nodeName(ctx, req.SourceID), req.Volumes, req.Size)
	if err != nil {
		return nil, err
	}

	ctx, cancel := withCancelOnClose(ctx, revoked)
	m.incoming.Put(req.MoveID, &incomingMove{arrival: arrival, sourceID: req.SourceID, ended: ctx.Done()})

	return rpc.Produce(ctx, func(ctx context.Context, _ io.Writer) error {
		defer cancel()
		<-ctx.Done()

		if err := arrival.Close(); err != nil {
			// The move stays registered, so that finalizeOutcome tries again.
			m.cfg.Log.Error("end the arrival of volumes", "node", req.SourceID, "err", err)
			return err
		}
		m.incoming.Delete(req.MoveID)
		return nil
	}), nil
}

// serveFetch reads one pass, the latest changes of a volume, from the source, and applies it to the staged data.
func (m *Mover) serveFetch(ctx context.Context, req stepRequest) (struct{}, error) {
	move := m.incoming.Get(req.MoveID)
	if move == nil || move.sourceID != m.callerID(ctx) {
		return struct{}{}, errUnknownMove
	}

	// A source that stalls must not keep the arrival from being closed.
	ctx, cancel := withCancelOnClose(ctx, move.ended)
	defer cancel()

	defer failpoint.Reach("move-received")
	err := move.arrival.Receive(ctx, req.Volume, func(ctx context.Context) (io.ReadCloser, error) {
		return streamRead.Open(ctx, m, cluster.NodeID(move.sourceID), req)
	})
	if err != nil {
		return struct{}{}, err
	}

	// A pass without changes writes nothing, so test the disk. A hung disk must show now, while the source can still keep the volumes.
	return struct{}{}, m.cfg.Volumes.Storage.Probe()
}

// serveCommit takes the staged volumes over. This decides the move.
func (m *Mover) serveCommit(ctx context.Context, req stepRequest) (commitResponse, error) {
	move := m.incoming.Get(req.MoveID)
	if move == nil || move.sourceID != m.callerID(ctx) {
		return commitResponse{}, errUnknownMove
	}

	if err := failpoint.Step("move-commit"); err != nil {
		return commitResponse{}, err
	}
	return commitResponse{LostReflinks: move.arrival.LostReflinks()}, move.arrival.Commit()
}

// serveOutcome tells the source whether this host has committed a move.
func (m *Mover) serveOutcome(ctx context.Context, req stepRequest) (outcomeResponse, error) {
	// Asking ends a move in progress, so only the source may. Once the move is over anybody may ask: that changes nothing, and only the
	// move's hosts know its ID.
	if move := m.incoming.Get(req.MoveID); move != nil && move.sourceID != m.callerID(ctx) {
		return outcomeResponse{}, errUnknownMove
	}

	committed, err := m.finalizeOutcome(req.MoveID)
	return outcomeResponse{Committed: committed}, err
}

// finalizeOutcome reports whether this host has committed a move. To make the answer final, it first completes a commit that has
// begun, or else rules a later commit out.
func (m *Mover) finalizeOutcome(moveID string) (committed bool, err error) {
	if move := m.incoming.Get(moveID); move != nil {
		if err := move.arrival.End(); err != nil {
			return false, err
		}
	}
	return m.cfg.Volumes.Arrivals.Arrived(moveID)
}

// withCancelOnClose returns a context that also ends when done is closed. done may be nil.
func withCancelOnClose(ctx context.Context, done <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-done:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
