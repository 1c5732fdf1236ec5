package move

import (
	"context"
	"errors"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/volume"
)

// resolveInterval is how often a host looks for interrupted moves, which takes no request to another.
const resolveInterval = time.Second

// Run completes or undoes interrupted moves until ctx ends.
func (m *Mover) Run(ctx context.Context) error {
	_ = poll(ctx, resolveInterval, func() (bool, error) {
		if err := errors.Join(m.endHandovers(ctx), m.endHolds(ctx)); err != nil {
			m.cfg.Log.Debug("an interrupted move is not resolved yet", "err", err)
		}
		return false, nil
	})
	return nil
}

func (m *Mover) endHandovers(ctx context.Context) (errs error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	for h := range m.cfg.Volumes.Unresolved() {
		if m.outgoing.get(h.Move) != nil {
			continue
		}

		taken, err := m.resolve(ctx, h)
		if err == nil {
			m.cfg.Log.Info("resolved an interrupted move of volumes", "node", h.Node, "moved", taken)
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

// resolve finds out whether the target has taken the volumes that this host retired, and acts on that.
func (m *Mover) resolve(ctx context.Context, h volume.Handover) (taken bool, err error) {
	outcome, find := volumes.Declined, m.taken
	if m.removed(ctx, h.Node) {
		outcome, find = volumes.Unknown, m.wasUsed
	}
	if taken, err = find(ctx, h); err != nil {
		return false, err
	}

	if !taken {
		if err := m.cfg.Volumes.Resolve(h, outcome); err != nil {
			return false, err
		}
		return false, m.release(ctx, h.Move)
	}

	if err := m.rebind(ctx, h.Move); err != nil {
		return true, err
	}
	failpoint.Reach("move-rebound")
	return true, m.cfg.Volumes.Resolve(h, volumes.Taken)
}

func (m *Mover) taken(ctx context.Context, h volume.Handover) (bool, error) {
	a, err := ask(ctx, m, callOutcome, h.Node, step{Move: h.Move})
	return a.Taken, err
}

// wasUsed stands in for the answer of a target that has left. The copies here are current unless replicas were sent there.
func (m *Mover) wasUsed(ctx context.Context, h volume.Handover) (bool, error) {
	holds, err := m.holds(ctx, true)
	if err != nil {
		return false, err
	}
	v, err := m.look(ctx, false)
	if err != nil {
		return false, err
	}

	for _, held := range holds[h.Move] {
		for _, b := range v.bindings {
			if b.ID == held.ID && b.Node != held.Node {
				return true, nil
			}
		}
	}
	return len(holds[h.Move]) == 0, nil
}

func (m *Mover) removed(ctx context.Context, node string) bool {
	_, err := m.cfg.Nodes.NodeInspect(ctx, node)
	return errdefs.IsNotFound(err)
}

// endHolds ends the holds that no move in progress will.
func (m *Mover) endHolds(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	all, err := m.holds(ctx, false)
	for _, holds := range all {
		err = errors.Join(err, m.endHold(ctx, holds[0]))
	}
	return err
}

func (m *Mover) endHold(ctx context.Context, h hold) error {
	move := h.To.Move
	arrived, err := m.cfg.Volumes.Arrived(move)

	switch {
	case err != nil || m.outgoing.get(move) != nil || m.cfg.Volumes.Unresolved()[h.To]:
		return err
	case arrived: // the replicas need not wait for a source that has died
		if _, err := m.outcome(move); err != nil {
			return err
		}
		return m.rebind(ctx, move)
	case h.Node == m.self() || m.removed(ctx, h.Node):
		return m.release(ctx, move)
	}
	return nil
}
