package replica

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/replica/feed"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/runtime/wait"
)

// A history is the sequence of transactions that a copy of the store has applied, and a position identifies the last of
// them. A member whose history has diverged from the leader's is "apart", and the cluster then has a fork.

// A leader has every transaction that any member has applied, unless the leader's state was rolled back. So the leader
// compares histories with a member before sending it any state, and regularly after that. A member that was rolled back
// is merely behind, and catches up.

const (
	compareEvery = 30 * time.Second
	// firstContact is how long the first leader after a start holds its writes back, to hear the members first.
	firstContact = 2 * time.Second
	askPause     = 20 * time.Millisecond
)

// History returns how this manager's local store has come to its state. A worker's is empty.
func (rep *LocalStore) History() history.History { return historyOf(rep.Backend()) }

func historyOf(b Backend) history.History {
	if h, ok := b.(interface{ History() history.History }); ok {
		return h.History()
	}
	return history.History{}
}

// report describes b to another member. A closed backend may be of another cluster or epoch, and has nothing to compare.
func report(b Backend) (r appliedBody) {
	if errors.Is(b.Usable(), store.ErrClosed) {
		return r
	}

	if f, ok := b.(*feed.Follower); ok {
		r.At = f.Position()
	} else {
		r.At = historyOf(b).Position()
	}

	r.Index = b.AppliedIndex()
	if q, ok := b.(*raft.Backend); ok {
		r.Committed = q.Committed()
		r.Term = q.Term() // last, so that no entry above is of a later term
	}
	return r
}

// prepare is a history.PrepareFunc: the last step before this host writes to raft's log or an external store. It waits
// for the first comparison with the members, and fails while a fork halts the cluster. tenure names this host's current
// period as a writer. h.Begin adds that name to the period's first transaction, so that histories can be told apart
// even if a rollback has reused their revision numbers.
func (rep *LocalStore) prepare(ctx context.Context, t store.Txn, h history.History, tenure string) (store.Txn, error) {
	select {
	case <-rep.contacted:
	case <-ctx.Done():
		return t, fmt.Errorf("the members have not been heard yet: %w (%w)", errdefs.ErrUnavailable, context.Cause(ctx))
	}

	if err := errors.Join(checkFormat(rep.Backend()), rep.CheckMayJoin(ctx)); err != nil {
		return t, err
	}

	epoch := rep.local.State().Epoch // the generation of the store, which each `cluster recover` starts anew
	if rep.IsExternal() {
		epoch = "" // a host writes there before it knows the cluster's epoch
	}
	return h.Begin(t, epoch, tenure), rep.halted()
}

// CompareHistories keeps comparing the members' histories with this host's while it leads, and tells them of a fork, until ctx
// ends. No transaction is written before it runs.
func (rep *LocalStore) CompareHistories(ctx context.Context) {
	for closed(rep.Backend()) { // the store stays closed until this machine knows that it is not a clone
		select {
		case <-rep.reopened:
		case <-ctx.Done():
			return
		}
	}

	rep.contactMembers(ctx)
	close(rep.contacted)

	for {
		rep.compareDue(ctx)
		if !wait.Sleep(ctx, time.Second) {
			return
		}
	}
}

// leadsFirst waits for the first leader since this voter's start, and reports whether that is this host. An election
// does not prove the leader's history, because the voters may have been rolled back too. So another leader counts only
// after firstContact, when it has had time to compare with the members.
func (rep *LocalStore) leadsFirst(ctx context.Context, b Backend) bool {
	for leaderless := time.Now(); !leads(b); {
		if _, led := leaderOf(b); !led {
			leaderless = time.Now()
		}
		if closed(b) || time.Since(leaderless) > firstContact || !wait.Sleep(ctx, askPause) {
			return false
		}
	}
	return true
}

// contactMembers compares with every member once, unless another leader does.
func (rep *LocalStore) contactMembers(ctx context.Context) {
	c, self := rep.comparison(), rep.local.Self().ID
	if !rep.IsExternal() && !rep.IsVoter(self) || !rep.leadsFirst(ctx, c.backend) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, firstContact)
	defer cancel()

	var wg sync.WaitGroup
	for id, n := range rep.local.Known() {
		wg.Go(func() {
			for id != self { // skips this host, and otherwise loops until a return
				if leads(c.backend) && rep.peers.Listening() {
					err := rep.compare(ctx, c, id)
					// Retry only a dial-out member, which may not have connected to this host yet.
					if err == nil || errors.As(err, new(apartError)) || !n.DialOut {
						return
					}
				}
				if !wait.Sleep(ctx, askPause) {
					return
				}
			}
		})
	}
	wg.Wait()
}

// compareDue has the leader compare histories with each live member that has not matched recently. During a fork it
// calls all live members, because the call also tells them of the fork.
func (rep *LocalStore) compareDue(ctx context.Context) {
	c := rep.comparison()
	if !leads(c.backend) {
		return
	}

	var wg sync.WaitGroup
	forked, live := rep.foundFork(c) != nil, rep.peers.Live()
	for _, n := range live {
		if forked || !c.agrees(n.ID, wait.Stretch(compareEvery, len(live))) {
			wg.Go(func() { _ = rep.compare(ctx, c, n.ID) }) // the next round asks again
		}
	}
	wg.Wait()
}

// vet returns nil if a member is known to be on this host's history, and compares if need be.
func (rep *LocalStore) vet(ctx context.Context, id string) error {
	// MaxInt64 accepts a match of any age, as long as it is from the current raft term.
	if c := rep.comparison(); c == nil || !c.agrees(node.ID(id), math.MaxInt64) {
		return rep.Agrees(ctx, node.ID(id))
	}
	return nil
}

// Agrees asks a member for its position, and returns nil unless it is known to be of another history or does not answer.
func (rep *LocalStore) Agrees(ctx context.Context, id node.ID) error {
	c := rep.comparison()
	if c == nil { // raft has started before Open has returned
		return store.ErrClosed
	}
	return rep.compare(ctx, c, id)
}

func (rep *LocalStore) compare(ctx context.Context, c *comparison, id node.ID) error {
	if err := c.backend.Usable(); errors.Is(err, store.ErrClosed) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, rep.peers.ScaleTimeoutFor(id, callTimeout))
	defer cancel()

	term := termOf(c.backend)
	theirs, err := callApplied.Do(ctx, rep.peers, id, appliedBody{At: report(c.backend).At, Fork: rep.foundFork(c)})
	if err != nil {
		return err
	}

	if err := rep.judge(ctx, c, id, term, theirs); err != nil || !theirs.Apart {
		return err
	}
	return apartError{rep.local.NameOf(id)}
}

// AdmitWorker returns an error unless the calling worker, which has that index and position, may be fed from this local store.
func (rep *LocalStore) AdmitWorker(ctx context.Context, index uint64, at history.Position) error {
	c := rep.comparison()
	return rep.judge(ctx, c, rpc.Peer(ctx), termOf(c.backend), appliedBody{Index: index, At: at})
}

// judge compares the position that a member reported during term with this host's history, and returns an apartError if
// they have diverged. Only a leader records the result.
func (rep *LocalStore) judge(ctx context.Context, c *comparison, id node.ID, term uint64, theirs appliedBody) error {
	// ahead means that the member has an entry which this leader lacks. For a manager, raft's log shows that. For other
	// members, this host first applies all that is committed, and then compares the indexes.
	b, manager, ahead := c.backend, rep.local.IsManager(id), false
	leading := leads(b)

	if q, ok := b.(*raft.Backend); ok && manager {
		ahead = q.Lacks(theirs.Index, theirs.At, theirs.Committed, theirs.Term)
	} else if leading && theirs.Index > b.AppliedIndex() {
		leader, err := asLeader(b)
		if err == nil {
			_, _, err = leader.LocalRange(ctx, keyspace.Cluster) // a fresh read waits for all committed transactions
		}
		if err != nil {
			return err
		}
		ahead = theirs.Index > b.AppliedIndex()
	}

	h := historyOf(b)
	differs := h.Contradicts(theirs.At)
	if !ahead && !differs {
		if leading && termOf(b) == term && theirs.Term <= term {
			c.noteAgreed(id, term)
		}
		return nil
	}

	// A proven fork halts the cluster, and a worker could lie. So a worker's position counts as proof only if a manager
	// has signed (sealed) it, and the position itself, not just the unsigned index, shows the fork.
	proven := manager || h.Sealed(theirs.At) && (differs || theirs.At.Rev > h.Rev)
	if leading && c.noteApart(id, parting{proven, h.Rev}) {
		rep.log.Error("the cluster's state has gone back in time: a member has applied changes that it lacks; see `minictl cluster status`",
			"node", id, "name", rep.local.NameOf(id))
	}
	return apartError{rep.local.NameOf(id)}
}

// checkCaller refuses a manager of another history, which would take this leader's answers for its own cluster's. A worker asks only
// the leader that feeds it.
func (rep *LocalStore) checkCaller(ctx context.Context) error {
	if id := rpc.Peer(ctx); rep.local.IsManager(id) && leads(rep.Backend()) {
		if err := rep.vet(ctx, string(id)); errors.As(err, new(apartError)) {
			return err
		}
	}
	return nil
}
