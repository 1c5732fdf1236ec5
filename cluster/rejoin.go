package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/takeover"
	"github.com/minictl/minictl/cluster/transport"
)

// sightingTTL is how long a sighting or a refusal stays valid. Connections are retried every few seconds.
const sightingTTL = 15 * time.Second

// sighting is a contact with a member in another epoch.
type sighting struct {
	node  NodeID
	fence transport.Fence
	addr  netip.AddrPort // its advertised address; invalid if it sent none
	at    time.Time
}

// Estranged is a member that is reachable but in another epoch.
type Estranged struct {
	ID    NodeID
	Epoch string
	How   transport.Relation // Behind, Ahead or Split
}

// Estranged returns the members recently seen in another epoch, sorted by ID.
func (c *Cluster) Estranged() []Estranged {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.st.Fence()
	var out []Estranged
	for _, m := range c.sightings {
		if c.sess != nil && c.sess.gossip.Alive(string(m.node)) {
			continue // it has rejoined since
		}
		if r := own.Compare(m.fence); r != transport.Same && time.Since(m.at) < sightingTTL {
			out = append(out, Estranged{m.node, m.fence.Epoch, r})
		}
	}
	slices.SortFunc(out, func(a, b Estranged) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// handleSighting records a sighting, and rejoins if the other member's epoch supersedes this host's.
func (c *Cluster) handleSighting(ctx context.Context, m sighting) {
	c.mu.Lock()
	own, old := c.st.Fence(), c.sightings[m.node]
	if c.sightings == nil {
		c.sightings = map[NodeID]sighting{}
	}

	c.sightings[m.node] = m
	c.mu.Unlock()

	first := old.fence.Epoch != m.fence.Epoch || m.at.Sub(old.at) > sightingTTL
	switch own.Compare(m.fence) {
	case transport.Ahead:
		c.followTakeover(ctx, m.node)
	case transport.Split:
		if first {
			c.log.Error("two partitions of this cluster were recovered separately: run `minictl cluster rejoin` on the hosts of one partition",
				"node", m.node, "name", c.nameOf(m.node), "there", m.fence.Epoch, "here", own.Epoch)
		}
	case transport.Behind:
		if first {
			c.log.Info("a member is in an earlier epoch and must rejoin", "node", m.node, "name", c.nameOf(m.node))
		}
	}
}

// followTakeover rejoins the cluster through a member in a later epoch. It needs no confirmation, because an operator
// ordered that takeover.
func (c *Cluster) followTakeover(ctx context.Context, via NodeID) {
	if !c.op.TryLock() {
		return // the next sighting retries
	}
	var r pendingJoin
	var err error
	if ctx.Err() == nil && c.Clustered() {
		r, err = c.rejoin(ctx, via, false)
	}
	c.op.Unlock()
	if err != nil {
		c.log.Warn("cannot rejoin after a takeover, will retry", "node", via, "name", c.nameOf(via), "err", err)
		return
	}
	c.completeRejoin(ctx, r)
}

// Rejoin resolves a split in which both partitions were taken over: this host abandons its store and joins the other
// partition. via is the name or ID of a member there, and may be empty if there is only one other partition.
//
// After an error this host may be in either partition. If it has switched, it finishes in the background.
func (c *Cluster) Rejoin(ctx context.Context, via string) error {
	r, err := c.abandonPartition(ctx, via)
	if err != nil {
		return err
	}
	c.completeRejoin(ctx, r)
	return nil
}

func (c *Cluster) abandonPartition(ctx context.Context, via string) (pendingJoin, error) {
	if err := c.begin("rejoin"); err != nil {
		return pendingJoin{}, err
	}
	defer c.op.Unlock()

	if err := c.errExternal("rejoin"); err != nil {
		return pendingJoin{}, err
	}

	to, err := c.otherPartition(via)
	if err != nil {
		return pendingJoin{}, fmt.Errorf("rejoin cluster: %w", err)
	}

	r, err := c.rejoin(ctx, to, true)
	if err != nil {
		return pendingJoin{}, fmt.Errorf("rejoin cluster: %w", err)
	}
	return r, nil
}

// pendingJoin is a join or rejoin that was admitted but has not caught up yet.
type pendingJoin struct {
	session *session // nil if this host cannot listen yet
	backend backend
	admitReply
}

// completeRejoin waits until this host has caught up after a rejoin. It runs without op, because the new partition may
// be abandoned in turn and force another rejoin.
func (c *Cluster) completeRejoin(ctx context.Context, r pendingJoin) {
	if r.session == nil {
		return // listenLater retries
	}
	ctx, cancel := c.withTimeout(ctx, opTimeout)
	defer cancel()
	if err := c.completeJoin(ctx, r); err != nil {
		c.log.Warn("rejoined, but not caught up yet", "err", err) // ensureMember retries
	}
}

func (c *Cluster) otherPartition(via string) (NodeID, error) {
	var to []Estranged
	var names []string
	epochs := map[string]bool{}
	for _, e := range c.Estranged() {
		if e.How == transport.Behind || via != "" && via != string(e.ID) && via != c.nameOf(e.ID) {
			continue
		}
		to = append(to, e)
		names = append(names, c.nameOf(e.ID))
		epochs[e.Epoch] = true
	}

	switch {
	case len(to) == 0 && via != "":
		return "", fmt.Errorf("%s has not been seen in another partition of this cluster: %w", via, errdefs.ErrFailedPrecondition)
	case len(to) == 0:
		return "", fmt.Errorf("no host has been seen in another partition of this cluster: there is nothing to join again: %w",
			errdefs.ErrFailedPrecondition)
	case len(epochs) > 1:
		return "", fmt.Errorf("there are several other partitions: name a host of the one to join: %s: %w",
			strings.Join(names, ", "), errdefs.ErrInvalidArgument)
	}
	return to[0].ID, nil
}

// rejoinRequest is sent by a host from another epoch, over transport.Rejoin.
type rejoinRequest struct {
	Fence   transport.Fence `json:"fence"`
	Discard bool            `json:"discard,omitempty"` // an operator chose to abandon the sender's own takeover
}

// rejoin replaces this host's replica with that of via's partition. Its identity, endpoint records and containers are
// unaffected. The old replica's content is stashed until the daemon has merged it; see Before.
func (c *Cluster) rejoin(ctx context.Context, via NodeID, discard bool) (pendingJoin, error) {
	ctx, cancel := c.withTimeout(ctx, opTimeout)
	defer cancel()

	r, err := c.askRejoin(ctx, via, discard)
	if err != nil {
		return pendingJoin{}, err
	}

	if err := c.ledger.StashEpoch(ctx); err != nil { // if the stash cannot be written, fail before closing anything
		return pendingJoin{}, err
	}

	c.log.Warn("rejoining after a takeover", "before", c.Epoch(), "epoch", r.Epoch, "node", via, "name", c.nameOf(via))
	c.stopSession()
	c.presence.SuspendRemote(ctx)
	closed := c.replica()
	if err := c.switchPartition(ctx, r); err != nil {
		c.reopenLater(closed, c.openStore)
		return pendingJoin{}, err
	}

	c.resume()
	return pendingJoin{c.session(), c.replica(), r}, nil
}

// switchPartition replaces the replica with an empty one in the new epoch. After an error the store is closed, and
// cluster.json names the epoch that this host is in.
func (c *Cluster) switchPartition(ctx context.Context, r admitReply) error {
	if err := c.closeBackend(); err != nil {
		c.log.Warn("close the cluster's store", "err", err)
	}
	// Stash again: only the closed replica is sure to hold every acknowledged write.
	err := c.step("rejoin-keep", func() error { return c.ledger.StashEpoch(ctx) })
	if err == nil {
		err = c.step("rejoin-adopt", func() error { return c.adoptEpoch(r) })
		c.presence.SuspendRemote(ctx) // the new node table may have more members
	}
	if err != nil { // this host stays in its epoch and keeps its replica
		return errors.Join(err, c.stash.Replace(c.Epoch(), nil))
	}
	return c.step("rejoin-replica", c.openStore)
}

func (c *Cluster) askRejoin(ctx context.Context, via NodeID, discard bool) (admitReply, error) {
	s := c.session()
	if s == nil {
		return admitReply{}, fmt.Errorf("this host is not listening: %w", errdefs.ErrUnavailable)
	}

	client := rpc.NewClient(func(ctx context.Context, id string) (net.Conn, error) {
		if addr := c.sightedAt(via); addr.IsValid() {
			return s.tr.DialAddr(ctx, id, addr.String(), transport.Rejoin)
		}
		return s.tr.Dial(ctx, id, transport.Rejoin)
	})
	defer client.Close()

	own := c.snapshotState().Fence()
	r, err := rpc.Call[rejoinRequest, admitReply](ctx, client, string(via), callRejoin, rejoinRequest{own, discard}, true)
	if err != nil {
		return admitReply{}, err
	}

	if err := r.check(); err != nil {
		return admitReply{}, err
	}
	if theirs := (transport.Fence{Cluster: r.Cluster, Epoch: r.Epoch, Past: r.Past}); own.Compare(theirs) != transport.Ahead {
		return admitReply{}, fmt.Errorf("node %s does not know epoch %s of this host: %w",
			c.nameOf(via), own.Epoch, errdefs.ErrFailedPrecondition)
	}
	return r, nil
}

// sightedAt returns the address that a member in another epoch advertised. The node table may be outdated.
func (c *Cluster) sightedAt(id NodeID) netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sightings[id].addr
}

// forgetSighting is called when a member is up in this host's epoch.
func (c *Cluster) forgetSighting(id NodeID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.sightings, id)
}

// adoptEpoch persists the new epoch. After a crash from here on, the host drops its replica and requests a new one.
func (c *Cluster) adoptEpoch(r admitReply) error {
	if err := c.ring.Add(r.Sealing...); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	st := c.st
	st.Abandoned = append(slices.Clone(st.Abandoned), statedir.PastEpoch{Epoch: st.Epoch, Decided: store.Revision(c.backend.AppliedIndex())})
	st.Epoch, st.Past, st.Keys, st.Nodes, st.Rejoining, st.Unrecorded = r.Epoch, r.Past, r.Keys, r.Nodes, true, false
	st.Authority, st.TakenOver = r.Roots.Generation, nil
	if err := c.dir.Save(st); err != nil {
		return err
	}

	c.st, c.sightings = st, nil
	c.nodes = map[NodeID]Node{}
	for _, n := range r.Nodes {
		c.nodes[n.ID] = n
	}
	return nil
}

func (c *Cluster) dropReplica() error {
	if err := os.RemoveAll(c.dir.Raft()); err != nil {
		return err
	}
	// If this fails, the replica is dropped again next time. That is harmless, because it is still empty.
	return c.changeState(func(st *statedir.State) { st.Rejoining = false })
}

// serveRejoin readmits a member from another epoch. Any member can, as long as there is a leader.
func (c *Cluster) serveRejoin(ctx context.Context, r rejoinRequest) (admitReply, error) {
	peer := NodeID(rpc.Peer(ctx))
	if err := c.checkAccepted(peer); err != nil {
		return admitReply{}, err
	}

	st := c.snapshotState()
	own := st.Fence()
	if st.Unrecorded {
		return admitReply{}, fmt.Errorf("let node %s join again: this host's takeover is not recorded yet: %w",
			c.nameOf(peer), errdefs.ErrUnavailable)
	}

	switch own.Compare(r.Fence) {
	case transport.Behind:
	case transport.Split:
		if !r.Discard {
			return admitReply{}, own.Check(r.Fence)
		}
	default:
		return admitReply{}, fmt.Errorf("node %s has nothing to join again: %w", peer, errdefs.ErrFailedPrecondition)
	}

	past, err := c.ledger.Readmit(ctx, peer, r.Fence)
	if err != nil {
		return admitReply{}, fmt.Errorf("let node %s join again: %w", c.nameOf(peer), err)
	}

	c.addPast(past)
	c.log.Info("readmitted a member from an earlier epoch", "node", peer, "name", c.nameOf(peer))
	return c.welcome(ctx)
}

// BeforePair is a network, node or service from a partition that this host has abandoned.
type BeforePair = takeover.Leftover

// Before returns the networks from abandoned partitions that the current partition has never seen. The daemon merges or
// drops them, and then calls ForgetBefore.
func (c *Cluster) Before(ctx context.Context) ([]BeforePair, error) {
	return c.ledger.Unmerged(ctx, keyspace.NetworkPrefix)
}

// ServicesBefore is like Before for services, after their secrets, configs and bindings. It includes changed ones.
func (c *Cluster) ServicesBefore(ctx context.Context) ([]BeforePair, error) {
	return c.ledger.Unmerged(ctx, keyspace.ServicePrefixes()...)
}

// ForgetBefore marks results of Before or ServicesBefore as handled, for the whole cluster.
func (c *Cluster) ForgetBefore(ctx context.Context, seen []BeforePair) error {
	return c.ledger.MarkMerged(ctx, seen)
}
