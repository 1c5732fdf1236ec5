package cluster

import (
	"context"
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/runtime/pace"
)

// Announcer keeps this host's node record in the store up to date.
type Announcer struct {
	*layers

	routesSent atomic.Bool // see SetRoutes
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
		an.ops.spawn(an.writeSelf)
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
		an.ops.spawn(an.writeSelf)
		an.presence.NotifyMembers()
	}
}

// SetRoutes announces the prefixes that this host routes elsewhere. The node record is updated in the background, and
// only if the routes have changed.
func (an *Announcer) SetRoutes(routes []netip.Prefix) {
	routes = node.MergeRoutes(routes)

	changed := an.local.SetSelf(func(self *Node) { self.Routes = routes })
	// The first call always writes, because the previous daemon may have died before its update was committed.
	if first := !an.routesSent.Swap(true); (first || changed) && an.local.Clustered() {
		an.ops.spawn(an.writeSelf)
	}
}

// SetLeaving announces that this host is about to leave, and waits briefly for the store; or that it stays after all.
func (an *Announcer) SetLeaving(ctx context.Context, on bool) {
	switch changed := an.local.SetSelf(func(self *Node) { self.Leaving = on }); {
	case changed && on:
		ctx, cancel := an.ops.withTimeout(ctx, LongLeaderWait)
		defer cancel()
		an.writeSelf(ctx)
	case changed:
		an.ops.spawn(an.writeSelf)
	}
}

// refreshSelf writes this host's node record again if the daemon or the machine has changed since it was written.
func (an *Announcer) refreshSelf(ctx context.Context) {
	if an.describeSelf() {
		an.writeSelf(ctx)
	}
}

// describeSelf puts the current daemon and machine into this host's record, and reports whether that changed it.
func (an *Announcer) describeSelf() bool {
	return an.local.SetSelf(func(self *Node) {
		*self = node.Describe(*self)
		self.Version, self.Witness = an.cfg.Version, an.cfg.Witness
		self.Leaving = false // that command has ended with its daemon
	})
}

// writeSelf updates this host's node record. It retries until it succeeds or the record is superseded.
func (an *Announcer) writeSelf(ctx context.Context) {
	now := an.local.Self()
	current := func() bool {
		self := an.local.Self()
		self.Role = now.Role // not this host's to write
		return self.Equal(now)
	}

	// The first attempts often come before the leader is found. Workers are admitted only once the record shows this release.
	backoff := pace.Backoff{Min: joinPause, Max: callTimeout}
	for ctx.Err() == nil && an.local.Clustered() && current() {
		err := node.Update(ctx, an.store, now)
		if err == nil {
			return
		}

		an.log.Debug("cannot update this host's node record", "err", err)
		backoff.Sleep(ctx)
	}
}
