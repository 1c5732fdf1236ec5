package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/records"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/transport"
)

// opsPerTxn keeps one transaction small beside store.MaxTxn, whatever the keys' length.
const opsPerTxn = 1000

// leaveNotice is how long a leaving host waits for its gossip announcement to go out.
const leaveNotice = time.Second

// leaveTimeout bounds each step of Leave that depends on other members.
const leaveTimeout = 10 * time.Second

// Leave takes this host out of its cluster. The others delete its node record, addresses and endpoint records. It
// becomes a cluster of one with a new identity and an empty store. If the others cannot be notified, Leave fails and
// changes nothing, unless force is set.
func (c *Cluster) Leave(ctx context.Context, force bool) error {
	if err := c.begin("leave"); err != nil {
		return err
	}
	defer c.op.Unlock()

	if !c.Clustered() {
		return fmt.Errorf("leave cluster: this host is not in a cluster with others: %w", errdefs.ErrFailedPrecondition)
	}
	if err := c.cfg.Step("leave-cluster"); err != nil {
		return fmt.Errorf("leave cluster: %w", err)
	}

	if err := c.passOn(ctx); err != nil {
		if !force {
			return fmt.Errorf("leave cluster: %w: to leave without the others' knowledge use --force", err)
		}
		c.log.Warn("leaving, and the others may not know all that was made on the side that this host has given up", "err", err)
	}

	c.leaving.Store(true)
	defer c.leaving.Store(false)

	goodbye := c.sayGoodbye
	if c.ExternalStore() != "" {
		goodbye = c.leaveExternal
	}

	err := c.setLeaving(true)
	if err == nil || force {
		err = errors.Join(err, goodbye(ctx))
	}
	if err != nil {
		if !force {
			return errors.Join(fmt.Errorf("leave cluster: %w: to leave without the others' knowledge use --force", err), c.setLeaving(false))
		}
		c.log.Warn("left the cluster without the others' knowledge", "err", err)
	}

	_ = c.cfg.Step("leave-said") // past the point of no return
	return c.depart()
}

// passOn tells the others of what only this host may know, from a side that it has given up.
func (c *Cluster) passOn(ctx context.Context) error {
	if len(c.known()) <= 1 || c.ExternalStore() != "" {
		return nil
	}

	epoch, given := c.Epoch(), c.snapshotState().Given
	ctx, cancel := c.settling(ctx, leaveTimeout)
	defer cancel()

	if err := c.introduce(ctx); err != nil {
		return err
	}

	untold, err := c.Before(ctx)
	if err == nil && len(untold) > 0 {
		err = fmt.Errorf("the others have not heard yet of %d networks that were made on this host's side before a takeover: try again in a few seconds: %w", len(untold), errdefs.ErrUnavailable)
	}
	if err != nil || len(given) == 0 {
		return err
	}

	return c.changeTakeover(ctx, epoch, func(t *Takeover, _ *store.Txn) (bool, error) {
		t.know(given)
		return true, nil
	})
}

// depart is the local part of Leave, after the others have been notified.
func (c *Cluster) depart() error {
	c.stopSession()
	if err := c.closeBackend(); err != nil {
		c.log.Warn("close the cluster's store", "err", err)
	}
	_ = c.cfg.Step("leave-closed")
	return c.startAfresh()
}

// setLeaving persists that a Leave is in progress, so that the next daemon finishes it after a crash.
func (c *Cluster) setLeaving(on bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.st.Leaving = on
	return c.files.save(c.st)
}

// finishLeave completes an interrupted Leave as soon as one member confirms that it has dropped this host.
func (c *Cluster) finishLeave(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		if !c.op.TryLock() { // Close waits for this goroutine
			return false
		}
		defer c.op.Unlock()

		if ctx.Err() != nil || !c.snapshotState().Leaving {
			return true
		}
		if !c.forgotten(ctx) {
			return false
		}
		if err := c.depart(); err != nil {
			c.log.Error("finish leaving the cluster, trying on", "err", err)
			return true
		}

		c.log.Info("left the cluster, as an earlier daemon had begun to")
		return true
	})
}

// forgotten asks the members in turn to drop this host, and reports whether one has.
func (c *Cluster) forgotten(ctx context.Context) bool {
	s, self, others := c.session(), c.Self().ID, c.known()
	delete(others, self)
	if len(others) == 0 {
		return true
	}
	if s == nil {
		return false
	}

	for id := range others {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		_, err := rpc.Call[memberRequest, appliedBody](call, s.client, string(id), callForget, memberRequest{ID: self}, true)
		cancel()
		if hasForgotten(err) {
			return true
		}
		c.log.Debug("cannot finish leaving the cluster yet", "node", id, "err", err)
	}
	return false
}

// hasForgotten reports whether the result of callForget shows that the member has dropped this host: the call succeeded
// or the connection was rejected. A fenced connection does not count, because that member is in another epoch and still
// expects this host.
func hasForgotten(err error) bool {
	var answered *rpc.Error
	return err == nil || errdefs.IsPermissionDenied(err) && !errors.As(err, &answered) && !errors.Is(err, transport.ErrFenced)
}

// sayGoodbye has the other members drop this host.
func (c *Cluster) sayGoodbye(ctx context.Context) error {
	self := c.Self()
	if len(c.known()) <= 1 {
		return nil // last member
	}

	s := c.session()
	if s == nil || len(c.live()) == 0 {
		return fmt.Errorf("no other member is alive: %w", errdefs.ErrUnavailable)
	}

	if c.decider().IsLeader() { // hand over first: if that fails, nothing has changed
		ctx, cancel := c.settling(ctx, leaveTimeout)
		defer cancel()
		if err := c.yield(ctx); err != nil {
			return err
		}
	}

	ctx, cancel := c.settling(ctx, leaveTimeout)
	defer cancel()

	if err := c.askForget(ctx, s.client, self.ID); err != nil {
		return err
	}
	if err := s.gossip.Leave(leaveNotice); err != nil {
		c.log.Debug("leave gossip", "err", err) // they notice in seconds, and the node record is gone
	}
	return nil
}

// askForget asks another member to drop this host. It cannot do so itself, because its requests are rejected halfway
// through.
func (c *Cluster) askForget(ctx context.Context, client *rpc.Client, self NodeID) error {
	for {
		to, ok := c.Leader()
		if live := c.live(); (!ok || to == self) && len(live) > 0 {
			to = live[0].ID
		}
		_, err := rpc.Call[memberRequest, appliedBody](ctx, client, string(to), callForget, memberRequest{ID: self}, true)
		if hasForgotten(err) {
			return nil
		}
		select { // the successor may not know yet that it leads
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return err
		}
	}
}

// Remove drops a node, given by name or ID, with its addresses, its endpoint records and its place in raft. A live node
// should use Leave and is removed only with force.
//
// The credentials it knew are replaced: join tokens at once, the gossip key as soon as every live member has the new
// one, and the sealing key with the next secret. It also knew the CA's key, which lets it sign certificates but not add
// members; see RotateAuthority.
func (c *Cluster) Remove(ctx context.Context, node string, force bool) error {
	if err := c.begin("change"); err != nil {
		return err
	}
	defer c.op.Unlock()

	members := c.Members()
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == node || string(m.ID) == node })
	if i < 0 {
		return fmt.Errorf("remove node %s: no such node: %w", node, errdefs.ErrNotFound)
	}

	m := members[i]
	if err := c.mayRemove(m, members, force); err != nil {
		return fmt.Errorf("remove node %s: %w", node, err)
	}

	steps := []func() error{
		func() error { _, err := c.onLeader(ctx, callRemove, memberRequest{ID: m.ID}, c.removePeer); return err },
		func() error { return c.forget(ctx, m.ID) },
		func() error {
			_, err := c.store.Txn(ctx, store.Txn{Then: []store.Op{{Key: prefixToken, Prefix: true}, {Key: keySealing, Delete: true}}})
			return err
		},
		func() error { return c.rotateKeys(ctx) },
	}

	for _, step := range steps {
		if err := step(); err != nil {
			return fmt.Errorf("remove node %s: %w", node, err)
		}
	}

	c.awaitUnknown(ctx, m.ID)
	return nil
}

// awaitUnknown waits briefly for a removed node to leave the node table, so that the next command does not list it.
func (c *Cluster) awaitUnknown(ctx context.Context, id NodeID) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	for {
		c.mu.Lock()
		_, ok := c.nodes[id]
		news := c.news
		c.mu.Unlock()
		if !ok {
			return
		}
		select {
		case <-news:
		case <-ctx.Done():
			return
		}
	}
}

// mayRemove returns an error if m must not be removed.
func (c *Cluster) mayRemove(m Member, members []Member, force bool) error {
	met := slices.ContainsFunc(c.Estranged(), func(e Estranged) bool { return e.ID == m.ID })
	switch {
	case m.ID == c.Self().ID:
		return fmt.Errorf("it is this host: run `minictl cluster leave`: %w", errdefs.ErrFailedPrecondition)
	case m.Alive && !force:
		return fmt.Errorf("it is alive: run `minictl cluster leave` on it, or, if it is in other hands, remove it with --force: %w", errdefs.ErrFailedPrecondition)
	case met && !force:
		return fmt.Errorf("it was met a moment ago, on another side of this cluster: let it join again first, or, if it is in other hands, remove it with --force: %w", errdefs.ErrFailedPrecondition)
	case m.Alive && m.Voter && !slices.ContainsFunc(members, func(o Member) bool { return o.Voter && o.ID != m.ID }):
		return fmt.Errorf("it is alive and decides alone: switch it off, and run `minictl cluster recover` here first: %w", errdefs.ErrFailedPrecondition)
	}
	return nil
}

// forget deletes a node and its addresses from the store. Addresses go first, so that the removal can be repeated after
// a crash. A second pass frees addresses that the node claimed in the meantime.
func (c *Cluster) forget(ctx context.Context, id NodeID) error {
	ops, err := c.addressesOf(ctx, id)
	if err != nil {
		return err
	}

	nodes, _, err := c.store.Range(ctx, nodeKey(id), true)
	if err != nil {
		return fmt.Errorf("drop node: %w", err)
	}

	for _, p := range nodes {
		if n, err := decodeNode(p.Value); err == nil && n.ID == id {
			ops = append(ops, store.Op{Key: nameKey(n.Name), Delete: true})
		}
	}

	ops = append(ops, store.Op{Key: nodeSpecKey(id), Delete: true}, store.Op{Key: nodeKey(id), Delete: true})
	if err := c.drop(ctx, ops); err != nil {
		return err
	}

	if ops, err = c.addressesOf(ctx, id); err != nil {
		return err
	}
	return c.drop(ctx, ops)
}

// addressesOf returns the operations that delete a node's addresses.
func (c *Cluster) addressesOf(ctx context.Context, id NodeID) (ops []store.Op, err error) {
	pairs, _, err := c.store.Range(ctx, prefixAddress, true)
	if err != nil {
		return nil, fmt.Errorf("free addresses: %w", err)
	}
	for _, p := range pairs {
		var v struct {
			Node NodeID `json:"node"`
		}
		if json.Unmarshal(p.Value, &v) == nil && v.Node == id {
			ops = append(ops, store.Op{Key: p.Key, Delete: true})
		}
	}
	return ops, nil
}

// drop commits ops in as many transactions as needed.
func (c *Cluster) drop(ctx context.Context, ops []store.Op) error {
	for len(ops) > 0 {
		n := min(len(ops), opsPerTxn)
		if _, err := c.store.Txn(ctx, store.Txn{Then: ops[:n]}); err != nil {
			return fmt.Errorf("drop node: %w", err)
		}
		ops = ops[n:]
	}
	return nil
}

// startAfresh makes this host a new cluster of one. On error it keeps retrying in the background.
func (c *Cluster) startAfresh() error {
	closed := c.decider()
	err := c.forgetAll()
	if err != nil {
		c.comeBack(closed, c.forgetAll)
		return fmt.Errorf("leave cluster: %w", err)
	}
	return nil
}

func (c *Cluster) forgetAll() error {
	st, err := c.files.reset()
	if err != nil {
		return err
	}

	if err := c.ring.Forget(); err != nil {
		return err
	}

	_ = c.cfg.Step("leave-afresh")
	node, err := identity.Load(c.files.identity())
	if err != nil {
		return err
	}

	st.Incarnation = nextIncarnation(0, time.Now())
	st.Self = describe(Node{ID: NodeID(node.ID), Name: c.cfg.Name, Version: c.cfg.Version, Witness: c.cfg.Witness})

	c.mu.Lock()
	c.st, c.node = st, node
	c.nodes = map[NodeID]Node{}
	c.mu.Unlock()

	gone := c.pub.restart(node.ID, st.Incarnation)
	if err := c.openStore(); err != nil {
		return err
	}

	c.applied(c.ctx, gone)
	c.events.add(event{members: true})
	return nil
}

// restart empties the table for a new identity and returns the networks that had remote records.
func (p *publisher) restart(self string, incarnation uint64) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var networks []string
	for _, owner := range p.table.Owners() {
		networks = append(networks, p.table.Drop(owner)...)
	}
	p.table = records.New(self, incarnation, nil)
	return networks
}

// dropOthers forgets all other hosts' records.
func (p *publisher) dropOthers() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, owner := range p.table.Owners() {
		p.table.Drop(owner)
	}
}

// serveForget drops a node that is leaving or failed to join. A host may ask only for itself.
func (c *Cluster) serveForget(ctx context.Context, r memberRequest, peer string) (appliedBody, error) {
	if peer != string(r.ID) {
		return appliedBody{}, fmt.Errorf("node %s may not remove node %s: %w", peer, r.ID, errdefs.ErrPermissionDenied)
	}
	if _, err := c.onLeader(ctx, callRemove, memberRequest{ID: r.ID}, c.removePeer); err != nil {
		return appliedBody{}, err
	}
	return appliedBody{}, c.forget(ctx, r.ID)
}
