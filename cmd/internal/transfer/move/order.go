package move

import (
	"context"
	"io"
	"slices"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// This file lets a worker be the source of a move. Workers are not trusted, so a worker can send only the volumes that a manager has
// ordered it to send. That manager, which took the user's command, is the move's coordinator.

// order is the coordinator's record of a move.
type order struct {
	names    []string // of the volumes, sorted
	sourceID string
	targetID string
}

// grant is the target's record that the coordinator lets a worker send it certain volumes, once.
type grant struct {
	names    []string // of the volumes, sorted
	sourceID string
	revoked  <-chan struct{} // closed when the coordinator hangs up
	used     atomic.Bool
}

var (
	errNotManager = errdefs.ErrPermissionDenied.WithMessage("only a manager can move volumes: repeat the command on one")
	errNotOrdered = errdefs.ErrPermissionDenied.WithMessage("no manager has ordered this move")
)

// isManager reports whether a node is a member with a manager's rights.
func (m *Mover) isManager(nodeID string) bool {
	return slices.ContainsFunc(m.cfg.Cluster.Members(), func(member cluster.Member) bool {
		return string(member.ID) == nodeID && !member.IsWorker()
	})
}

// authorizeWorker runs on the coordinator. It tells the target to accept the order's volumes from a worker, until the result is closed.
func (m *Mover) authorizeWorker(ctx context.Context, moveID string, o order) (io.Closer, error) {
	v, err := m.loadView(ctx, store.ReadFromLeader)
	if err != nil {
		return nil, err
	}
	// Do not rely on the worker to ask for this check, or to obey it.
	if _, err := v.planMove(o.names, o.sourceID, o.targetID, nil); err != nil {
		return nil, err
	}
	return streamAllow.Open(ctx, m, cluster.NodeID(o.targetID), moveRequest{MoveID: moveID, Names: o.names, PeerID: o.sourceID})
}

// serveAllow runs on the target. It keeps a grant for as long as the returned stream, which carries no data, is open.
func (m *Mover) serveAllow(ctx context.Context, req moveRequest) (io.ReadCloser, error) {
	m.grants.Put(req.MoveID, &grant{names: req.Names, sourceID: req.PeerID, revoked: ctx.Done()})

	return rpc.Produce(ctx, func(ctx context.Context, _ io.Writer) error {
		<-ctx.Done()
		m.grants.Delete(req.MoveID)
		return nil
	}), nil
}

// useGrant runs on the target. It returns an error unless the source may send the volumes. The channel is closed when that right ends.
func (m *Mover) useGrant(req expectRequest) (revoked <-chan struct{}, err error) {
	if m.isManager(req.SourceID) {
		// A manager needs no grant.
		return nil, nil
	}

	var names []string
	for _, v := range req.Volumes {
		names = append(names, v.Name)
	}

	g := m.grants.Get(req.MoveID)
	if g == nil || g.sourceID != req.SourceID || !slices.Equal(g.names, names) {
		return nil, errNotOrdered
	}
	if alreadyUsed := g.used.Swap(true); alreadyUsed {
		return nil, errNotOrdered
	}
	return g.revoked, nil
}

// serveCheck runs on the coordinator. It plans a move for a source that, as a worker, sees too little of the services and nodes.
func (m *Mover) serveCheck(ctx context.Context, req checkRequest) (checkResponse, error) {
	o := m.orders.Get(req.MoveID)
	if o == nil || o.sourceID != m.callerID(ctx) {
		return checkResponse{}, errUnknownMove
	}

	p, err := m.planAndPrepare(ctx, *o, req.Users)
	return checkResponse{Plan: p, Result: resultMessage(err)}, nil
}
