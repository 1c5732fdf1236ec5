package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/raft"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/transport"
)

// Keys of the Store.
const (
	keyTakeover = "takeover"
	keyEpochs   = "epochs"
)

// calm is how long the leader must have been silent before a takeover. A restart or a brief outage must not split the
// cluster.
const calm = 5 * time.Second

// maxPast bounds the number of past epochs. A host that missed more must join as a new node.
const maxPast = 64

// Takeover describes the cluster's last takeover. It is the value of keyspace.Takeover.
type Takeover struct {
	Epoch   string    `json:"epoch"`
	Node    NodeID    `json:"node"` // the host that took over
	At      time.Time `json:"at"`
	Missing []NodeID  `json:"missing"` // hosts that have not rejoined
	// Settling lists hosts that have rejoined but not yet reclaimed all their addresses.
	Settling []NodeID `json:"settling,omitempty"`
	// Unaccepted lists members of a restored backup that no operator has accepted yet.
	Unaccepted []NodeID `json:"unaccepted,omitempty"`
	// Networks lists the keys known at this or an earlier takeover, or merged since. Any other key that a rejoining
	// host brings was created in its partition.
	Networks []string `json:"networks,omitempty"`
	// Nodes is like Networks, for members.
	Nodes []NodeID `json:"nodes,omitempty"`
	// Decided maps each past epoch to the last revision of it that this partition has seen. An object that is no newer
	// and is absent here was deleted.
	Decided map[string]store.Revision `json:"decided,omitempty"`
}

// has reports whether this partition has already seen p, and so either has it or has deleted it.
func (t Takeover) has(p BeforePair) bool {
	switch last, ok := t.Decided[p.Epoch]; {
	case ok && p.Rev <= last:
		return true
	case strings.HasPrefix(p.Key, prefixNode):
		return slices.Contains(t.Nodes, NodeID(strings.TrimPrefix(p.Key, prefixNode)))
	}
	return slices.Contains(t.Networks, p.Key)
}

// add marks a key as seen, so that it is not merged again.
func (t *Takeover) add(key string) {
	if id, ok := strings.CutPrefix(key, prefixNode); ok {
		t.Nodes = insert(t.Nodes, NodeID(id))
	} else {
		t.Networks = insert(t.Networks, key)
	}
}

func insert[S ~[]E, E cmp.Ordered](sorted S, e E) S {
	if i, there := slices.BinarySearch(sorted, e); !there {
		return slices.Insert(sorted, i, e)
	}
	return sorted
}

// know advances Decided to the given revisions.
func (t *Takeover) know(sides []sideLeft) {
	for _, side := range sides {
		if t.Decided == nil {
			t.Decided = map[string]store.Revision{}
		}
		t.Decided[side.Epoch] = max(t.Decided[side.Epoch], side.Decided)
	}
}

// Recovery describes the consequences of a takeover by this host.
type Recovery struct {
	Missing []Member // voters that are down
	Others  []Member // learners that are down; they keep their addresses
	Lag     uint64   // entries received but not applied, which may have been committed
}

// Recover makes this host the only voter after the quorum is lost. Its replica becomes the cluster's state, and missing
// hosts keep their addresses. Hosts from the earlier epoch are fenced off until they rejoin, which they do
// automatically. Recover is refused while there is a leader or one is likely to be elected.
func (c *Cluster) Recover(ctx context.Context) error {
	if err := c.begin("recover"); err != nil {
		return err
	}
	defer c.op.Unlock()

	if err := c.errExternal("recover"); err != nil {
		return err
	}
	if _, err := c.mayRecover(ctx, time.Now()); err != nil {
		return err
	}

	before := c.snapshotState()
	if err := c.takeOver(ctx); err != nil {
		return fmt.Errorf("recover cluster: %w", err)
	}

	c.log.Warn("this host has taken the cluster over", "before", before.Epoch, "epoch", c.Epoch())
	return nil
}

// Recoverable returns the consequences of Recover, or the error with which it would be refused.
func (c *Cluster) Recoverable(ctx context.Context) (Recovery, error) {
	if err := c.errExternal("recover"); err != nil {
		return Recovery{}, err
	}
	return c.mayRecover(ctx, time.Now())
}

func (c *Cluster) mayRecover(ctx context.Context, now time.Time) (Recovery, error) {
	refuse := func(format string, args ...any) (Recovery, error) {
		return Recovery{}, fmt.Errorf("recover cluster: %s: %w", fmt.Sprintf(format, args...), errdefs.ErrFailedPrecondition)
	}
	if !c.Clustered() {
		return refuse("this host is a cluster of its own and decides for itself")
	}

	b, self := c.decider(), c.Self().ID
	if err := b.Usable(); err != nil { // the replica may be from another epoch, or have diverged
		return refuse("this host's copy of what the cluster has decided cannot be used: %v: the daemon's log says more", err)
	}

	if no := c.Refused(); no != "" {
		return refuse("the others are there, and do not let this host take part: %s", no)
	}

	leader, led := b.Leader()
	r, last := Recovery{Lag: b.Unapplied()}, b.LastContact()
	switch {
	case led && leader == string(self):
		return refuse("this host decides for the cluster already")
	case led && b.Prospect() == raft.Answered:
		return refuse("%s decides for the cluster and answers", c.nameOf(NodeID(leader)))
	}

	if c.snapshotState().Rejoining || len(b.Configuration()) == 0 {
		return refuse("this host has not received yet what the cluster has decided: bring the others back or, if they are gone for good, run `minictl cluster leave --force` here, and join the hosts anew")
	}

	voters, up := 0, 0
	for _, m := range c.Members() {
		if m.Voter {
			voters++
		}
		switch {
		case m.Voter && m.Alive:
			up++
		case m.Voter:
			r.Missing = append(r.Missing, m)
		case !m.Alive:
			r.Others = append(r.Others, m)
		}
	}

	opened := c.openedAt()
	silent := now.Sub(later(last, opened))
	heard := fmt.Sprintf("a leader was heard %s ago", silent.Round(time.Second))
	if last.Before(opened) {
		heard = fmt.Sprintf("this host has listened for %s only", silent.Round(time.Second))
	}

	again := fmt.Sprintf("try again in %s", (calm - silent + time.Second).Truncate(time.Second))
	switch {
	case voters == 1 && up == 1 && !c.isVoter(self) && silent < calm:
		return refuse("%s: the host that decides may be restarting; %s", heard, again)
	case up > voters/2 && silent < 2*calm:
		return refuse("%d of the %d hosts that decide are up and will agree on a leader in a few seconds", up, voters)
	case silent < calm:
		return refuse("%s: the others may be about to answer; %s", heard, again)
	}

	if who, how, ok := c.decidesElsewhere(ctx); ok {
		return refuse("%s decides for the cluster, %s, and this host does not hear it: look at the link from here to %s", who, how, who)
	}
	return r, nil
}

// decidesElsewhere asks the live members for a leader that this host cannot reach.
func (c *Cluster) decidesElsewhere(ctx context.Context) (who, how string, ok bool) {
	for id, r := range c.askLive(ctx, callTimeout) {
		switch leader := NodeID(r.Leader); leader {
		case "", c.Self().ID:
		case id:
			return c.nameOf(id), "and answers", true
		default:
			return c.nameOf(leader), "as " + c.nameOf(id) + " says", true
		}
	}
	return "", "", false
}

// openedAt returns when the replica was opened, the earliest time a leader could have been heard.
func (c *Cluster) openedAt() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opened
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (c *Cluster) isVoter(id NodeID) bool {
	return slices.Contains(c.decider().Configuration(), raft.Peer{ID: string(id), Voter: true})
}

// takeOver starts a new epoch. It persists the epoch first, so that after a crash the next start finishes the takeover.
func (c *Cluster) takeOver(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout) // must not be canceled halfway
	defer cancel()

	decided := c.decider().AppliedIndex()
	c.mu.Lock()
	before := c.st
	c.st = before.nextEpoch()
	c.st.Recovering, c.st.Unnoted = true, true
	c.st.Taken = append(slices.Clone(before.Taken), sideLeft{before.Epoch, store.Revision(decided)})
	err := c.files.save(c.st)
	if err != nil {
		c.st = before
	}
	c.mu.Unlock()
	if err != nil {
		return err
	}

	c.stopSession()
	c.suspendOthers(ctx)
	if err := c.closeBackend(); err != nil {
		c.log.Warn("close the cluster's store", "err", err)
	}
	if err := c.reopen(); err != nil { // makes this host the only voter, now or on a retry
		return err
	}

	err = c.noteTakeover(ctx)
	if err != nil {
		c.wg.Go(func() { c.noteLater(c.ctx) })
	}

	if lerr := c.listen(); lerr != nil {
		c.log.Warn("cannot listen yet, trying again", "err", lerr)
		c.wg.Go(func() { c.listenLater(c.ctx) })
	}
	return err
}

// recoverReplica rewrites the closed replica so that this host is the only voter.
func (c *Cluster) recoverReplica(ctx context.Context) error {
	c.mu.Lock()
	self := c.st.Self.ID
	c.mu.Unlock()
	if err := raft.Recover(ctx, raft.Config{Dir: c.files.raft(), NodeID: string(self), Log: c.log.With("component", "raft")}); err != nil {
		return err
	}
	return c.changeState(func(st *state) { st.Recovering = false })
}

// noteLater retries recording a takeover after a disk error or a crash.
func (c *Cluster) noteLater(ctx context.Context) {
	if !c.snapshotState().Unnoted {
		return
	}

	everySecond(ctx, func() (done bool) {
		if !c.op.TryLock() {
			return false
		}
		defer c.op.Unlock()

		if ctx.Err() != nil || !c.snapshotState().Unnoted {
			return true
		}
		if !c.decider().IsLeader() {
			return false
		}

		ctx, cancel := c.settling(ctx, callTimeout)
		defer cancel()

		if err := c.noteTakeover(ctx); err != nil {
			c.log.Warn("a takeover is not noted yet, trying on", "err", err)
			return false
		}
		return true
	})
}

// noteTakeover writes this host's takeover to the store. No host may rejoin before that, or it would be listed as
// missing. The caller must keep the epoch from changing.
func (c *Cluster) noteTakeover(ctx context.Context) error {
	var is Takeover
	last, err := c.readFresh(ctx, keyTakeover, &is)
	if err != nil {
		return err
	}
	st := c.snapshotState()
	if is.Epoch != st.Epoch { // otherwise only cluster.json is behind
		if err := c.writeTakeover(ctx, st, last); err != nil {
			return err
		}
	}
	return c.changeState(func(st *state) { st.Unnoted, st.Taken = false, nil })
}

func (c *Cluster) writeTakeover(ctx context.Context, st state, last store.Cond) error {
	t := Takeover{Epoch: st.Epoch, Node: st.Self.ID, At: time.Now().UTC().Truncate(time.Second)}
	t.Settling = []NodeID{t.Node} // it may hold addresses that never reached its replica
	if old, ok := c.lastTakeover(ctx); ok {
		t.Networks, t.Nodes, t.Decided, t.Unaccepted = old.Networks, old.Nodes, old.Decided, old.Unaccepted
	}

	nodes, _, err := c.store.Range(ctx, prefixNode, true)
	if err != nil {
		return err
	}

	for id := range c.decodeNodes(nodes) {
		t.add(nodeKey(id))
		if id != t.Node {
			t.Missing = append(t.Missing, id)
		}
	}

	slices.Sort(t.Missing)
	networks, _, err := c.store.Range(ctx, prefixNetwork, true)
	if err != nil {
		return err
	}

	for _, p := range networks {
		t.add(p.Key)
	}

	t.know(st.Taken)
	return c.putAll(ctx, []store.Cond{last}, map[string]any{keyTakeover: t, keyEpochs: st.Past})
}

// putAll writes values as JSON, on conditions.
func (c *Cluster) putAll(ctx context.Context, cond []store.Cond, values map[string]any) error {
	t := store.Txn{If: cond}
	for key, v := range values {
		b, err := json.Marshal(v)
		if err != nil {
			return fmt.Errorf("encode %s: %w", key, err)
		}
		t.Then = append(t.Then, store.Op{Key: key, Value: b})
	}
	_, err := c.store.Txn(ctx, t)
	return err
}

// lastTakeover returns the last takeover according to the local replica.
func (c *Cluster) lastTakeover(ctx context.Context) (t Takeover, ok bool) {
	p, ok, err := store.Get(ctx, c.store, keyTakeover, false)
	if err != nil || !ok || json.Unmarshal(p.Value, &t) != nil {
		return Takeover{}, false
	}
	return t, true
}

// Cautious reports whether a host from before a takeover is still missing or has not called Settled. That host may have
// allocated addresses unknown here, so allocators should pick those it would have picked last.
func (c *Cluster) Cautious() bool {
	t, ok := c.lastTakeover(c.ctx)
	return c.snapshotState().Unnoted || ok && len(c.members(t.Missing))+len(c.members(t.Settling)) > 0
}

// members returns the IDs in list that are still members.
func (c *Cluster) members(list []NodeID) []NodeID {
	nodes := c.known()
	return slices.DeleteFunc(slices.Clone(list), func(id NodeID) bool { _, here := nodes[id]; return !here })
}

// notMissing extends txn to strike a host from the takeover record. It is for a host that has discarded its state and
// joins anew.
func (c *Cluster) notMissing(ctx context.Context, id NodeID, txn *store.Txn) error {
	var t Takeover
	last, err := c.readFresh(ctx, keyTakeover, &t)
	is := func(o NodeID) bool { return o == id }
	if err != nil || !slices.ContainsFunc(slices.Concat(t.Missing, t.Settling, t.Unaccepted), is) {
		return err
	}
	t.Missing, t.Settling, t.Unaccepted = slices.DeleteFunc(t.Missing, is), slices.DeleteFunc(t.Settling, is), slices.DeleteFunc(t.Unaccepted, is)
	value, err := c.carried(ctx, keyTakeover, t)
	txn.If, txn.Then = append(txn.If, last), append(txn.Then, store.Op{Key: keyTakeover, Value: value})
	return err
}

// Settled records that the store now holds everything this host brought from earlier epochs. It fails unless the host
// is still in epoch, the one in which the caller verified that.
func (c *Cluster) Settled(ctx context.Context, epoch string) error {
	if err := c.introduce(ctx); err != nil {
		return err
	}

	untold, err := c.files.loadBefore()
	if err != nil {
		return err
	}

	given := slices.DeleteFunc(slices.Clone(c.snapshotState().Given), func(side sideLeft) bool {
		return slices.ContainsFunc(untold, func(p BeforePair) bool { return p.Epoch == side.Epoch })
	})
	err = c.changeTakeover(ctx, epoch, func(t *Takeover, _ *store.Txn) (bool, error) {
		i := slices.Index(t.Settling, c.Self().ID)
		if i >= 0 {
			t.Settling = slices.Delete(t.Settling, i, i+1)
		}
		t.know(given)
		return i >= 0 || len(given) > 0, nil
	})
	if err != nil || len(given) == 0 {
		return err
	}

	return c.changeState(func(st *state) {
		st.Given = slices.DeleteFunc(slices.Clone(st.Given), func(side sideLeft) bool { return slices.Contains(given, side) })
	})
}

// changeTakeover applies change to the takeover record and waits for the local replica to have the result. It fails if
// this host is no longer in epoch.
//
// change may add to the transaction and reports whether there is anything to write. It is called again after a
// conflict.
func (c *Cluster) changeTakeover(ctx context.Context, epoch string, change func(*Takeover, *store.Txn) (bool, error)) error {
	for {
		b := c.decider()
		var t Takeover
		last, err := c.readFresh(ctx, keyTakeover, &t)
		if err != nil {
			return err
		}

		if err := c.stillIn(epoch); err != nil {
			return err
		}

		txn := store.Txn{If: []store.Cond{last}}
		if changed, err := change(&t, &txn); err != nil {
			return err
		} else if !changed {
			return b.WaitApplied(ctx, uint64(last.Rev)) // an earlier attempt may have been committed
		}

		value, err := c.carried(ctx, keyTakeover, t)
		if err != nil {
			return err
		}

		txn.Then = append(txn.Then, store.Op{Key: keyTakeover, Value: value})
		rev, err := c.store.Txn(ctx, txn)
		if errdefs.IsConflict(err) {
			continue
		}
		if err != nil {
			return err
		}

		if err := c.stillIn(epoch); err != nil {
			return err
		}
		return b.WaitApplied(ctx, uint64(rev))
	}
}

func (c *Cluster) stillIn(epoch string) error {
	if now := c.Epoch(); now != epoch {
		return fmt.Errorf("this host was in epoch %s, and is in %s: %w", epoch, now, errdefs.ErrUnavailable)
	}
	return nil
}

// introduceLater retries Ledger.Introduce until it succeeds. The daemon may not call Settled soon, and nodes that
// joined an abandoned partition are rejected until they are introduced.
func (c *Cluster) introduceLater(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		err := c.introduce(call)
		if err != nil {
			c.log.Debug("cannot tell yet who joined on the side that was given up", "err", err)
		}
		return err == nil
	})
}

// introduce registers the nodes that joined a partition which this host has abandoned, and lists them as missing. It
// skips nodes that the current partition has removed.
func (c *Cluster) introduce(ctx context.Context) error {
	epoch := c.Epoch()
	list, err := c.before(BeforePair.isNode)
	if err != nil || len(list) == 0 {
		return err
	}

	var told []Node
	err = c.changeTakeover(ctx, epoch, func(t *Takeover, txn *store.Txn) (bool, error) {
		told = nil
		if len(t.Nodes) == 0 {
			return false, nil // an older release took over and did not record its members
		}

		members, _, err := c.store.Range(ctx, prefixNodes, true)
		if err != nil {
			return false, err
		}

		there := func(key string) bool {
			return slices.ContainsFunc(members, func(p store.Pair) bool { return p.Key == key })
		}

		changed := false
		for _, p := range list {
			n, err := decodeNode(p.Value)
			if err != nil || p.Key != nodeKey(n.ID) || t.has(p) {
				continue // a name or a spec
			}

			changed = true
			t.add(p.Key)
			switch name := nameKey(n.Name); {
			case there(p.Key): // it has joined here with the same ID
			case there(name): // it has joined here with a new ID, or another host has its name
				c.log.Warn("a node of the side that was given up is not told of: another member has its name", "node", n.ID, "name", n.Name)
			default:
				if err := addNode(txn, n, list); err != nil {
					return false, err
				}
				members = append(members, store.Pair{Key: name}) // two leftovers may have the same name
				t.Missing = append(t.Missing, n.ID)
				told = append(told, n)
			}
		}
		return changed, nil
	})
	if err != nil {
		return err
	}

	for _, n := range told {
		c.log.Info("a node joined on the side that was given up, and is waited for", "node", n.ID, "name", n.Name)
	}
	return c.forgetBefore(list)
}

// addNode extends txn to register n, with its spec if list has one.
func addNode(txn *store.Txn, n Node, list []BeforePair) error {
	id, err := json.Marshal(n.ID)
	if err != nil {
		return fmt.Errorf("encode node: %w", err)
	}
	txn.If = append(txn.If, store.Cond{Key: nodeKey(n.ID)}, store.Cond{Key: nameKey(n.Name)})
	txn.Then = append(txn.Then, store.Op{Key: nameKey(n.Name), Value: id})
	for _, p := range list {
		if p.Key == nodeKey(n.ID) || p.Key == nodeSpecKey(n.ID) {
			txn.Then = append(txn.Then, store.Op{Key: p.Key, Value: p.Value})
		}
	}
	return nil
}

// suspendOthers suspends the records of all other members until gossip reports them again.
func (c *Cluster) suspendOthers(ctx context.Context) {
	self := c.Self().ID
	for id := range c.known() {
		if id != self {
			c.setAlive(ctx, id, false)
		}
	}
	c.events.add(event{members: true})
}

// fence returns the cluster and epochs that this host presents in handshakes.
func (st state) fence() transport.Fence {
	return transport.Fence{Cluster: st.Cluster, Epoch: st.Epoch, Past: st.Past}
}

// nextEpoch returns the state after a takeover.
func (st state) nextEpoch() state {
	st.Past = addEpochs(st.Past, st.Epoch)
	st.Epoch = epochAfter(st.Epoch)
	return st
}

// epochAfter returns a new epoch with the next counter.
func epochAfter(epoch string) string {
	counter, _, _ := strings.Cut(epoch, ".")
	n, _ := strconv.ParseUint(counter, 10, 64) // a damaged counter counts as 0; the random part keeps epochs distinct
	return fmt.Sprintf("%d.%s", n+1, randomHex(4))
}

// addEpochs returns past extended by the epochs it lacks, keeping the newest MaxPast.
func addEpochs(past []string, more ...string) []string {
	past = slices.Clone(past)
	for _, e := range more {
		if !slices.Contains(past, e) {
			past = append(past, e)
		}
	}
	return past[max(len(past)-maxPast, 0):]
}

// watchEpochs tracks the cluster's past epochs, so that this host recognizes members that are still in one.
func (c *Cluster) watchEpochs(batches <-chan []store.Event) {
	for batch := range batches {
		for _, e := range batch {
			var past []string
			if e.Pair.Key == keyEpochs && !e.Deleted && json.Unmarshal(e.Pair.Value, &past) == nil {
				c.addPast(past)
			}
		}
	}
}

func (c *Cluster) addPast(more []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	more = slices.DeleteFunc(slices.Clone(more), func(e string) bool { return e == c.st.Epoch })
	next := addEpochs(c.st.Past, more...)
	if slices.Equal(next, c.st.Past) {
		return
	}
	c.st.Past = next
	if c.sess != nil {
		c.sess.tr.SetFence(c.st.fence())
	}
	if err := c.files.save(c.st); err != nil {
		c.log.Warn("cannot remember the cluster's epochs", "err", err)
	}
}
