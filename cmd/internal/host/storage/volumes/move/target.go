package move

import (
	"context"
	"io"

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
func (m *Mover) expect(ctx context.Context, r request) (io.ReadCloser, error) {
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

	return produce(func(io.Writer) error {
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

func (m *Mover) fetch(ctx context.Context, r request) error {
	t := m.incoming.get(r.Move)
	if t == nil {
		return errUnknownMove
	}

	ctx, cancel := until(ctx, t.over) // a source that stalls must not keep the arrival from ending
	defer cancel()

	defer failpoint.Reach("move-received")
	return t.Receive(ctx, r.Volume, func(ctx context.Context) (io.ReadCloser, error) {
		return m.open(ctx, t.from, request{Op: opRead, Move: r.Move, Volume: r.Volume})
	})
}

func (m *Mover) commit(move string) error {
	t := m.incoming.get(move)
	if t == nil {
		return errUnknownMove
	}

	if err := failpoint.Step("move-commit"); err != nil {
		return err
	}
	return t.Commit()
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
