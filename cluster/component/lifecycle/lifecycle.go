// Package lifecycle opens and reopens this host's control port and local store: when the daemon starts, after an operation
// such as a join or a leave, and when the host's address changes. It also finishes operations that a crash has interrupted.
package lifecycle

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/partitions"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/replica"
)

// The control port carries the calls, raft and gossip between members. A session is one opening of that port. The local
// store is this host's copy of the cluster's store. A standalone host is in no cluster with others, and has a store of its
// own.

// Config holds the components that a Lifecycle uses.
type Config struct {
	Keyring    *keyring.Ring
	Announcer  *roster.Announcer
	Roster     *roster.Roster
	Partitions *partitions.Tracker
	Port       *Port
}

// Lifecycle brings the local store and the control port in line with the state that is saved in cluster.json. Except while
// the cluster is being opened, callers hold the operation lock (core.Operations).
type Lifecycle struct {
	env *core.Env
	cfg Config
}

// New returns a Lifecycle.
func New(env *core.Env, cfg Config) *Lifecycle { return &Lifecycle{env: env, cfg: cfg} }

// Resume opens the control port, and continues any interrupted recovery, leave or join in the background.
func (l *Lifecycle) Resume() {
	l.cfg.Port.ListenOrRetry()
	l.cfg.Announcer.Refresh()
	// These two write to the store what a `cluster recover` or a rejoin on this host has left unrecorded.
	l.env.Ops.Go(l.cfg.Partitions.RetryRecordTakeover)
	l.env.Ops.Go(l.cfg.Partitions.RegisterAbandonedNodes)
	l.env.Ops.Go(func(ctx context.Context) {
		if l.env.Local.State().Leaving {
			l.finishInterruptedLeave(ctx)
			return
		}
		l.cfg.Roster.EnsureRaftPeer(ctx)
	})
}

// CloseStore closes the local store for a caller that continues even if that fails. It only logs an error.
func (l *Lifecycle) CloseStore() {
	if err := l.env.LocalStore.CloseBackend(); err != nil {
		l.env.Log.Warn("close the cluster's store", "err", err)
	}
}

// OpenStore saves cluster.json, and opens the local store that the file describes. That also applies a pending recovery or
// rejoin to the store's files.
func (l *Lifecycle) OpenStore() error {
	if err := l.env.Local.Save(); err != nil {
		return err
	}
	bootstrap := !l.env.Local.Clustered() // a standalone host is the only voter of its own store
	return l.env.LocalStore.Reopen(l.env.Ops.Context(), bootstrap)
}

// OpenStoreOrRetry is like OpenStore, but after returning an error it keeps retrying in the background.
func (l *Lifecycle) OpenStoreOrRetry() error {
	closed := l.env.LocalStore.Backend()
	err := l.OpenStore()
	if err != nil {
		l.RetryOpen(closed, l.OpenStore)
	}
	return err
}

// RetryOpen calls open in the background until the closed backend of the local store is replaced. This recovers from
// conditions such as a full disk.
func (l *Lifecycle) RetryOpen(closed replica.Backend, open func() error) {
	l.env.Ops.Go(func(ctx context.Context) {
		l.env.Ops.EverySecondLocked(ctx, func() (done bool) {
			if l.env.LocalStore.Backend() != closed {
				return true // another operation has opened a store
			}
			if err := open(); err != nil {
				l.env.Log.Warn("cannot reopen the cluster's store, will retry", "err", err)
				return false
			}
			if l.env.Local.Clustered() {
				l.Resume()
			}
			return true
		})
	})
}

// finishInterruptedLeave completes a leave as soon as one manager confirms that it has removed this host.
func (l *Lifecycle) finishInterruptedLeave(ctx context.Context) {
	l.env.Ops.EverySecondLocked(ctx, func() (done bool) {
		if !l.env.Local.State().Leaving {
			return true
		}
		if removed := l.cfg.Roster.TryRemoval(ctx); !removed {
			return false
		}
		if err := l.LeaveLocally(); err != nil {
			l.env.Log.Error("cannot finish leaving the cluster, will retry", "err", err)
			return true // ResetToStandalone retries by itself
		}

		l.env.Log.Info("finished an interrupted leave")
		return true
	})
}

// LeaveLocally closes the port and the store, and makes this host standalone. It does not notify the other members.
func (l *Lifecycle) LeaveLocally() error {
	l.env.Peers.StopSession()
	l.CloseStore()
	_ = l.env.Config.Step("leave-closed") // a hook for tests
	return l.ResetToStandalone()
}

// ResetToStandalone gives this host a new identity and an empty store of its own. The old store must be closed. After
// returning an error, ResetToStandalone keeps retrying in the background.
func (l *Lifecycle) ResetToStandalone() error {
	closed := l.env.LocalStore.Backend()
	if err := l.eraseAndOpen(); err != nil {
		l.RetryOpen(closed, l.eraseAndOpen)
		return fmt.Errorf("leave cluster: %w", err)
	}
	return nil
}

// eraseAndOpen erases this host's identity, keys and endpoint records, opens an empty store, and notifies the daemon.
func (l *Lifecycle) eraseAndOpen() error {
	if err := l.env.Local.Reset(); err != nil {
		return err
	}
	if err := l.cfg.Keyring.Forget(); err != nil {
		return err
	}

	_ = l.env.Config.Step("leave-afresh") // a hook for tests
	// Endpoint records are the containers' names and addresses, which hosts share. The incarnation is the part of their
	// version that grows with each start of the daemon.
	affectedNetworks := l.env.Endpoints.Reset(l.env.Local.State().Incarnation)
	if err := l.OpenStore(); err != nil {
		return err
	}

	l.env.Endpoints.NotifyChanged(l.env.Ops.Context(), affectedNetworks)
	l.env.Endpoints.NotifyMembers()
	return nil
}
