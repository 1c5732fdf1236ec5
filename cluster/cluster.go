package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/keyring"
	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/presence"
	"github.com/minictl/minictl/cluster/sealing"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/stable"
	"github.com/minictl/minictl/cluster/takeover"
	"github.com/minictl/minictl/cluster/transport"
	"github.com/minictl/minictl/cluster/trust"
)

// Config configures a Cluster.
type Config struct {
	Dir     string // holds all persistent state; see package statedir
	Name    string // of this host, unique in a cluster; default: the host name
	Version string // of the daemon
	Log     *slog.Logger
	// Applied, if set, is called after other hosts' records on these networks have changed and before the change is
	// acknowledged. So when the sender's Publish returns, this host already resolves names and forwards packets
	// accordingly.
	Applied func(ctx context.Context, networks []string) error
	// Applies reports whether the daemon is ready to apply records. Until then they are stored but not acknowledged.
	// Nil means ready.
	Applies func() bool
	// Yield commits or refuses another member's transaction that takes addresses from this host. Nil refuses all.
	Yield func(ctx context.Context, t store.Txn) (store.Revision, error)
	// Streams are the handlers for Stream requests, by name.
	Streams map[string]StreamFunc
	// MembersChanged, if set, is called after a member joined, left, failed or changed. Calls do not overlap.
	MembersChanged func()
	// Addresses lets this host follow its interfaces to new addresses. If nil, it waits for the old ones to return.
	Addresses Addresses
	// Now is the clock for certificates and join tokens. Nil means time.Now.
	Now func() time.Time
	// Step, if set, is called at each step of Init, Join, Leave and admission. An error fails the step. It is for
	// tests.
	Step func(name string) error
	// Witness makes this host vote but run no containers.
	Witness bool
	// External, if set, is an external store that replaces raft.
	External *External
	// Wire is the network between members. Nil means the kernel's.
	Wire transport.Wire
}

// Cluster is this host's part of its cluster. All methods may be called concurrently.
type Cluster struct {
	cfg   Config
	log   *slog.Logger
	dir   statedir.Dir
	store *stable.Store

	ctx    context.Context // for background goroutines; canceled by Close
	cancel context.CancelFunc
	// closing is canceled before ctx. Close waits for the operation in progress, which must stop waiting for other
	// hosts.
	closing    context.Context
	beginClose context.CancelFunc
	wg         sync.WaitGroup

	op opLock // serializes Init, Join, Leave, Recover, Close and the like; taken before mu

	ring     *keyring.Ring // the keys that seal secrets
	sealer   *sealing.Sealer
	presence *presence.Replicator
	trust    *trust.Manager
	stash    *takeover.Stash
	ledger   *takeover.Ledger

	mu           sync.Mutex // guards this group of fields
	st           statedir.State
	node         *identity.Node
	backend      backend
	streams      *streams
	sess         *session // nil while nothing listens
	nodes        map[NodeID]Node
	nodesChanged chan struct{} // closed at the next change of nodes
	closed       bool
	routesSent   bool                // see SetRoutes
	opened       time.Time           // when the replica was opened
	sightings    map[NodeID]sighting // members seen in other epochs
	lastRefusal  refusal

	skipLearnerUntil atomic.Int64 // Unix nanoseconds; see awaitLearner
	leaving          atomic.Bool  // keepVoters must not undo what Leave does
}

// Open resumes from the state in cfg.Dir. An empty directory becomes a cluster of one. Open does not wait for other
// members.
func Open(ctx context.Context, cfg Config) (*Cluster, error) {
	if cfg.Name == "" {
		name, err := os.Hostname()
		if err != nil {
			return nil, fmt.Errorf("open cluster: %w", err)
		}
		cfg.Name = name
	}
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.Wire == nil {
		cfg.Wire = transport.Kernel{}
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Step == nil {
		cfg.Step = func(string) error { return nil }
	}

	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open cluster: %w", err)
	}

	c := &Cluster{
		cfg:          cfg,
		log:          cfg.Log.With("component", "cluster"),
		dir:          statedir.Dir(cfg.Dir),
		op:           newOpLock(),
		nodesChanged: make(chan struct{}),
		nodes:        map[NodeID]Node{},
	}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.closing, c.beginClose = context.WithCancel(c.ctx)

	if err := c.load(ctx); err != nil {
		c.cancel()
		return nil, fmt.Errorf("open cluster: %w", err)
	}

	c.assemble()
	if err := c.start(); err != nil {
		return nil, errors.Join(fmt.Errorf("open cluster: %w", err), c.Close())
	}
	return c, nil
}

// assemble builds the feature packages on top of the loaded state.
func (c *Cluster) assemble() {
	host := hostView{c}
	c.store = stable.New(c.backend, c.awaitLearner)
	c.sealer = sealing.New(c.ring, c.store, host, c.log)
	c.trust = trust.New(c.store, host, c.now, c.log)
	c.stash = takeover.NewStash(c.dir.Stash())
	c.ledger = takeover.NewLedger(c.store, c.stash, host, c.log)
	c.presence = presence.New(host, presence.Config{
		Dir:            c.dir,
		Incarnation:    c.st.Incarnation,
		Log:            c.log,
		Applied:        c.cfg.Applied,
		Applies:        c.cfg.Applies,
		MemberUp:       c.forgetSighting,
		MembersChanged: c.cfg.MembersChanged,
	})
}

// load reads the state directory and opens the replica.
func (c *Cluster) load(ctx context.Context) (err error) {
	if c.st, err = c.dir.Load(); err != nil {
		return err
	}
	if c.node, err = identity.Load(c.dir.Identity()); err != nil {
		return err
	}
	if c.ring, err = keyring.Load(c.dir.Keyring()); err != nil {
		c.log.Error("cannot read the sealing keys; will fetch them from other members", "err", err)
	}

	c.st.Incarnation = statedir.NextIncarnation(c.st.Incarnation, time.Now())
	if !c.st.Clustered {
		c.st.Self = node.Describe(Node{ID: NodeID(c.node.ID), Name: c.cfg.Name, Version: c.cfg.Version, Witness: c.cfg.Witness})
	}
	if c.st.Self.ID != NodeID(c.node.ID) {
		return fmt.Errorf("%s is of node %s, the key in %s of node %s: %w",
			c.dir.StateFile(), c.st.Self.ID, c.dir.Identity(), c.node.ID, errdefs.ErrDataLoss)
	}
	if err := c.dir.Save(c.st); err != nil {
		return err
	}

	if err := c.finishEpoch(ctx); err != nil {
		return err
	}

	for _, n := range c.st.Nodes {
		c.nodes[n.ID] = n
	}

	if err := c.chooseStore(ctx); err != nil {
		return err
	}

	c.backend, c.streams, err = c.openBackend(ctx, c.st.Self.ID, !c.st.Clustered)
	return err
}

// finishEpoch completes an epoch change that was interrupted.
func (c *Cluster) finishEpoch(ctx context.Context) error {
	st := c.snapshotState()
	switch {
	case st.Rejoining:
		return c.dropReplica()
	case st.Recovering:
		return c.recoverReplica(ctx)
	}
	return nil
}

// start launches the background goroutines, and listens if this host is clustered.
func (c *Cluster) start() error {
	watch, err := c.store.Watch(c.ctx, keyspace.NodePrefix)
	if err != nil {
		return err
	}

	keys, err := c.store.Watch(c.ctx, keyspace.GossipKeys)
	if err != nil {
		return err
	}

	epochs, err := c.store.Watch(c.ctx, keyspace.Epochs)
	if err != nil {
		return err
	}

	authority, err := c.store.Watch(c.ctx, keyspace.CA)
	if err != nil {
		return err
	}

	sealingKey, err := c.store.Watch(c.ctx, keyspace.SealingKey)
	if err != nil {
		return err
	}

	c.wg.Go(func() { c.watchSealing(c.ctx, sealingKey) })
	c.wg.Go(func() { c.watchAuthority(authority) })
	c.wg.Go(func() { c.keepRotating(c.ctx) })
	c.wg.Go(func() { c.keepAddress(c.ctx) })
	c.wg.Go(func() { c.watchNodes(watch) })
	c.wg.Go(func() { c.watchEpochs(epochs) })
	c.wg.Go(func() { c.watchKeys(keys) })
	c.wg.Go(func() { c.presence.Run(c.ctx) })
	c.wg.Go(func() { c.keepVoters(c.ctx) })
	c.wg.Go(func() { c.watchRoles(c.ctx) })
	c.wg.Go(func() { c.keepCertificate(c.ctx) })
	c.presence.Resume()

	switch {
	case c.ExternalStore() != "":
		return c.startExternal()
	case c.Clustered():
		c.resume()
	}
	return nil
}

// background runs f in a goroutine that Close waits for, unless Close has begun.
func (c *Cluster) background(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.wg.Go(f)
	}
}

// resume listens again and continues interrupted operations. At boot the advertised address may not exist yet, so
// listening is retried in the background rather than failing the daemon's start.
func (c *Cluster) resume() {
	err := c.listen()
	if err != nil {
		c.log.Warn("cannot listen on the cluster port yet, trying again", "err", err)
		c.wg.Go(func() { c.listenLater(c.ctx) })
	}

	c.wg.Go(func() { c.recordTakeoverLater(c.ctx) })
	c.wg.Go(func() { c.introduceLater(c.ctx) })
	c.wg.Go(func() {
		if c.snapshotState().Leaving {
			c.finishLeave(c.ctx)
			return
		}
		c.ensureMember(c.ctx)
		c.refreshSelf(c.ctx)
	})
}

func (c *Cluster) listenLater(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		if !c.op.TryLock() { // Close waits for this goroutine
			return false
		}
		defer c.op.Unlock()
		return !c.Clustered() || c.session() != nil || ctx.Err() != nil || c.listen() == nil
	})
}

// everySecond calls try once a second until it reports done or ctx ends.
func everySecond(ctx context.Context, try func() (done bool)) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if try() {
			return
		}
	}
}

// listen starts the session of the cluster that cluster.json names.
func (c *Cluster) listen() error {
	cred, err := c.node.LoadCredentials(c.dir.Identity())
	if err != nil {
		return err
	}
	if cred, err = c.renewed(cred, c.now()); err != nil {
		return err
	}
	return c.startSession(cred)
}

// Close stops this host's participation without leaving the cluster. Other members see it fail, and its records return
// with the next Open.
func (c *Cluster) Close() error {
	c.beginClose()
	c.op.Lock()
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		c.op.Unlock()
		return nil
	}

	c.closed = true
	c.mu.Unlock()

	if g, ok := c.voterGroup(c.backend, c.session()); ok {
		g.HandOver(c.ctx)
	}
	c.cancel()
	c.store.Close()
	c.stopSession()
	err := c.backend.Close()
	c.op.Unlock() // before Wait: goroutines blocked on op need it to notice the shutdown
	c.wg.Wait()
	return err
}

// begin starts an operation that changes membership. On success the caller must call c.op.Unlock.
func (c *Cluster) begin(what string) error {
	c.op.Lock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		c.op.Unlock()
		return fmt.Errorf("%s cluster: it is closed: %w", what, errdefs.ErrFailedPrecondition)
	}
	return nil
}

func (c *Cluster) now() time.Time { return c.cfg.Now() }

// Clustered reports whether this host is in a cluster that others can join, as opposed to a cluster of one.
func (c *Cluster) Clustered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st.Clustered
}

// ID returns the cluster's UUID.
func (c *Cluster) ID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st.Cluster
}

// Epoch returns the current epoch, "<counter>.<random>". A takeover starts a new one.
func (c *Cluster) Epoch() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st.Epoch
}

// Self returns this host's node record. It has no addresses in a cluster of one.
func (c *Cluster) Self() Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.st.Self
}

// Store returns the replicated store. The value stays valid when Join or Leave move the host to another cluster, and
// watchers receive the difference.
func (c *Cluster) Store() store.Store { return c.store }

// Leader returns the raft leader and whether there is one. With an external store the ID is empty, and the boolean
// reports whether that store is usable.
func (c *Cluster) Leader() (NodeID, bool) {
	id, ok := leaderOf(c.replica())
	return NodeID(id), ok
}

// Members returns all nodes, including this host, sorted by name.
func (c *Cluster) Members() []Member {
	b, sess := c.replica(), c.session()
	votes := map[NodeID]bool{}
	for _, p := range peersOf(b) {
		votes[NodeID(p.ID)] = p.Voter
	}

	leader, led := leaderOf(b)
	self := c.Self()
	nodes := c.known()
	nodes[self.ID] = self
	members := make([]Member, 0, len(nodes))
	for id, n := range nodes {
		members = append(members, Member{
			Node: n, Voter: votes[id], Leader: led && leader == string(id),
			Alive:     id == self.ID || sess != nil && sess.gossip.Alive(string(id)),
			Endpoints: c.presence.Count(id),
		})
	}

	slices.SortFunc(members, func(a, b Member) int {
		if d := strings.Compare(a.Name, b.Name); d != 0 {
			return d
		}
		return strings.Compare(string(a.ID), string(b.ID))
	})
	return members
}

// known returns a copy of the node table.
func (c *Cluster) known() map[NodeID]Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.nodes)
}

func (c *Cluster) replica() backend {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.backend
}

func (c *Cluster) session() *session {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sess
}

// live returns the other members that gossip considers alive.
func (c *Cluster) live() []Node {
	sess, self := c.session(), c.Self().ID
	if sess == nil {
		return nil
	}
	var out []Node
	for id, n := range c.known() {
		if id != self && sess.gossip.Alive(string(id)) {
			out = append(out, n)
		}
	}
	return out
}

// nameOf returns a node's name, or its ID if the name is unknown.
func (c *Cluster) nameOf(id NodeID) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n, ok := c.nodes[id]; ok && n.Name != "" {
		return n.Name
	}
	return string(id)
}
