package roster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/runtime/wait"
)

// A host that leaves the cluster asks a manager to remove it from raft and from the store. It cannot remove itself,
// because the other members would reject its requests halfway through.

// removalRetryInterval is the pause between the attempts of RequestRemoval.
const removalRetryInterval = 20 * time.Millisecond

// RequestRemoval asks the leader, or else a live manager, to remove this host, whose ID is self. It retries until ctx ends.
func (r *Roster) RequestRemoval(ctx context.Context, client rpc.Sender, self node.ID) error {
	for {
		target, hasLeader := r.env.LocalStore.Leader()
		if !hasLeader || target == self {
			if managers := r.env.Peers.LiveManagers(); len(managers) > 0 {
				target = managers[0].ID
			}
		}
		if target == self {
			// This host gave up leadership, but its successor has handed leadership back and left. The result of a request to
			// this host itself would be mistaken for a confirmation.
			return r.RequireOnlyMember()
		}

		err := replica.AskForget(ctx, client, target, self)
		if isRemovalConfirmed(err) {
			return nil
		}
		// A new leader may not know yet that it leads.
		if !wait.Sleep(ctx, removalRetryInterval) {
			return err
		}
	}
}

// TryRemoval asks each manager once, alive or not, to remove this host. It reports whether a manager has confirmed the
// removal, or there is no manager to ask.
func (r *Roster) TryRemoval(ctx context.Context) bool {
	managers := r.env.Local.Managers()
	if len(managers) == 0 {
		return true
	}
	session := r.env.Peers.Session()
	if session == nil {
		return false
	}

	self := r.env.Local.Self().ID
	for _, manager := range managers {
		callCtx, cancel := context.WithTimeout(ctx, core.CallTimeout)
		err := replica.AskForget(callCtx, session, manager, self)
		cancel()
		if isRemovalConfirmed(err) {
			return true
		}
		r.env.Log.Debug("cannot finish leaving the cluster yet", "node", manager, "err", err)
	}
	return false
}

// isRemovalConfirmed reports whether the result of replica.AskForget shows that the manager has removed this host.
func isRemovalConfirmed(err error) bool {
	if err == nil {
		return true
	}
	// The manager is on another generation of the store, after a recovery from a lost quorum, and still expects this host.
	if errors.Is(err, transport.ErrFenced) {
		return false
	}
	// A manager that has removed this host already rejects the connection, and never gets to answer the call.
	var answer *rpc.Error
	return errdefs.IsPermissionDenied(err) && !errors.As(err, &answer)
}

// RequireOnlyMember is for a leaving host that finds no manager to notify. Unless this host is the only member, it returns
// an error that says why the host cannot leave.
func (r *Roster) RequireOnlyMember() error {
	switch {
	case len(r.env.Local.Known()) <= 1:
		return nil
	case len(r.env.Local.Managers()) == 0:
		return fmt.Errorf("this host is the last manager, and the workers would be left without one: "+
			"run `minictl node promote` for one of them first: %w", errdefs.ErrFailedPrecondition)
	case len(r.env.Peers.Live()) > 0:
		return fmt.Errorf("no other manager is alive: %w", errdefs.ErrUnavailable)
	default:
		return fmt.Errorf("no other member is alive: %w", errdefs.ErrUnavailable)
	}
}
