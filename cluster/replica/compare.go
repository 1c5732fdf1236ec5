package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/peers"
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
	// firstContact is how long the first leader after a start holds its writes and fresh reads back, to hear the members first.
	firstContact = 2 * time.Second
	askPause     = 20 * time.Millisecond
)

// Histories compares the members' histories with this host's, and halts the cluster at a fork.
type Histories struct {
	log        *slog.Logger
	local      *local.Host
	peers      *peers.Peers
	isExternal bool

	current   atomic.Pointer[comparison] // nil until Open has a backend
	contacted chan struct{}              // closed once the members' state has been checked after the start; see checkOwn
	reopened  wait.Wakeup
}

// reset forgets all results, and compares with b from now on.
func (hs *Histories) reset(b Backend) {
	hs.current.Store(&comparison{backend: b, agreed: map[node.ID]agreement{}, apart: map[node.ID]parting{}})
}

func (hs *Histories) comparison() *comparison { return hs.current.Load() }

// checkOwn returns nil if this host may act on its history as the cluster's. It waits for the first comparison with the members, and
// fails while a fork halts the cluster.
func (hs *Histories) checkOwn(ctx context.Context) error {
	select {
	case <-hs.contacted:
		return hs.halted()
	case <-ctx.Done():
		return fmt.Errorf("the members have not been heard yet: %w (%w)", errdefs.ErrUnavailable, context.Cause(ctx))
	}
}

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

// Run keeps comparing the members' histories with this host's while it leads, and tells them of a fork, until ctx
// ends. This host commits no transaction before it runs, and answers no fresh read as raft's leader.
func (hs *Histories) Run(ctx context.Context) {
	for closed(hs.comparison().backend) { // the store stays closed until this machine knows that it is not a clone
		select {
		case <-hs.reopened:
		case <-ctx.Done():
			return
		}
	}

	hs.contactMembers(ctx)
	close(hs.contacted)

	for {
		hs.compareDue(ctx)
		if !wait.Sleep(ctx, time.Second) {
			return
		}
	}
}

// leadsFirst waits for the first leader since this voter's start, and reports whether that is this host. An election
// does not prove the leader's history, because the voters may have been rolled back too. So another leader counts only
// after firstContact, when it has had time to compare with the members.
func leadsFirst(ctx context.Context, b Backend) bool {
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
func (hs *Histories) contactMembers(ctx context.Context) {
	c, self := hs.comparison(), hs.local.Self().ID
	mayLead := hs.isExternal || isVoter(c.backend, self)
	if !mayLead || !leadsFirst(ctx, c.backend) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, firstContact)
	defer cancel()

	var wg sync.WaitGroup
	for id, n := range hs.local.Known() {
		wg.Go(func() {
			for id != self { // skips this host, and otherwise loops until a return
				if leads(c.backend) && hs.peers.Listening() {
					err := hs.compare(ctx, c, id)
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
func (hs *Histories) compareDue(ctx context.Context) {
	c := hs.comparison()
	if !leads(c.backend) {
		return
	}

	var wg sync.WaitGroup
	forked, live := hs.foundFork(c) != nil, hs.peers.Live()
	for _, n := range live {
		if forked || !c.agrees(n.ID, wait.Stretch(compareEvery, len(live))) {
			wg.Go(func() { _ = hs.compare(ctx, c, n.ID) }) // the next round asks again
		}
	}
	wg.Wait()
}

// vet returns nil if a member is known to be on this host's history, and compares if need be.
func (hs *Histories) vet(ctx context.Context, id string) error {
	// MaxInt64 accepts a match of any age, as long as it is from the current raft term.
	if c := hs.comparison(); c == nil || !c.agrees(node.ID(id), math.MaxInt64) {
		return hs.Agrees(ctx, node.ID(id))
	}
	return nil
}

// Agrees asks a member for its position, and returns nil unless it is known to be of another history or does not answer.
func (hs *Histories) Agrees(ctx context.Context, id node.ID) error {
	c := hs.comparison()
	if c == nil { // raft has started before Open has returned
		return store.ErrClosed
	}
	return hs.compare(ctx, c, id)
}

func (hs *Histories) compare(ctx context.Context, c *comparison, id node.ID) error {
	if err := c.backend.Usable(); errors.Is(err, store.ErrClosed) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, hs.peers.ScaleTimeoutFor(id, callTimeout))
	defer cancel()

	term := termOf(c.backend)
	theirs, err := callApplied.Do(ctx, hs.peers, id, appliedBody{At: report(c.backend).At, Fork: hs.foundFork(c)})
	if err != nil {
		return err
	}

	if err := hs.judge(ctx, c, id, term, theirs); err != nil || !theirs.Apart {
		return err
	}
	return apartError{hs.local.NameOf(id)}
}

// AdmitWorker returns an error unless the calling worker, which has that index and position, may be fed from this local store.
func (hs *Histories) AdmitWorker(ctx context.Context, index uint64, at history.Position) error {
	c := hs.comparison()
	return hs.judge(ctx, c, rpc.Peer(ctx), termOf(c.backend), appliedBody{Index: index, At: at})
}

// judge compares the position that a member reported during term with this host's history, and returns an apartError if
// they have diverged. Only a leader records the result.
func (hs *Histories) judge(ctx context.Context, c *comparison, id node.ID, term uint64, theirs appliedBody) error {
	// ahead means that the member has an entry which this leader lacks. For a manager, raft's log shows that. For other
	// members, this host first applies all that is committed, and then compares the indexes.
	b, manager, ahead := c.backend, hs.local.IsManager(id), false
	leading := leads(b)

	if q, ok := b.(*raft.Backend); ok && manager {
		ahead = q.Lacks(theirs.Index, theirs.At, theirs.Committed, theirs.Term)
	} else if leading && theirs.Index > b.AppliedIndex() {
		if err := awaitCommitted(ctx, b); err != nil {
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
		hs.log.Error("the cluster's state has gone back in time: a member has applied changes that it lacks; see `minictl cluster status`",
			"node", id, "name", hs.local.NameOf(id))
	}
	return apartError{hs.local.NameOf(id)}
}

// awaitCommitted waits until a leader has applied all committed transactions. With raft, a fresh read would wait for the very
// comparison that needs this.
func awaitCommitted(ctx context.Context, b Backend) error {
	if q, ok := b.(*raft.Backend); ok {
		return q.AwaitCommitted(ctx, "compare histories")
	}
	_, _, err := b.Range(ctx, keyspace.Cluster, store.ReadFromLeader)
	return err
}

// checkCaller refuses a manager of another history, which would take this leader's answers for its own cluster's. A worker asks only
// the leader that feeds it.
func (hs *Histories) checkCaller(ctx context.Context) error {
	if id := rpc.Peer(ctx); hs.local.IsManager(id) && leads(hs.comparison().backend) {
		if err := hs.vet(ctx, string(id)); errors.As(err, new(apartError)) {
			return err
		}
	}
	return nil
}
