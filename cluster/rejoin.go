package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/transport"
)

// metFor is how long a sighting or a refusal stays valid. Connections are retried every few seconds.
const metFor = 15 * time.Second

// meeting is a contact with a member in another epoch.
type meeting struct {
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
	own := c.st.fence()
	var out []Estranged
	for _, m := range c.met {
		if c.sess != nil && c.sess.gossip.Alive(string(m.node)) {
			continue // it has rejoined since
		}
		if r := own.Compare(m.fence); r != transport.Same && time.Since(m.at) < metFor {
			out = append(out, Estranged{m.node, m.fence.Epoch, r})
		}
	}
	slices.SortFunc(out, func(a, b Estranged) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// meet records a sighting, and rejoins if the other member's epoch supersedes this host's.
func (c *Cluster) meet(ctx context.Context, m meeting) {
	c.mu.Lock()
	own, old := c.st.fence(), c.met[m.node]
	if c.met == nil {
		c.met = map[NodeID]meeting{}
	}

	c.met[m.node] = m
	c.mu.Unlock()

	first := old.fence.Epoch != m.fence.Epoch || m.at.Sub(old.at) > metFor
	switch own.Compare(m.fence) {
	case transport.Ahead:
		c.followTakeover(ctx, m.node)
	case transport.Split:
		if first {
			c.log.Error("both sides of this cluster were taken over: run `minictl cluster rejoin` on the hosts of one side",
				"node", m.node, "name", c.nameOf(m.node), "there", m.fence.Epoch, "here", own.Epoch)
		}
	case transport.Behind:
		if first {
			c.log.Info("a member is from before the takeover, and is told to join again", "node", m.node, "name", c.nameOf(m.node))
		}
	}
}

// followTakeover rejoins the cluster through a member in a later epoch. It needs no confirmation, because an operator
// ordered that takeover.
func (c *Cluster) followTakeover(ctx context.Context, via NodeID) {
	if !c.op.TryLock() {
		return // the next sighting retries
	}
	var r rejoined
	var err error
	if ctx.Err() == nil && c.Clustered() {
		r, err = c.rejoin(ctx, via, false)
	}
	c.op.Unlock()
	if err != nil {
		c.log.Warn("cannot join again after a takeover, trying on", "node", via, "name", c.nameOf(via), "err", err)
		return
	}
	c.settleAgain(ctx, r)
}

// Rejoin resolves a split in which both partitions were taken over: this host abandons its store and joins the other
// partition. via is the name or ID of a member there, and may be empty if there is only one other partition.
//
// After an error this host may be in either partition. If it has switched, it finishes in the background.
func (c *Cluster) Rejoin(ctx context.Context, via string) error {
	r, err := c.giveUp(ctx, via)
	if err != nil {
		return err
	}
	c.settleAgain(ctx, r)
	return nil
}

func (c *Cluster) giveUp(ctx context.Context, via string) (rejoined, error) {
	if err := c.begin("rejoin"); err != nil {
		return rejoined{}, err
	}
	defer c.op.Unlock()

	if err := c.errExternal("rejoin"); err != nil {
		return rejoined{}, err
	}

	to, err := c.otherSide(via)
	if err != nil {
		return rejoined{}, fmt.Errorf("rejoin cluster: %w", err)
	}

	r, err := c.rejoin(ctx, to, true)
	if err != nil {
		return rejoined{}, fmt.Errorf("rejoin cluster: %w", err)
	}
	return r, nil
}

// rejoined is a join or rejoin that was admitted but has not caught up yet.
type rejoined struct {
	session *session // nil if this host cannot listen yet
	backend backend
	admitReply
}

// settleAgain waits until this host has caught up after a rejoin. It runs without op, because the new partition may be
// abandoned in turn and force another rejoin.
func (c *Cluster) settleAgain(ctx context.Context, r rejoined) {
	if r.session == nil {
		return // listenLater retries
	}
	ctx, cancel := c.settling(ctx, settleTimeout)
	defer cancel()
	if err := c.settle(ctx, r); err != nil {
		c.log.Warn("joined again, and not all is known here yet", "err", err) // ensureMember retries
	}
}

func (c *Cluster) otherSide(via string) (NodeID, error) {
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
		return "", fmt.Errorf("%s is not met on another side of this cluster: %w", via, errdefs.ErrFailedPrecondition)
	case len(to) == 0:
		return "", fmt.Errorf("no host is met on another side of this cluster: there is nothing to join again: %w", errdefs.ErrFailedPrecondition)
	case len(epochs) > 1:
		return "", fmt.Errorf("there are several other sides: name a host of the one to join: %s: %w", strings.Join(names, ", "), errdefs.ErrInvalidArgument)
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
func (c *Cluster) rejoin(ctx context.Context, via NodeID, discard bool) (rejoined, error) {
	ctx, cancel := c.settling(ctx, settleTimeout)
	defer cancel()

	r, err := c.askRejoin(ctx, via, discard)
	if err != nil {
		return rejoined{}, err
	}

	if err := c.keepBefore(ctx); err != nil { // if the stash cannot be written, fail before closing anything
		return rejoined{}, err
	}

	c.log.Warn("joining again after a takeover", "before", c.Epoch(), "epoch", r.Epoch, "node", via, "name", c.nameOf(via))
	c.stopSession()
	c.suspendOthers(ctx)
	closed := c.decider()
	if err := c.changeSides(ctx, r); err != nil {
		c.comeBack(closed, c.openStore)
		return rejoined{}, err
	}

	c.resume()
	return rejoined{c.session(), c.decider(), r}, nil
}

// changeSides replaces the replica with an empty one in the new epoch. After an error the store is closed, and
// cluster.json names the epoch that this host is in.
func (c *Cluster) changeSides(ctx context.Context, r admitReply) error {
	if err := c.closeBackend(); err != nil {
		c.log.Warn("close the cluster's store", "err", err)
	}
	// Stash again: only the closed replica is sure to hold every acknowledged write.
	err := c.step("rejoin-keep", func() error { return c.keepBefore(ctx) })
	if err == nil {
		err = c.step("rejoin-adopt", func() error { return c.adoptEpoch(r) })
		c.suspendOthers(ctx) // the new node table may have more members
	}
	if err != nil { // this host stays in its epoch and keeps its replica
		return errors.Join(err, c.saveBefore(nil))
	}
	return c.step("rejoin-replica", c.openStore)
}

// keepBefore stashes the networks, nodes and services of the current epoch. Addresses are left out, because each host
// reclaims its own.
func (c *Cluster) keepBefore(ctx context.Context) error {
	var all []store.Pair
	for _, prefix := range []string{prefixNetwork, prefixNodes, prefixService} {
		pairs, _, err := c.decider().Range(ctx, prefix, false)
		if err != nil {
			return err
		}
		all = append(all, pairs...)
	}
	return c.saveBefore(all)
}

// openStore finishes any pending epoch change and opens the store that cluster.json names.
func (c *Cluster) openStore() error {
	if err := c.saveState(); err != nil {
		return err
	}
	if err := c.finishEpoch(c.ctx); err != nil {
		return err
	}
	return c.reopenBackend(c.ctx, !c.Clustered())
}

// reopen replaces the closed store. On error it keeps retrying in the background.
func (c *Cluster) reopen() error {
	closed := c.decider()
	err := c.openStore()
	if err != nil {
		c.comeBack(closed, c.openStore)
	}
	return err
}

// comeBack retries open until it succeeds or another operation has replaced the closed backend. This recovers from
// conditions such as a full disk.
func (c *Cluster) comeBack(closed backend, open func() error) {
	c.wg.Go(func() {
		everySecond(c.ctx, func() (done bool) {
			if !c.op.TryLock() {
				return false
			}
			defer c.op.Unlock()

			if c.ctx.Err() != nil || c.decider() != closed {
				return true
			}
			if err := open(); err != nil {
				c.log.Warn("cannot open the cluster's store again, trying on", "err", err)
				return false
			}
			if c.Clustered() {
				c.resume()
			}
			return true
		})
	})
}

func (c *Cluster) askRejoin(ctx context.Context, via NodeID, discard bool) (admitReply, error) {
	s := c.session()
	if s == nil {
		return admitReply{}, fmt.Errorf("this host is not listening: %w", errdefs.ErrUnavailable)
	}

	client := rpc.NewClient(func(ctx context.Context, id string) (net.Conn, error) {
		if addr := c.metAt(via); addr.IsValid() {
			return s.tr.DialAddr(ctx, id, addr.String(), transport.Rejoin)
		}
		return s.tr.Dial(ctx, id, transport.Rejoin)
	})
	defer client.Close()

	own := c.snapshotState().fence()
	r, err := rpc.Call[rejoinRequest, admitReply](ctx, client, string(via), callRejoin, rejoinRequest{own, discard}, true)
	if err != nil {
		return admitReply{}, err
	}

	if err := r.check(); err != nil {
		return admitReply{}, err
	}
	if theirs := (transport.Fence{Cluster: r.Cluster, Epoch: r.Epoch, Past: r.Past}); own.Compare(theirs) != transport.Ahead {
		return admitReply{}, fmt.Errorf("node %s does not know epoch %s of this host: %w", c.nameOf(via), own.Epoch, errdefs.ErrFailedPrecondition)
	}
	return r, nil
}

// metAt returns the address that a member in another epoch advertised. The node table may be outdated.
func (c *Cluster) metAt(id NodeID) netip.AddrPort {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.met[id].addr
}

// adoptEpoch persists the new epoch. After a crash from here on, the host drops its replica and requests a new one.
func (c *Cluster) adoptEpoch(r admitReply) error {
	if err := c.ring.Add(r.Sealing...); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	st := c.st
	st.Given = append(slices.Clone(st.Given), sideLeft{st.Epoch, store.Revision(c.backend.AppliedIndex())})
	st.Epoch, st.Past, st.Keys, st.Nodes, st.Rejoining, st.Unnoted = r.Epoch, r.Past, r.Keys, r.Nodes, true, false
	st.Authority, st.Taken = r.Roots.Generation, nil
	if err := c.files.save(st); err != nil {
		return err
	}

	c.st, c.met = st, nil
	c.nodes = map[NodeID]Node{}
	for _, n := range r.Nodes {
		c.nodes[n.ID] = n
	}
	return nil
}

func (c *Cluster) dropReplica() error {
	if err := os.RemoveAll(c.files.raft()); err != nil {
		return err
	}
	// If this fails, the replica is dropped again next time. That is harmless, because it is still empty.
	return c.changeState(func(st *state) { st.Rejoining = false })
}

// serveRejoin readmits a member from another epoch. Any member can, as long as there is a leader.
func (c *Cluster) serveRejoin(ctx context.Context, r rejoinRequest) (admitReply, error) {
	peer := NodeID(rpc.Peer(ctx))
	if err := c.accepted(peer); err != nil {
		return admitReply{}, err
	}

	st := c.snapshotState()
	own := st.fence()
	if st.Unnoted {
		return admitReply{}, fmt.Errorf("let node %s join again: this host's takeover is not noted yet: %w", c.nameOf(peer), errdefs.ErrUnavailable)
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

	if err := c.absorb(ctx, peer, r.Fence); err != nil {
		return admitReply{}, fmt.Errorf("let node %s join again: %w", c.nameOf(peer), err)
	}

	c.log.Info("let a member from before a takeover join again", "node", peer, "name", c.nameOf(peer))
	return c.welcome(ctx)
}

// absorb records that peer has rejoined and marks its epochs as past, so that hosts still in them rejoin too. It
// returns all past epochs.
func (c *Cluster) absorb(ctx context.Context, peer NodeID, theirs transport.Fence) error {
	var past []string
	err := c.changeTakeover(ctx, c.Epoch(), func(t *Takeover, txn *store.Txn) (bool, error) {
		past = nil
		epochs, err := c.readFresh(ctx, keyEpochs, &past)
		if err != nil {
			return false, err
		}
		past = addEpochs(addEpochs(past, theirs.Past...), theirs.Epoch)
		t.Missing = slices.DeleteFunc(t.Missing, func(id NodeID) bool { return id == peer })
		if !slices.Contains(t.Settling, peer) {
			t.Settling = append(t.Settling, peer)
		}
		value, err := json.Marshal(past)
		txn.If, txn.Then = append(txn.If, epochs), append(txn.Then, store.Op{Key: keyEpochs, Value: value})
		return true, err
	})
	if err == nil {
		c.addPast(past)
	}
	return err
}

// carried encodes v as the new value of key, preserving fields that a newer release has stored there.
func (c *Cluster) carried(ctx context.Context, key string, v any) (json.RawMessage, error) {
	p, _, err := store.Get(ctx, c.store, key, false)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", key, err)
	}
	return store.Carry(p.Value, v)
}

// readFresh decodes a key's value, if there is one, and gives the condition that it has not changed.
func (c *Cluster) readFresh(ctx context.Context, key string, v any) (store.Cond, error) {
	p, ok, err := store.Get(ctx, c.store, key, true)
	if err == nil && ok {
		err = json.Unmarshal(p.Value, v)
	}
	if err != nil {
		return store.Cond{}, fmt.Errorf("read %s: %w", key, err)
	}
	return store.Cond{Key: key, Rev: p.Rev}, nil
}

func (f files) before() string { return f.dir + "/before.json" }

// BeforePair is a network, node or service from a partition that this host has abandoned.
type BeforePair struct {
	store.Pair

	Epoch string `json:"epoch,omitempty"` // the abandoned epoch
	asked string // the epoch in which Unmerged returned it
}

// saveBefore replaces the leftovers of epoch with pairs. Those of other epochs stay, unless pairs has the same key.
func (c *Cluster) saveBefore(pairs []store.Pair) error {
	epoch := c.Epoch()
	return c.changeBefore(func(old []BeforePair) []BeforePair {
		old = slices.DeleteFunc(old, func(o BeforePair) bool {
			return o.Epoch == epoch || slices.ContainsFunc(pairs, func(p store.Pair) bool { return p.Key == o.Key })
		})
		for _, p := range pairs {
			old = append(old, BeforePair{Pair: p, Epoch: epoch})
		}
		return old
	})
}

// changeBefore atomically replaces the leftovers with the result of change.
func (c *Cluster) changeBefore(change func([]BeforePair) []BeforePair) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	list, err := c.files.loadBefore()
	if err != nil {
		return err
	}
	if list = change(list); len(list) == 0 {
		return removeFile(c.files.before())
	}
	b, err := json.Marshal(list)
	if err != nil {
		return fmt.Errorf("keep what this host had decided: %w", err)
	}
	return identity.WriteFile(c.files.before(), b)
}

// loadBefore returns all leftovers.
func (f files) loadBefore() ([]BeforePair, error) {
	b, err := os.ReadFile(f.before())
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	var out []BeforePair
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		return nil, fmt.Errorf("read what this host had decided: %w", err)
	}
	return out, nil
}

// Before returns the networks from abandoned partitions that the current partition has never seen. The daemon merges or
// drops them, and then calls ForgetBefore.
func (c *Cluster) Before(ctx context.Context) ([]BeforePair, error) {
	return c.unknown(ctx, prefixNetwork)
}

// ServicesBefore is like Before for services. It includes services that the abandoned partition changed.
func (c *Cluster) ServicesBefore(ctx context.Context) ([]BeforePair, error) {
	return c.unknown(ctx, prefixService)
}

// unknown returns the leftovers below prefix that the current partition has never seen, and drops the others below
// prefix from the stash.
func (c *Cluster) unknown(ctx context.Context, prefix string) ([]BeforePair, error) {
	list, err := c.before(func(p BeforePair) bool { return strings.HasPrefix(p.Key, prefix) })
	epoch := c.Epoch()
	if err != nil || len(list) == 0 {
		return nil, err
	}

	b := c.decider()
	var t Takeover
	last, err := c.readFresh(ctx, keyTakeover, &t)
	if err != nil {
		return nil, err
	}

	if err := b.WaitApplied(ctx, uint64(last.Rev)); err != nil { // drop leftovers only once the local replica has caught up
		return nil, err
	}

	known := slices.DeleteFunc(slices.Clone(list), func(p BeforePair) bool { return !t.has(p) })
	list = slices.DeleteFunc(list, t.has)
	for i := range list {
		list[i].asked = epoch
	}
	return list, c.forgetBefore(known)
}

// before returns the matching leftovers of abandoned epochs. The stash also holds the current epoch's while a rejoin is
// being prepared.
func (c *Cluster) before(some func(BeforePair) bool) ([]BeforePair, error) {
	list, err := c.files.loadBefore()
	now := c.Epoch()
	return slices.DeleteFunc(list, func(p BeforePair) bool { return p.Epoch == now || !some(p) }), err
}

// isNode reports whether p is a node's record, name or spec.
func (p BeforePair) isNode() bool { return strings.HasPrefix(p.Key, prefixNodes) }

// ForgetBefore marks leftovers returned by Unmerged as handled. The mark is cluster-wide, so a host that rejoins later
// cannot resurrect an object that was deleted in the meantime.
func (c *Cluster) ForgetBefore(ctx context.Context, seen []BeforePair) error {
	list, err := c.before(func(p BeforePair) bool { return slices.ContainsFunc(seen, p.is) })
	if err != nil || len(list) == 0 {
		return err
	}
	err = c.changeTakeover(ctx, seen[0].asked, func(t *Takeover, _ *store.Txn) (bool, error) {
		for _, p := range list {
			t.add(p.Key)
		}
		return true, nil
	})
	if err != nil {
		return err
	}
	return c.forgetBefore(list)
}

func (c *Cluster) forgetBefore(gone []BeforePair) error {
	return c.changeBefore(func(old []BeforePair) []BeforePair { return without(old, gone) })
}

func without(list, gone []BeforePair) []BeforePair {
	return slices.DeleteFunc(list, func(p BeforePair) bool { return slices.ContainsFunc(gone, p.is) })
}

func (p BeforePair) is(o BeforePair) bool {
	return p.Key == o.Key && p.Rev == o.Rev && p.Epoch == o.Epoch
}
