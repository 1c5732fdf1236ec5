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
	// callTxn and callRange write and read through the leader. callYield asks a host to commit a transaction that takes
	// over IP addresses which that host has reserved. callForget is open to non-members, because a host that it has
	// removed asks again if the answer was lost.
	callTxn     = rpc.Call[store.Txn, txnReply]{Name: "txn", Callers: rpc.Members}
	callYield   = rpc.Call[store.Txn, txnReply]{Name: "yield", Callers: rpc.Members}
	callRange   = rpc.Call[rangeRequest, rangeReply]{Name: "range", Callers: rpc.Managers, Idempotent: true}
	callApplied = rpc.Call[appliedBody, appliedBody]{Name: "applied", Callers: rpc.Members, Idempotent: true}
	callMembers = rpc.Call[nodesRequest, Nodes]{Name: "members", Callers: rpc.Members, Idempotent: true}
	callLearner = rpc.Call[memberRequest, appliedBody]{Name: "learner", Callers: rpc.Managers, Idempotent: true}
	callRemove  = rpc.Call[memberRequest, appliedBody]{Name: "remove", Callers: rpc.Managers, Idempotent: true}
	callForget  = rpc.Call[memberRequest, appliedBody]{Name: "forget", Callers: rpc.Anyone, Idempotent: true}
)

// callTimeout bounds a background call to a member.
const callTimeout = 2 * time.Second

// appliedBody says how far a host has applied the store's log. It is the request and the reply of callApplied, and the
// reply of the calls that change raft's members.
type appliedBody struct {
	Index  uint64 `json:"index,omitempty"`  // in a request, the index to wait for; 0: do not wait
	Leader string `json:"leader,omitempty"` // in a reply, the leader if the responder heard from it recently

	// The remaining fields detect a fork: members have applied transactions that the leader lacks, because its state
	// was rolled back.
	At        history.Position `json:"at,omitzero"`        // identifies the sender's last applied transaction
	Term      uint64           `json:"term,omitempty"`     // in a reply, raft's
	Committed raft.Mark        `json:"committed,omitzero"` // in a reply, the index and term of the last committed entry
	Apart     bool             `json:"apart,omitempty"`    // in a reply: the responder's transactions contradict At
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
		callForget.Handle(rep.Members.serveForget),
		callMembers.Handle(rep.serveNodes),
		callLearner.Handle(func(ctx context.Context, r memberRequest) (appliedBody, error) {
			return rep.Members.onLeader(ctx, callLearner, r, rep.Members.addLearner)
		}),
		callRemove.Handle(func(ctx context.Context, r memberRequest) (appliedBody, error) {
			return rep.Members.onLeader(ctx, callRemove, r, rep.Members.removePeer)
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

// AskNodes returns the node records in a member's local store. The member may leave them out unless their revision is
// above have. That keeps the replies small, because all hosts keep asking while there is no leader.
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
