package cluster

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/replica"
)

// lifecycle brings the replica and the session back after a start or an operation, and finishes what a crash has
// interrupted.
type lifecycle struct {
	*layers
	ring       *keyring.Ring
	announcer  *Announcer
	partitions *Partitions
	roster     *roster
	server     *server
}

// resume listens again and continues interrupted operations.
func (lc *lifecycle) resume() {
	lc.server.keepListening()
	lc.announcer.refresh()
	lc.ops.spawn(lc.partitions.recordTakeoverLater)
	lc.ops.spawn(lc.partitions.introduceLater)
	lc.ops.spawn(func(ctx context.Context) {
		if lc.local.State().Leaving {
			lc.finishLeave(ctx)
			return
		}
		lc.roster.ensureMember(ctx)
	})
}

// openStore finishes any pending epoch change and opens the store that cluster.json names.
func (lc *lifecycle) openStore() error {
	if err := lc.local.Save(); err != nil {
		return err
	}
	return lc.replica.Reopen(lc.ops.ctx, !lc.local.Clustered())
}

// reopen replaces the closed store. On error it keeps retrying in the background.
func (lc *lifecycle) reopen() error {
	closed := lc.replica.Backend()
	err := lc.openStore()
	if err != nil {
		lc.reopenLater(closed, lc.openStore)
	}
	return err
}

// reopenLater retries open until it succeeds or another operation has replaced the closed backend. This recovers from
// conditions such as a full disk.
func (lc *lifecycle) reopenLater(closed replica.Backend, open func() error) {
	lc.ops.spawn(func(ctx context.Context) {
		everySecond(ctx, func() (done bool) {
			if !lc.ops.tryLock() {
				return false
			}
			defer lc.ops.unlock()

			if ctx.Err() != nil || lc.replica.Backend() != closed {
				return true
			}
			if err := open(); err != nil {
				lc.log.Warn("cannot reopen the cluster's store, will retry", "err", err)
				return false
			}
			if lc.local.Clustered() {
				lc.resume()
			}
			return true
		})
	})
}

// finishLeave completes an interrupted Leave as soon as one member confirms that it has dropped this host.
func (lc *lifecycle) finishLeave(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		if !lc.ops.tryLock() { // Close waits for this goroutine
			return false
		}
		defer lc.ops.unlock()

		if ctx.Err() != nil || !lc.local.State().Leaving {
			return true
		}
		if !lc.forgotten(ctx) {
			return false
		}
		if err := lc.depart(); err != nil {
			lc.log.Error("cannot finish leaving the cluster, will retry", "err", err)
			return true
		}

		lc.log.Info("finished an interrupted leave")
		return true
	})
}

// forgotten asks the managers in turn to drop this host, and reports whether one has.
func (lc *lifecycle) forgotten(ctx context.Context) bool {
	s, self, others := lc.peers.Session(), lc.local.Self().ID, lc.local.Managers()
	if len(others) == 0 {
		return true
	}
	if s == nil {
		return false
	}

	for _, id := range others {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		err := replica.AskForget(call, s, id, self)
		cancel()
		if hasForgotten(err) {
			return true
		}
		lc.log.Debug("cannot finish leaving the cluster yet", "node", id, "err", err)
	}
	return false
}

// depart is the local part of Leave, after the others have been notified.
func (lc *lifecycle) depart() error {
	lc.peers.StopSession()
	if err := lc.replica.CloseBackend(); err != nil {
		lc.log.Warn("close the cluster's store", "err", err)
	}
	_ = lc.cfg.Step("leave-closed")
	return lc.resetToSingle()
}

// resetToSingle makes this host a new cluster of one. On error it keeps retrying in the background.
func (lc *lifecycle) resetToSingle() error {
	closed := lc.replica.Backend()
	err := lc.forgetAll()
	if err != nil {
		lc.reopenLater(closed, lc.forgetAll)
		return fmt.Errorf("leave cluster: %w", err)
	}
	return nil
}

func (lc *lifecycle) forgetAll() error {
	if err := lc.local.Reset(); err != nil {
		return err
	}
	if err := lc.ring.Forget(); err != nil {
		return err
	}

	_ = lc.cfg.Step("leave-afresh")
	gone := lc.presence.Reset(lc.local.State().Incarnation)
	if err := lc.openStore(); err != nil {
		return err
	}

	lc.presence.NotifyChanged(lc.ops.ctx, gone)
	lc.presence.NotifyMembers()
	return nil
}
