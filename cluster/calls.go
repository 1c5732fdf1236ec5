package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/rpc"
)

// Names of the calls that this package serves. callAdmit and callRejoin have transport protocols of their own. Packages
// presence, sealing and trust define further calls.
const (
	callTxn     = "txn"
	callRange   = "range"
	callApplied = "applied"
	callLearner = "learner"
	callRemove  = "remove"
	callForget  = "forget"
	callAdmit   = "admit"
	callRejoin  = "rejoin"
	callMet     = "met"
	callMembers = "members"
	callYield   = "yield"
)

// callTimeout bounds a background call to a member.
const callTimeout = 2 * time.Second

type appliedBody struct {
	Index  uint64 `json:"index,omitempty"`  // in a request, the index to wait for; 0: do not wait
	Leader string `json:"leader,omitempty"` // in a reply, the leader if the responder heard from it recently
}

type memberRequest struct {
	ID        NodeID `json:"id"`
	Forwarded bool   `json:"forwarded,omitempty"` // prevents a loop between hosts that each take the other for the leader
}

// handleCalls registers the calls that members of the same epoch may make.
func (c *Cluster) handleCalls(s *rpc.Server) {
	c.presence.Register(s)
	c.sealer.Register(s)
	c.trust.Register(s)

	rpc.Handle(s, callTxn, c.serveTxn)
	rpc.Handle(s, callRange, c.serveRange)
	rpc.Handle(s, callYield, c.serveYield)
	rpc.Handle(s, callApplied, c.serveApplied)
	rpc.Handle(s, callMet, c.serveMet)
	rpc.Handle(s, callMembers, func(ctx context.Context, _ struct{}) (rangeReply, error) {
		pairs, rev, err := c.store.Range(ctx, keyspace.NodePrefix, false)
		return rangeReply{Pairs: pairs, Rev: rev}, err
	})
	rpc.Handle(s, callLearner, func(ctx context.Context, r memberRequest) (appliedBody, error) {
		return c.onLeader(ctx, callLearner, r, c.addLearner)
	})
	rpc.Handle(s, callRemove, func(ctx context.Context, r memberRequest) (appliedBody, error) {
		return c.onLeader(ctx, callRemove, r, c.removePeer)
	})
	rpc.Handle(s, callForget, func(ctx context.Context, r memberRequest) (appliedBody, error) {
		return c.serveForget(ctx, r, rpc.Peer(ctx))
	})
}

// serveMet returns once this host considers the caller alive. From then on Publish waits for the caller's
// acknowledgement.
func (c *Cluster) serveMet(ctx context.Context, _ struct{}) (struct{}, error) {
	s, id := c.session(), rpc.Peer(ctx)
	if s == nil {
		return struct{}{}, fmt.Errorf("meet node %s: this host is not listening: %w", id, errdefs.ErrUnavailable)
	}
	if err := (peers{c}).awaitNode(ctx, id); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, s.gossip.Await(ctx, id)
}
