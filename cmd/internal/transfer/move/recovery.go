package move

import (
	"context"
	"errors"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// An interrupted move can leave two things behind:
//
//   - An unresolved handover, on the source's disk. The source has retired its volumes (made them read-only), and does not know whether
//     the target has committed.
//   - Holds, in the cluster's store. They keep the volumes' replicas stopped.
//
// The handover is the end of a move, in which the source gives its volumes up and the target takes them over. The target's part of that
// is its commit.

// recoveryInterval is how often a host checks for interrupted moves. The check itself needs no request to another host.
const recoveryInterval = time.Second

// Run completes or undoes interrupted moves until ctx ends.
func (m *Mover) Run(ctx context.Context) error {
	for {
		handoverErr := m.recoverHandovers(ctx)
		holdErr := m.recoverHolds(ctx)
		if err := errors.Join(handoverErr, holdErr); err != nil {
			m.cfg.Log.Debug("an interrupted move is not resolved yet", "err", err)
		}

		if !wait.Sleep(ctx, recoveryInterval) {
			return nil
		}
	}
}

func (m *Mover) recoverHandovers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	var errs []error
	for handover := range m.cfg.Volumes.Departures.Unresolved() {
		if m.outgoing.Get(handover.Move) != nil {
			// The move is still in progress, and resolves its own handover.
			continue
		}

		committed, err := m.resolveHandover(ctx, handover)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		m.cfg.Log.Info("resolved an interrupted move of volumes", "node", handover.Node, "moved", committed)
	}
	return errors.Join(errs...)
}

// resolveHandover runs on the source. If the target has committed, it binds the replicas to the target. Otherwise it makes the retired
// volumes writable again, and lets the replicas start on them.
func (m *Mover) resolveHandover(ctx context.Context, handover volume.Handover) (committed bool, err error) {
	rollbackOutcome := volumes.Declined
	if m.hasLeftCluster(ctx, handover.Node) {
		// The target cannot be asked any more. The source's data is still current unless replicas were sent to the target.
		rollbackOutcome = volumes.Unknown
		committed, err = m.wereReplicasRebound(ctx, handover)
	} else {
		committed, err = m.askOutcome(ctx, handover)
	}
	if err != nil {
		return false, err
	}

	if !committed {
		if err := m.cfg.Volumes.Departures.Resolve(handover, rollbackOutcome); err != nil {
			return false, err
		}
		return false, m.releaseHolds(ctx, handover.Move)
	}

	if err := m.rebindReplicas(ctx, handover.Move); err != nil {
		return true, err
	}
	failpoint.Reach("move-rebound")
	return true, m.cfg.Volumes.Departures.Resolve(handover, volumes.Taken)
}

func (m *Mover) askOutcome(ctx context.Context, handover volume.Handover) (committed bool, err error) {
	resp, err := transfer.Call(ctx, m, callOutcome, handover.Node, stepRequest{MoveID: handover.Move})
	return resp.Committed, err
}

// wereReplicasRebound reports whether the store shows that a move's replicas were bound to the target.
func (m *Mover) wereReplicasRebound(ctx context.Context, handover volume.Handover) (bool, error) {
	byMove, err := m.loadHolds(ctx, store.ReadFromLeader)
	if err != nil {
		return false, err
	}
	v, err := m.loadView(ctx, store.ReadLocal)
	if err != nil {
		return false, err
	}

	holds := byMove[handover.Move]
	if len(holds) == 0 {
		// The transaction that rebinds the replicas also deletes the holds.
		return true, nil
	}

	// The leader also moves a binding by itself, once the target reports the volume. That leaves the holds in place.
	for _, h := range holds {
		for _, binding := range v.Bindings {
			if binding.ID == h.InstanceID && binding.Node != h.Node {
				return true, nil
			}
		}
	}
	return false, nil
}

func (m *Mover) hasLeftCluster(ctx context.Context, nodeID string) bool {
	_, err := m.cfg.Nodes.NodeInspect(ctx, nodeID)
	return errdefs.IsNotFound(err)
}

// recoverHolds ends the holds that interrupted moves have left.
func (m *Mover) recoverHolds(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	byMove, err := m.loadHolds(ctx, store.ReadLocal)
	if err != nil {
		return err
	}

	var errs []error
	for _, holds := range byMove {
		// All holds of a move have the same source and handover.
		errs = append(errs, m.recoverHoldsOfMove(ctx, holds[0].Node, holds[0].Handover))
	}
	return errors.Join(errs...)
}

func (m *Mover) recoverHoldsOfMove(ctx context.Context, sourceID string, handover volume.Handover) error {
	moveID := handover.Move
	committedHere, err := m.cfg.Volumes.Arrivals.Arrived(moveID)
	if err != nil {
		return err
	}

	switch {
	case m.outgoing.Get(moveID) != nil || m.cfg.Volumes.Departures.Unresolved()[handover]:
		// This host is the source. The move in progress, or recoverHandovers, ends the holds.
		return nil
	case committedHere:
		// This host is the target. The replicas need not wait for a source that may have died.
		if _, err := m.finalizeOutcome(moveID); err != nil {
			return err
		}
		return m.rebindReplicas(ctx, moveID)
	case sourceID == m.selfID() || m.hasLeftCluster(ctx, sourceID):
		// The move has ended without a handover, or its source is gone for good.
		return m.releaseHolds(ctx, moveID)
	}
	return nil
}
