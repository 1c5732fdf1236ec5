package move

import (
	"context"
	"io"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
)

// target is a move as the receiving host sees it.
type target struct {
	*volumes.Arrival
	from string          // node ID
	over <-chan struct{} // closed when the source or its allowance has gone
}

// expect prepares for a move. Its stream carries nothing, but tells each host when the other is gone.
func (m *Mover) expect(ctx context.Context, r shipment) (io.ReadCloser, error) {
	if r.Node != m.caller(ctx) {
		return nil, errUnknownMove
	}

	disallowed, err := m.allowed(r)
	if err != nil {
		return nil, err
	}

	a, err := m.cfg.Volumes.Expect(r.Move, m.nameOf(ctx, r.Node), r.Records, r.Size)
	if err != nil {
		return nil, err
	}

	ctx, cancel := until(ctx, disallowed)
	m.incoming.put(r.Move, &target{a, r.Node, ctx.Done()})

	return rpc.Produce(ctx, func(ctx context.Context, _ io.Writer) error {
		defer cancel()
		<-ctx.Done()

		if err := a.Close(); err != nil {
			m.cfg.Log.Error("end the arrival of volumes", "node", r.Node, "err", err)
			return err // outcome tries again
		}
		m.incoming.delete(r.Move)
		return nil
	}), nil
}

func (m *Mover) fetch(ctx context.Context, r step) (struct{}, error) {
	t := m.incoming.get(r.Move)
	if t == nil || t.from != m.caller(ctx) {
		return struct{}{}, errUnknownMove
	}

	ctx, cancel := until(ctx, t.over) // a source that stalls must not keep the arrival from ending
	defer cancel()

	defer failpoint.Reach("move-received")
	err := t.Receive(ctx, r.Volume, func(ctx context.Context) (io.ReadCloser, error) {
		return streamRead.Open(ctx, m, cluster.NodeID(t.from), r)
	})
	if err != nil {
		return struct{}{}, err
	}

	// A pass without changes writes nothing. A disk that hangs must show now, while the source can still go on.
	return struct{}{}, m.cfg.Volumes.Probe()
}

func (m *Mover) commit(ctx context.Context, r step) (struct{}, error) {
	t := m.incoming.get(r.Move)
	if t == nil || t.from != m.caller(ctx) {
		return struct{}{}, errUnknownMove
	}

	if err := failpoint.Step("move-commit"); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, t.Commit()
}

// serveOutcome answers anybody once the move is over: asking changes nothing then, and only the move's hosts know its ID.
func (m *Mover) serveOutcome(ctx context.Context, r step) (d decision, err error) {
	if t := m.incoming.get(r.Move); t != nil && t.from != m.caller(ctx) {
		return d, errUnknownMove
	}

	d.Taken, err = m.outcome(r.Move)
	return d, err
}

// outcome reports whether this host has taken a move's volumes. The answer is final.
func (m *Mover) outcome(move string) (taken bool, err error) {
	if t := m.incoming.get(move); t != nil {
		if err := t.End(); err != nil {
			return false, err
		}
	}
	return m.cfg.Volumes.Arrived(move)
}

// until returns a context that also ends when end is closed.
func until(ctx context.Context, end <-chan struct{}) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		select {
		case <-end:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
