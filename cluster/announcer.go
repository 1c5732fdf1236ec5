package cluster

import (
	"context"
	"net/netip"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/runtime/wait"
)

// Announcer keeps this host's node record in the store up to date.
type Announcer struct {
	*layers

	due wait.Wakeup // the stored record may be out of date
}

// SetMTU announces the MTU of this host's data path in bytes, including outer headers. The smallest MTU of all hosts
// limits every overlay. SetMTU does not wait for the store.
func (an *Announcer) SetMTU(mtu int) {
	changed := false
	err := an.local.Update(func(st *statedir.State) {
		if changed = an.ops.ctx.Err() == nil && st.Clustered && st.Self.MTU != mtu; changed {
			st.Self.MTU = mtu
		}
	})
	if err != nil {
		an.log.Warn("cannot save this host's MTU", "err", err)
	}

	if changed {
		an.due.Send()
		an.presence.NotifyMembers()
	}
}

// SetLabels announces the daemon's labels, each KEY=VALUE. It does not wait for the store.
func (an *Announcer) SetLabels(pairs []string) {
	labels := map[string]string{}
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		labels[key] = value
	}

	changed, err := an.local.SetLabels(labels)
	if err != nil {
		an.log.Warn("cannot save this host's labels", "err", err)
	}

	if changed {
		an.due.Send()
		an.presence.NotifyMembers()
	}
}

// SetRoutes announces the prefixes that this host routes elsewhere. The node record is updated in the background, and
// only if the routes have changed.
func (an *Announcer) SetRoutes(routes []netip.Prefix) {
	routes = node.MergeRoutes(routes)

	if an.local.SetSelf(func(self *Node) { self.Routes = routes }) {
		an.due.Send()
	}
}

// SetLeaving announces that this host is about to leave, and waits briefly for the store; or that it stays after all.
func (an *Announcer) SetLeaving(ctx context.Context, on bool) {
	if !an.local.SetSelf(func(self *Node) { self.Leaving = on }) {
		return
	}
	if !on || an.write(ctx, LongLeaderWait) != nil {
		an.due.Send()
	}
}

// refresh describes the current daemon and machine, and has the stored record checked. That may be as old as a backup, or lack what
// the last daemon had no time to write.
func (an *Announcer) refresh() {
	an.local.SetSelf(func(self *Node) {
		*self = node.Describe(*self)
		self.Version, self.Witness = an.cfg.Version, an.cfg.Witness
		self.Leaving = false // that command has ended with its daemon
	})
	an.due.Send()
}

// keepRecord writes the record whenever that is due, until ctx ends.
func (an *Announcer) keepRecord(ctx context.Context) {
	// The first attempts often come before the leader is found. Workers are admitted only once the record shows this release.
	backoff := wait.Backoff{Min: joinPause, Max: callTimeout}
	var again <-chan time.Time
	for {
		select {
		case <-an.due:
			backoff.Reset()
		case <-again:
		case <-ctx.Done():
			return
		}

		again = nil
		if err := an.write(ctx, opTimeout); err != nil {
			an.log.Debug("cannot update this host's node record", "err", err)
			again = time.After(backoff.Next())
		}
	}
}

func (an *Announcer) write(ctx context.Context, limit time.Duration) error {
	if !an.local.Clustered() {
		return nil
	}

	ctx, cancel := an.ops.withTimeout(ctx, limit)
	defer cancel()
	return node.Update(ctx, an.store, an.local.Self)
}
