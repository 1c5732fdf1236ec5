package roles

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/credentials"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/sealing"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/runtime/wait"
)

// maxRefreshInterval is the longest that a host without a leader waits before it asks the managers for the node table
// again, with up to ten members. The host backs off because the managers need their time to elect a leader.
const maxRefreshInterval = 2 * time.Second

// Reconciler makes this host's data match its role. A manager holds the whole store, replicated by raft, and the keys that
// encrypt secrets. A worker holds only a feed: the filtered part of the store that managers stream to it.
type Reconciler struct {
	env     *core.Env
	keyring *keyring.Ring
	sealer  *sealing.Sealer
	roster  *roster.Roster
	trust   *credentials.Trust
}

// NewReconciler returns a Reconciler. The caller starts Run.
func NewReconciler(env *core.Env, ring *keyring.Ring, sealer *sealing.Sealer, nodes *roster.Roster, trust *credentials.Trust) *Reconciler {
	return &Reconciler{env: env, keyring: ring, sealer: sealer, roster: nodes, trust: trust}
}

// serveRoleChanged adopts a manager's node table, and returns once this host has applied the role that the table gives it.
func (r *Reconciler) serveRoleChanged(ctx context.Context, table replica.Nodes) (struct{}, error) {
	r.roster.SetNodes(r.env.Local.State().Epoch, table)
	return struct{}{}, r.applyRole(ctx)
}

// applyRole returns once the local store and the certificate match this host's role.
func (r *Reconciler) applyRole(ctx context.Context) error {
	if err := r.reconcileStore(ctx); err != nil {
		return err
	}
	return r.trust.EnsureRoleCertificate(ctx)
}

// Run applies changes of role that this host was not notified of, for example because it was down. It returns when ctx ends.
func (r *Reconciler) Run(ctx context.Context) {
	var (
		lastLogged   string
		refreshPause wait.Period
		backoff      = wait.Backoff{Min: time.Second / 2}
	)
	for range wait.Every(ctx, time.Second) {
		if r.env.LocalStore.HasLeader() {
			backoff.Reset()
		} else if !refreshPause.Lasts() {
			// A demoted host gets nothing more from raft. It sees no leader, and learns its role only by asking the managers.
			backoff.Max = wait.Stretch(maxRefreshInterval, len(r.env.Local.Known()))
			refreshPause.Begin(backoff.Next())
			r.refreshNodeTable(ctx)
		}

		attemptCtx, cancel := r.env.Ops.WithTimeout(ctx, core.OperationTimeout)
		err := r.reconcileStore(attemptCtx)
		cancel()
		if err != nil && ctx.Err() == nil && err.Error() != lastLogged {
			lastLogged = err.Error()
			r.env.Log.Warn("cannot take up this host's new role yet, will retry", "err", err)
		}
	}
}

func (r *Reconciler) refreshNodeTable(ctx context.Context) {
	r.roster.Refresh(ctx, func(map[node.ID]node.Node) bool {
		// The first newer table is usually sufficient. But a host that only dials out waits for all answers: a leader that
		// is new to this host cannot call it until this host has connected to the leader.
		return !r.env.Local.Self().DialOut
	})
}

// needsReconcile reports whether the local store must change to match this host's role.
func (r *Reconciler) needsReconcile() bool {
	state := r.env.Local.State()
	mayBeClone := state.Standing != machine.Host
	if !state.Clustered || state.Leaving || mayBeClone {
		return false
	}
	if state.Self.IsWorker() {
		return !state.Feed || r.env.LocalStore.HasManagersFiles()
	}
	return state.Feed
}

// reconcileStore switches the local store between raft and a feed if it does not match this host's role.
func (r *Reconciler) reconcileStore(ctx context.Context) error {
	if !r.needsReconcile() {
		return nil
	}

	// Do not block on the lock: the operation that holds it may be waiting for this call to end.
	for !r.env.Ops.TryLock() {
		if !wait.Sleep(ctx, core.RetryInterval) {
			return ctx.Err()
		}
	}
	defer r.env.Ops.Unlock()

	if err := ctx.Err(); err != nil {
		return err
	}
	if !r.needsReconcile() {
		return nil
	}
	defer r.env.Endpoints.NotifyMembers()

	if r.env.Local.Self().IsWorker() {
		return r.becomeWorker(ctx)
	}
	return r.becomeManager(ctx)
}

func (r *Reconciler) becomeWorker(ctx context.Context) error {
	if r.env.UsesFeed() {
		// Only a manager's files are left: a promotion was cut short, or erasing them failed.
		return errors.Join(r.env.LocalStore.Erase(), r.keyring.Forget())
	}

	const toFeed = true
	// The feed must catch up with everything that this host has seen, in raft or in the node table, before it replaces
	// raft. Otherwise reads would go back in time.
	seenIndex := max(r.env.LocalStore.Backend().AppliedIndex(), uint64(r.env.Local.State().NodesRev))
	err := r.env.LocalStore.Switch(ctx, toFeed, func(backend replica.Backend) error {
		return backend.WaitApplied(ctx, seenIndex)
	})
	// Switch can fail after it has switched. The keys must be erased then too, so test the outcome and not err.
	if !r.env.UsesFeed() {
		return fmt.Errorf("become a worker: %w", err)
	}

	r.env.Log.Info("this host is a worker now, and erases the cluster's store and keys")
	return errors.Join(err, r.keyring.Forget())
}

func (r *Reconciler) becomeManager(ctx context.Context) error {
	leader, hasLeader := r.env.LocalStore.Leader()
	session := r.env.Peers.Session()
	if !hasLeader || session == nil {
		return fmt.Errorf("become a manager: no leader answers: %w", errdefs.ErrUnavailable)
	}

	const toFeed = false
	err := r.env.LocalStore.Switch(ctx, toFeed, func(backend replica.Backend) error {
		// Join raft as a non-voter. The new store is up to date once it has applied index.
		index, err := replica.AskLearner(ctx, session, leader, r.env.Local.Self().ID)
		if err != nil {
			return err
		}
		r.sealer.Exchange(ctx) // fetches the keys for secrets from the other managers
		return backend.WaitApplied(ctx, index)
	})
	if err != nil {
		return fmt.Errorf("become a manager: %w", err)
	}

	r.env.Log.Info("this host is a manager now")
	return nil
}
