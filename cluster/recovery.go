package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/raft"
)

// Recovery continues a cluster without its lost hosts, restores it from a backup, and reunites its partitions.
type Recovery struct {
	*layers
	ring       *keyring.Ring
	stash      *takeover.Stash
	ledger     *takeover.Ledger
	view       *View
	partitions *Partitions
	server     *server
	lifecycle  *lifecycle
	membership *Membership
}

// RecoveryPlan describes the consequences of a takeover by this host.
type RecoveryPlan struct {
	takeover.Recovery

	Fork        *Fork                // if that is the reason. The other fields then say what this host's history would replace
	Differences []replica.Difference // in the other members' replicas
	Silent      []NodeID             // members whose replicas could not be compared
}

// Recover makes this host the only voter after the quorum is lost. Its replica becomes the cluster's state, and missing
// hosts keep their addresses. Hosts from the earlier epoch are fenced off until they rejoin, which they do
// automatically. Recover is refused while there is a leader or one is likely to be elected.
//
// After a Fork, it chooses this host's history. With an external store, that is all it does.
func (rec *Recovery) Recover(ctx context.Context) error {
	if err := rec.ops.begin("recover"); err != nil {
		return err
	}
	defer rec.ops.unlock()

	if _, err := rec.Recoverable(ctx); err != nil {
		return err
	}
	if rec.replica.IsExternal() {
		return rec.replica.ReplaceStore(ctx)
	}

	before := rec.local.State()
	if err := rec.takeOver(ctx); err != nil {
		return fmt.Errorf("recover cluster: %w", err)
	}

	rec.log.Warn("this host has taken the cluster over", "before", before.Epoch, "epoch", rec.local.State().Epoch)
	return nil
}

// Recoverable returns the consequences of Recover, or the error with which it would be refused.
func (rec *Recovery) Recoverable(ctx context.Context) (plan RecoveryPlan, err error) {
	st := rec.local.State()
	if plan.Fork = rec.replica.Fork(); plan.Fork != nil && !st.Feed && !st.Self.IsWorker() && rec.replica.Backend().AppliedIndex() > 0 {
		plan.Differences, plan.Silent, err = rec.replica.Differences(ctx)
		return plan, err
	}

	if err := rec.replica.StoreError(); err != nil {
		return RecoveryPlan{}, fmt.Errorf("recover cluster: the store must work first, even if it is empty: %w", err)
	}
	if err := rec.cfg.errExternal("recover"); err != nil {
		return RecoveryPlan{}, err
	}
	return rec.mayRecover(ctx, time.Now())
}

func (rec *Recovery) mayRecover(ctx context.Context, now time.Time) (RecoveryPlan, error) {
	refuse := func(format string, args ...any) (RecoveryPlan, error) {
		return RecoveryPlan{}, fmt.Errorf("recover cluster: %s: %w", fmt.Sprintf(format, args...), errdefs.ErrFailedPrecondition)
	}

	if err := rec.errCopy(); err != nil {
		return refuse("%v", err)
	}
	if rec.local.State().Feed || rec.local.Self().IsWorker() {
		return refuse("this host is a worker, and has no copy of the cluster's state: run this on a manager. " +
			"If all are gone for good, `minictl cluster restore` brings one back from a backup")
	}

	b, self := rec.replica.Backend(), rec.local.Self().ID
	q, ok := b.(replica.Quorum)
	if !ok || !rec.local.Clustered() {
		return refuse("this host is a cluster of its own and needs no recovery")
	}

	if err := b.Usable(); err != nil { // the replica may be from another epoch, or have diverged
		return refuse("this host's copy of the cluster's store cannot be used: %v: the daemon's log says more", err)
	}

	if no := rec.peers.Refused(); no != "" {
		return refuse("the others are there, and do not let this host take part: %s", no)
	}

	leader, led := q.Leader()
	switch {
	case led && leader == string(self):
		return refuse("this host is the leader already")
	case led && q.LeaderState() == raft.LeaderReachable:
		return refuse("%s is the leader and answers", rec.local.NameOf(NodeID(leader)))
	}

	if rec.local.State().Rejoining || len(q.Configuration()) == 0 {
		return refuse("this host has not received the cluster's store yet: bring the others back or, if they are gone for good, " +
			"run `minictl cluster leave --force` here, and join the hosts anew")
	}

	r, err := takeover.Assess(takeover.Observed{
		Members:     rec.view.Members(),
		Voter:       rec.replica.IsVoter(self),
		LastContact: q.LastContact(),
		Opened:      rec.replica.OpenedAt(),
		Unapplied:   q.Unapplied(),
	}, now)
	if err != nil {
		return refuse("%v", err)
	}

	if who, how, ok := rec.replica.LeaderElsewhere(ctx); ok {
		way := "the link from here to " + who
		if n, _ := rec.local.Node(rec.local.Resolve(who)); n.DialOut && rec.local.Self().DialOut {
			way = "the links from both to the managers that can be dialled"
		}
		return refuse("%s is the leader, %s, and this host does not hear it: look at %s", who, how, way)
	}
	return RecoveryPlan{Recovery: r}, nil
}

// takeOver starts a new epoch. It persists the epoch first, so that after a crash the next start finishes the takeover.
func (rec *Recovery) takeOver(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), opTimeout) // must not be canceled halfway
	defer cancel()

	decided := rec.replica.Backend().AppliedIndex()
	err := rec.local.ChangeState(func(st *statedir.State) {
		past := append(slices.Clone(st.TakenOver), statedir.PastEpoch{Epoch: st.Epoch, Decided: store.Revision(decided)})
		*st = st.NextEpoch()
		st.Recovering, st.Unrecorded, st.TakenOver = true, true, past
	})
	if err != nil {
		return err
	}

	live := rec.peers.Live()
	rec.peers.StopSession()
	rec.peers.Liveness.GiveUp(live...) // traffic to these goes on while they follow
	if err := rec.replica.CloseBackend(); err != nil {
		rec.log.Warn("close the cluster's store", "err", err)
	}
	if err := rec.lifecycle.reopen(); err != nil { // makes this host the only voter, now or on a retry
		return err
	}

	err = rec.ledger.Commit(ctx)
	if err != nil {
		rec.ops.spawn(rec.partitions.recordTakeoverLater)
	}

	rec.server.keepListening()
	return err
}

// findTimeout bounds Find, including the wait for gossip to see the member.
const findTimeout = 10 * time.Second

// Find contacts a member, given by name or ID, at addr, in which the port is optional. It is needed when all members
// changed address at once. Gossip spreads the new addresses from there. It also succeeds if the member is in another
// epoch, and Status then lists it as such.
func (rec *Recovery) Find(ctx context.Context, node, addr string) error {
	s := rec.peers.Session()
	if s == nil {
		return fmt.Errorf("find %s: this host is in no cluster with others: %w", node, errdefs.ErrFailedPrecondition)
	}

	id := rec.local.Resolve(node)
	at := rec.local.Known()[id].Addr
	if id == "" || id == rec.local.Self().ID {
		return fmt.Errorf("find %s: no other node of this cluster has that name or ID (minictl cluster status): %w", node, errdefs.ErrNotFound)
	}

	if a, err := netip.ParseAddr(addr); err == nil {
		at = netip.AddrPortFrom(a, at.Port())
	} else if at, err = netip.ParseAddrPort(addr); err != nil {
		if host, port, err := net.SplitHostPort(addr); err == nil && net.ParseIP(host) != nil {
			return fmt.Errorf("find %s at %s: %q is no port: %w", node, host, port, errdefs.ErrInvalidArgument)
		}
		return fmt.Errorf("find %s: %q is no address, such as %s: %w", node, addr, rec.local.Self().Addr.Addr(), errdefs.ErrInvalidArgument)
	}

	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()

	began := time.Now()
	if err := s.Meet(ctx, id, at); err != nil {
		if rec.peers.SightedSince(id, began) {
			rec.peers.AwaitSightings(ctx, began)
			return nil
		}
		return fmt.Errorf("find %s at %s: %w", node, at, err)
	}
	if err := rec.peers.Liveness.Await(ctx, id); err != nil {
		return fmt.Errorf("find %s at %s: it answered and was not seen again: %w: %w", node, at, err, errdefs.ErrUnavailable)
	}
	return nil
}
