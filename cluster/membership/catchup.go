package membership

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/replica"
)

// The responder is the manager that has admitted this host. Endpoint records are the names and addresses of containers on
// the cluster's networks, which the hosts share with each other.

// directContactTimeout bounds a new member's attempt to contact all live members directly.
const directContactTimeout = time.Second

// PendingJoin is a join or rejoin that a manager has admitted, while this host has yet to fetch the cluster's state.
type PendingJoin struct {
	env     *core.Env
	roster  *roster.Roster
	reply   AdmitReply
	session *peers.Session  // the open control port; nil if this host cannot listen yet
	backend replica.Backend // the local store that is to be filled
}

// NewPendingJoin combines an admission with this host's current control port and local store. The caller holds the operation
// lock, but may release it before CatchUp.
func (c *JoinClient) NewPendingJoin(reply AdmitReply) *PendingJoin {
	return &PendingJoin{
		env:     c.env,
		roster:  c.roster,
		reply:   reply,
		session: c.env.Peers.Session(),
		backend: c.env.LocalStore.Backend(),
	}
}

// IsListening reports whether the control port was open when the PendingJoin was created. CatchUp requires that.
func (j *PendingJoin) IsListening() bool { return j.session != nil }

// CatchUp fills the local store, joins gossip and fetches the endpoint records, all in parallel. Then it waits briefly
// for the other members to see this host.
func (j *PendingJoin) CatchUp(ctx context.Context) error {
	self := j.env.Local.Self().ID
	var responder, others []node.Node
	for _, record := range j.reply.Nodes {
		switch {
		case record.ID == j.reply.Responder:
			responder = append(responder, record)
		case record.ID != self && slices.Contains(j.reply.Alive, record.ID):
			others = append(others, record)
		}
	}

	var steps sync.WaitGroup
	var storeErr, gossipErr, endpointsErr error
	steps.Go(func() { storeErr = j.replicateStore(ctx) })
	steps.Go(func() {
		// Retry, because a member on a busy host may take longer to answer than gossip waits.
		gossipErr = core.Retry(ctx, j.isTransient, func() error { return joinGossip(ctx, j.session, responder) })
	})
	steps.Go(func() {
		// Gossip would reach the other members anyway, but direct contact is faster.
		ctx, cancel := context.WithTimeout(ctx, directContactTimeout)
		defer cancel()
		_ = joinGossip(ctx, j.session, others)
	})
	steps.Go(func() {
		endpointsErr = core.Retry(ctx, j.isTransient, func() error {
			return j.env.Endpoints.Fetch(ctx, j.session, j.reply.Responder, nil)
		})
	})
	steps.Wait()
	if err := errors.Join(storeErr, gossipErr, endpointsErr); err != nil {
		return err
	}

	j.roster.AwaitSeenAlive(ctx, j.session, slices.Concat(responder, others))
	return nil
}

// isTransient reports whether a failed step is worth retrying. It is not once the control port has been closed or reopened.
func (j *PendingJoin) isTransient(err error) bool {
	return errdefs.IsUnavailable(err) && j.env.Peers.Session() == j.session
}

// replicateStore waits until the local store is up to date. A manager first asks to be added to raft. A worker has a feed
// instead, a filtered stream of the store.
func (j *PendingJoin) replicateStore(ctx context.Context) error {
	state := j.env.Local.State()
	if state.Feed != state.Self.IsWorker() {
		// This host rejoins, and its role has changed meanwhile. roles.Reconciler replaces the local store and fills it.
		return nil
	}

	index := uint64(j.reply.NodesRev)
	if !state.Feed {
		err := core.Retry(ctx, j.isTransient, func() (err error) {
			index, err = replica.AskLearner(ctx, j.session, j.reply.Responder, state.Self.ID)
			return err
		})
		if err != nil {
			return err
		}
	}

	// There is a leader, but a firewall may keep it from reaching this host.
	ctx, cancel := context.WithTimeout(ctx, core.OperationTimeout)
	defer cancel()
	return j.backend.WaitApplied(ctx, index)
}

// joinGossip contacts the members through gossip.
func joinGossip(ctx context.Context, session *peers.Session, members []node.Node) error {
	var seeds []gossip.Peer
	for _, member := range members {
		seeds = append(seeds, gossip.Peer{ID: string(member.ID), Addr: member.Addr})
	}
	_, err := session.Gossip.Join(ctx, seeds)
	return err
}
