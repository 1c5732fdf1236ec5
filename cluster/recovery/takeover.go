package recovery

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/raft"
)

// An epoch is a generation of the cluster's store. Hosts in different epochs reject each other's ordinary traffic. The
// ledger is the store's record of takeovers.

// Plan describes the consequences of calling Recover on this host.
type Plan struct {
	takeover.Recovery

	// Fork is set if the reason to recover is not a lost quorum, but that members have applied writes which the leader lacks.
	// The next two fields then say what this host's store would replace.
	Fork        *replica.Fork
	Differences []replica.Difference // how the other members' stores differ from this host's
	Silent      []node.ID            // the members whose stores could not be compared
}

// Recover takes the cluster over after the quorum is lost: this host becomes raft's only voter, and its local store becomes
// the cluster's state. Missing hosts keep their addresses. The takeover starts a new epoch, and hosts from the earlier epoch
// are rejected until they rejoin, which they do automatically. Recover is refused while there is a leader or one is likely
// to be elected.
//
// After a fork (see Plan), Recover makes this host's store the valid one. With an external store, that is its only use.
func (r *Recovery) Recover(ctx context.Context) error {
	if err := r.env.Ops.Begin("recover"); err != nil {
		return err
	}
	defer r.env.Ops.Unlock()

	if _, err := r.Recoverable(ctx); err != nil {
		return err
	}
	if r.env.LocalStore.IsExternal() {
		return r.env.LocalStore.ReplaceStore(ctx)
	}

	oldEpoch := r.env.Local.State().Epoch
	if err := r.takeOver(ctx); err != nil {
		return fmt.Errorf("recover cluster: %w", err)
	}
	r.env.Log.Warn("this host has taken the cluster over", "before", oldEpoch, "epoch", r.env.Local.State().Epoch)
	return nil
}

// Recoverable returns the consequences of Recover, or the error with which Recover would be refused. It changes nothing.
func (r *Recovery) Recoverable(ctx context.Context) (Plan, error) {
	fork := r.env.LocalStore.Histories.Fork()
	canResolveFork := fork != nil && r.hasManagerStore() && r.env.LocalStore.Backend().AppliedIndex() > 0
	if canResolveFork {
		differences, silent, err := r.env.LocalStore.Differences(ctx)
		return Plan{Fork: fork, Differences: differences, Silent: silent}, err
	}

	if err := r.env.LocalStore.StoreError(); err != nil {
		return Plan{}, fmt.Errorf("recover cluster: the store must work first, even if it is empty: %w", err)
	}
	if err := r.env.RequireRaft("recover"); err != nil {
		return Plan{}, err
	}
	return r.planTakeover(ctx, time.Now())
}

// hasManagerStore reports whether this host is a manager, and has finished its promotion.
func (r *Recovery) hasManagerStore() bool {
	state := r.env.Local.State()
	return !state.Self.IsWorker() && !state.Feed // Feed: it still has only a worker's filtered part of the store
}

// planTakeover checks that this host can take the cluster over, and that the quorum is really lost.
func (r *Recovery) planTakeover(ctx context.Context, now time.Time) (Plan, error) {
	if err := r.env.RequireNotClone(); err != nil { // this machine may run on a copy of a member's disk
		return Plan{}, refuseTakeover("%v", err)
	}
	if !r.hasManagerStore() {
		return Plan{}, refuseTakeover("this host is a worker, and has no copy of the cluster's state: run this on a manager. " +
			"If all are gone for good, `minictl cluster restore` brings one back from a backup")
	}

	backend := r.env.LocalStore.Backend()
	quorum, isRaft := backend.(replica.Quorum)
	if !isRaft || !r.env.Local.Clustered() {
		return Plan{}, refuseTakeover("this host is a cluster of its own and needs no recovery")
	}
	if err := backend.Usable(); err != nil { // the local store may be from another epoch, or have diverged
		return Plan{}, refuseTakeover("this host's copy of the cluster's store cannot be used: %v: the daemon's log says more", err)
	}
	if reason := r.env.Peers.Refused(); reason != "" {
		return Plan{}, refuseTakeover("the others are there, and do not let this host take part: %s", reason)
	}

	self := r.env.Local.Self().ID
	leader, hasLeader := quorum.Leader()
	if hasLeader && leader == string(self) {
		return Plan{}, refuseTakeover("this host is the leader already")
	}
	if hasLeader && quorum.LeaderState() == raft.LeaderReachable {
		return Plan{}, refuseTakeover("%s is the leader and answers", r.env.Local.NameOf(node.ID(leader)))
	}
	if r.env.Local.State().Rejoining || len(quorum.Configuration()) == 0 {
		return Plan{}, refuseTakeover("this host has not received the cluster's store yet: bring the others back or, " +
			"if they are gone for good, run `minictl cluster leave --force` here, and join the hosts anew")
	}

	assessment, err := takeover.Assess(takeover.Observed{
		Members:     r.cfg.View.Members(),
		Voter:       r.env.LocalStore.IsVoter(self),
		LastContact: quorum.LastContact(),
		Opened:      r.env.LocalStore.OpenedAt(),
		Unapplied:   quorum.Unapplied(),
	}, now)
	if err != nil {
		return Plan{}, refuseTakeover("%v", err)
	}
	if err := r.checkNoLeaderElsewhere(ctx); err != nil {
		return Plan{}, err
	}
	return Plan{Recovery: assessment}, nil
}

// checkNoLeaderElsewhere refuses a takeover if other members have a leader that this host cannot reach.
func (r *Recovery) checkNoLeaderElsewhere(ctx context.Context) error {
	leaderName, evidence, found := r.env.LocalStore.LeaderElsewhere(ctx)
	if !found {
		return nil
	}

	suspectLink := "the link from here to " + leaderName
	leader, _ := r.env.Local.Node(r.env.Local.Resolve(leaderName))
	if leader.DialOut && r.env.Local.Self().DialOut {
		// Neither host accepts connections, so they have no direct link.
		suspectLink = "the links from both to the managers that can be dialled"
	}
	return refuseTakeover("%s is the leader, %s, and this host does not hear it: look at %s", leaderName, evidence, suspectLink)
}

func refuseTakeover(format string, args ...any) error {
	return fmt.Errorf("recover cluster: %s: %w", fmt.Sprintf(format, args...), errdefs.ErrFailedPrecondition)
}

// takeOver starts a new epoch with this host as the only voter.
func (r *Recovery) takeOver(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	// A takeover must not be canceled halfway.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), core.OperationTimeout)
	defer cancel()

	// Persist the new epoch first, so that after a crash the next start finishes the takeover.
	lastRevision := store.Revision(r.env.LocalStore.Backend().AppliedIndex())
	err := r.env.Local.ChangeState(func(state *statedir.State) {
		endedEpochs := append(slices.Clone(state.TakenOver), statedir.PastEpoch{Epoch: state.Epoch, Decided: lastRevision})
		*state = state.NextEpoch()
		state.TakenOver = endedEpochs
		state.Recovering = true // the next opening of the store makes this host the only voter
		state.Unrecorded = true // until Ledger.Commit has written the takeover to the store
	})
	if err != nil {
		return err
	}

	r.closePort()
	r.cfg.Lifecycle.CloseStore()
	if err := r.cfg.Lifecycle.OpenStoreOrRetry(); err != nil {
		return err
	}

	defer r.cfg.Port.ListenOrRetry()
	if err := r.cfg.Ledger.Commit(ctx); err != nil {
		r.env.Ops.Go(r.cfg.Partitions.RetryRecordTakeover)
		return fmt.Errorf("this host has taken the cluster over, but the others cannot rejoin until that is in the store. "+
			"The daemon keeps trying, and logs each failure: %w", err)
	}
	return nil
}
