package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/feature/sealing"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/runtime/wait"
)

// ownRole makes this host hold what its role calls for: a manager the whole store and the keys, a worker only its feed.
type ownRole struct {
	*layers
	ring   *keyring.Ring
	sealer *sealing.Sealer
	roster *roster
	trust  *Trust
}

// serveChanged takes a manager's node table, and returns once this host has taken up its role there.
func (or *ownRole) serveChanged(ctx context.Context, table replica.Nodes) (struct{}, error) {
	or.roster.setNodes(or.local.State().Epoch, table)
	return struct{}{}, or.confirm(ctx)
}

// confirm returns once the backend and the certificate fit the role.
func (or *ownRole) confirm(ctx context.Context) error {
	if err := or.takeUp(ctx); err != nil {
		return err
	}
	return or.trust.showRole(ctx)
}

// askPause is the longest pause of a host without a leader, before it asks the managers again. They need their time to elect one.
const askPause = 2 * time.Second

// follow takes up a role that changed while this host was away. A demoted host gets nothing more from raft, so without a
// leader it asks the managers. A dial-out host hears them all out: a leader that is new to it cannot call it until it has linked.
func (or *ownRole) follow(ctx context.Context) {
	var (
		said    string
		asked   wait.Period
		backoff = wait.Backoff{Min: time.Second / 2}
	)
	everySecond(ctx, func() (done bool) {
		if or.replica.HasLeader() {
			backoff.Reset()
		} else if !asked.Lasts() {
			backoff.Max = wait.Stretch(askPause, len(or.local.Known()))
			asked.Begin(backoff.Next())
			or.roster.refresh(ctx, func(map[NodeID]Node) bool { return !or.local.Self().DialOut })
		}

		call, cancel := or.ops.withTimeout(ctx, opTimeout)
		defer cancel()

		if err := or.takeUp(call); err != nil && ctx.Err() == nil && err.Error() != said {
			said = err.Error()
			or.log.Warn("cannot take up this host's new role yet, will retry", "err", err)
		}
		return false
	})
}

// settled reports whether the backend fits the role, and a worker has nothing left of a manager's.
func (or *ownRole) settled() bool {
	st := or.local.State()
	apart := !st.Clustered || st.Leaving || st.Standing != machine.Host
	return apart || st.Feed == st.Self.IsWorker() && !(st.Feed && or.replica.HasManagersFiles())
}

// takeUp switches the backend if it does not fit the role.
func (or *ownRole) takeUp(ctx context.Context) error {
	if or.settled() {
		return nil
	}

	for !or.ops.tryLock() { // an operation that holds the lock may be waiting for this call to end
		if !wait.Sleep(ctx, joinPause) {
			return ctx.Err()
		}
	}
	defer or.ops.unlock()

	if or.settled() || ctx.Err() != nil {
		return ctx.Err()
	}
	defer or.presence.NotifyMembers()

	if or.local.Self().IsWorker() {
		return or.becomeWorker(ctx)
	}
	return or.becomeManager(ctx)
}

func (or *ownRole) becomeWorker(ctx context.Context) error {
	if or.local.State().Feed { // a promotion was cut short, or erasing failed
		return errors.Join(or.replica.Erase(), or.ring.Forget())
	}

	have := max(or.replica.Backend().AppliedIndex(), uint64(or.local.State().NodesRev))
	err := or.replica.Switch(ctx, true, func(b replica.Backend) error { return b.WaitApplied(ctx, have) })
	if !or.local.State().Feed {
		return fmt.Errorf("become a worker: %w", err)
	}

	or.log.Info("this host is a worker now, and erases the cluster's store and keys")
	return errors.Join(err, or.ring.Forget())
}

func (or *ownRole) becomeManager(ctx context.Context) error {
	leader, led := or.replica.Leader()
	s := or.peers.Session()
	if !led || s == nil {
		return fmt.Errorf("become a manager: no leader answers: %w", errdefs.ErrUnavailable)
	}

	err := or.replica.Switch(ctx, false, func(b replica.Backend) error {
		index, err := replica.AskLearner(ctx, s, leader, or.local.Self().ID)
		if err != nil {
			return err
		}

		or.sealer.Exchange(ctx)
		return b.WaitApplied(ctx, index)
	})
	if err != nil {
		return fmt.Errorf("become a manager: %w", err)
	}

	or.log.Info("this host is a manager now")
	return nil
}
