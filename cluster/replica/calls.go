package replica

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/raft"
)

var (
	callTxn     = rpc.Call[store.Txn, txnReply]{Name: "txn", Callers: rpc.Members}
	callYield   = rpc.Call[store.Txn, txnReply]{Name: "yield", Callers: rpc.Members}
	callRange   = rpc.Call[rangeRequest, rangeReply]{Name: "range", Callers: rpc.Managers, Idempotent: true}
	callApplied = rpc.Call[appliedBody, appliedBody]{Name: "applied", Callers: rpc.Members, Idempotent: true}
	callMembers = rpc.Call[nodesRequest, Nodes]{Name: "members", Callers: rpc.Members, Idempotent: true}
	callLearner = rpc.Call[memberRequest, appliedBody]{Name: "learner", Callers: rpc.Managers, Idempotent: true}
	callRemove  = rpc.Call[memberRequest, appliedBody]{Name: "remove", Callers: rpc.Managers, Idempotent: true}
	callForget  = rpc.Call[memberRequest, appliedBody]{Name: "forget", Callers: rpc.Anyone, Idempotent: true} // it asks again if the answer is lost
)

// callTimeout bounds a background call to a member.
const callTimeout = 2 * time.Second

type appliedBody struct {
	Index  uint64 `json:"index,omitempty"`  // in a request, the index to wait for; 0: do not wait
	Leader string `json:"leader,omitempty"` // in a reply, the leader if the responder heard from it recently

	// Earlier releases send none of these.
	At        history.Position `json:"at,omitzero"`        // the sender's
	Term      uint64           `json:"term,omitempty"`     // in a reply, raft's
	Committed raft.Mark        `json:"committed,omitzero"` // in a reply
	Apart     bool             `json:"apart,omitempty"`    // in a reply: the responder's history contradicts the caller's position
	Fork      *Fork            `json:"fork,omitempty"`     // in a request, what the leader has found
}

type memberRequest struct {
	ID        node.ID `json:"id"`
	Forwarded bool    `json:"forwarded,omitempty"` // prevents a loop between hosts that each take the other for the leader
}

// Handlers returns the calls that this package serves.
func (rep *LocalStore) Handlers() rpc.Handlers {
	return rpc.Handlers{
		callTxn.Handle(rep.serveTxn),
		callRange.Handle(rep.serveRange),
		callYield.Handle(rep.serveYield),
		callApplied.Handle(rep.serveApplied),
		callObjects.Handle(rep.serveObjects),
		callForget.Handle(rep.serveForget),
		callMembers.Handle(rep.serveNodes),
		callLearner.Handle(func(ctx context.Context, r memberRequest) (appliedBody, error) {
			return rep.onLeader(ctx, callLearner, r, rep.addLearner)
		}),
		callRemove.Handle(func(ctx context.Context, r memberRequest) (appliedBody, error) {
			return rep.onLeader(ctx, callRemove, r, rep.removePeer)
		}),
	}
}

// AskLearner asks member via to add this host to raft, and returns the index at which it is up to date.
func AskLearner(ctx context.Context, client rpc.Sender, via, self node.ID) (index uint64, err error) {
	reply, err := callLearner.Do(ctx, client, via, memberRequest{ID: self})
	return reply.Index, err
}

// AskForget asks member via to drop this host from raft and from the store.
func AskForget(ctx context.Context, client rpc.Sender, via, self node.ID) error {
	_, err := callForget.Do(ctx, client, via, memberRequest{ID: self})
	return err
}

// Nodes is the node records of one revision.
type Nodes rangeReply

// Nodes returns the node records in the local store, or in the leader's if fresh is set.
func (rep *LocalStore) Nodes(ctx context.Context, fresh bool) (Nodes, error) {
	pairs, rev, err := rep.store.Range(ctx, keyspace.NodePrefix, fresh)
	return Nodes{Pairs: pairs, Rev: rev}, err
}

type nodesRequest struct {
	Have store.Revision `json:"have,omitempty"`
}

// AskNodes returns the node records in a member's local store. They may be left out unless their revision is above have: without a
// leader, all hosts keep asking.
func AskNodes(ctx context.Context, client rpc.Sender, member node.ID, have store.Revision) (Nodes, error) {
	return callMembers.Do(ctx, client, member, nodesRequest{have})
}

func (rep *LocalStore) serveNodes(ctx context.Context, r nodesRequest) (Nodes, error) {
	nodes, err := rep.Nodes(ctx, false)
	if nodes.Rev <= r.Have {
		nodes.Pairs = nil
	}
	return nodes, err
}
