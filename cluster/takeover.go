package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/raft"
	"github.com/minictl/minictl/cluster/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/takeover"
)

// Recovery describes the consequences of a takeover by this host.
type Recovery = takeover.Recovery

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

	b, self := c.replica(), c.Self().ID
	q, ok := b.(quorum)
	if !ok || !c.Clustered() {
		return refuse("this host is a cluster of its own and needs no recovery")
	}

	if err := b.Usable(); err != nil { // the replica may be from another epoch, or have diverged
		return refuse("this host's copy of the cluster's store cannot be used: %v: the daemon's log says more", err)
	}

	if no := c.Refused(); no != "" {
		return refuse("the others are there, and do not let this host take part: %s", no)
	}

	leader, led := q.Leader()
	switch {
	case led && leader == string(self):
		return refuse("this host is the leader already")
	case led && q.Prospect() == raft.Answered:
		return refuse("%s is the leader and answers", c.nameOf(NodeID(leader)))
	}

	if c.snapshotState().Rejoining || len(q.Configuration()) == 0 {
		return refuse("this host has not received the cluster's store yet: bring the others back or, if they are gone for good, " +
			"run `minictl cluster leave --force` here, and join the hosts anew")
	}

	r, err := takeover.Assess(takeover.Observed{
		Members:     c.Members(),
		Voter:       c.isVoter(self),
		LastContact: q.LastContact(),
		Opened:      c.openedAt(),
		Unapplied:   q.Unapplied(),
	}, now)
	if err != nil {
		return refuse("%v", err)
	}

	if who, how, ok := c.leaderElsewhere(ctx); ok {
		return refuse("%s is the leader, %s, and this host does not hear it: look at the link from here to %s", who, how, who)
	}
	return r, nil
}

// leaderElsewhere asks the live members for a leader that this host cannot reach.
func (c *Cluster) leaderElsewhere(ctx context.Context) (who, how string, ok bool) {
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

// takeOver starts a new epoch. It persists the epoch first, so that after a crash the next start finishes the takeover.
func (c *Cluster) takeOver(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), opTimeout) // must not be canceled halfway
	defer cancel()

	decided := c.replica().AppliedIndex()
	c.mu.Lock()
	before := c.st
	c.st = before.NextEpoch()
	c.st.Recovering, c.st.Unrecorded = true, true
	c.st.TakenOver = append(slices.Clone(before.TakenOver), statedir.PastEpoch{Epoch: before.Epoch, Decided: store.Revision(decided)})
	err := c.dir.Save(c.st)
	if err != nil {
		c.st = before
	}
	c.mu.Unlock()
	if err != nil {
		return err
	}

	c.stopSession()
	c.presence.SuspendRemote(ctx)
	if err := c.closeBackend(); err != nil {
		c.log.Warn("close the cluster's store", "err", err)
	}
	if err := c.reopen(); err != nil { // makes this host the only voter, now or on a retry
		return err
	}

	err = c.ledger.Commit(ctx)
	if err != nil {
		c.wg.Go(func() { c.recordTakeoverLater(c.ctx) })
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
	if err := raft.Recover(ctx, raft.Config{Dir: c.dir.Raft(), NodeID: string(self), Log: c.cfg.Log}); err != nil {
		return err
	}
	return c.changeState(func(st *statedir.State) { st.Recovering = false })
}

// recordTakeoverLater retries recording a takeover after a disk error or a crash.
func (c *Cluster) recordTakeoverLater(ctx context.Context) {
	if !c.snapshotState().Unrecorded {
		return
	}

	everySecond(ctx, func() (done bool) {
		if !c.op.TryLock() {
			return false
		}
		defer c.op.Unlock()

		if ctx.Err() != nil || !c.snapshotState().Unrecorded {
			return true
		}
		if !leads(c.replica()) {
			return false
		}

		ctx, cancel := c.withTimeout(ctx, callTimeout)
		defer cancel()

		if err := c.ledger.Commit(ctx); err != nil {
			c.log.Warn("cannot record the takeover yet, will retry", "err", err)
			return false
		}
		return true
	})
}

// Cautious reports whether a host from before a takeover is still missing or has not called Settled. That host may have
// allocated addresses unknown here, so allocators should pick those it would have picked last.
func (c *Cluster) Cautious() bool {
	t, ok := c.ledger.Last(c.ctx)
	return c.snapshotState().Unrecorded || ok && len(c.stillMembers(t.Missing))+len(c.stillMembers(t.Settling)) > 0
}

// stillMembers returns the IDs in list that are still members.
func (c *Cluster) stillMembers(list []NodeID) []NodeID {
	nodes := c.known()
	return slices.DeleteFunc(slices.Clone(list), func(id NodeID) bool { _, here := nodes[id]; return !here })
}

// Settled records that the store now holds everything this host brought from earlier epochs. It fails unless the host
// is still in epoch.
func (c *Cluster) Settled(ctx context.Context, epoch string) error {
	return c.ledger.Settled(ctx, epoch)
}

// introduceLater retries Ledger.Introduce until it succeeds. The daemon may not call Settled soon, and nodes that
// joined an abandoned partition are rejected until they are introduced.
func (c *Cluster) introduceLater(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		err := c.ledger.Introduce(call)
		if err != nil {
			c.log.Debug("cannot register the abandoned partition's nodes yet", "err", err)
		}
		return err == nil
	})
}

// watchEpochs tracks the cluster's past epochs, so that this host recognizes members that are still in one.
func (c *Cluster) watchEpochs(batches <-chan []store.Event) {
	for batch := range batches {
		for _, e := range batch {
			var past []string
			if e.Pair.Key == keyspace.Epochs && !e.Deleted && json.Unmarshal(e.Pair.Value, &past) == nil {
				c.addPast(past)
			}
		}
	}
}

func (c *Cluster) addPast(more []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	more = slices.DeleteFunc(slices.Clone(more), func(e string) bool { return e == c.st.Epoch })
	next := statedir.AddEpochs(c.st.Past, more...)
	if slices.Equal(next, c.st.Past) {
		return
	}
	c.st.Past = next
	if c.sess != nil {
		c.sess.tr.SetFence(c.st.Fence())
	}
	if err := c.dir.Save(c.st); err != nil {
		c.log.Warn("cannot save the cluster's epochs", "err", err)
	}
}
