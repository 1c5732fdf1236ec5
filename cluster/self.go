package cluster

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/node"
)

// SetMTU announces the MTU of this host's data path in bytes, including outer headers. The smallest MTU of all hosts
// limits every overlay. SetMTU does not wait for the store.
func (c *Cluster) SetMTU(mtu int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || !c.st.Clustered || c.st.Self.MTU == mtu {
		return
	}

	c.st.Self.MTU = mtu
	now := c.st.Self
	c.nodes[now.ID] = now
	if err := c.dir.Save(c.st); err != nil {
		c.log.Warn("cannot save this host's MTU", "err", err)
	}
	c.wg.Go(func() { c.writeSelf(c.ctx, now) })
	c.presence.NotifyMembers()
}

// SetRoutes announces the prefixes that this host routes elsewhere. The node record is updated in the background, and
// only if the routes have changed.
func (c *Cluster) SetRoutes(routes []netip.Prefix) {
	routes = slices.Clone(routes)
	slices.SortFunc(routes, netip.Prefix.Compare)
	routes = slices.Compact(routes)

	c.mu.Lock()
	defer c.mu.Unlock()
	// The first call always writes, because the previous daemon may have died before its update was committed.
	if c.closed || c.routesSent && slices.Equal(routes, c.st.Self.Routes) {
		return
	}
	c.st.Self.Routes, c.routesSent = routes, true
	if now := c.st.Self; c.st.Clustered {
		c.wg.Go(func() { c.writeSelf(c.ctx, now) })
	}
}

// refreshSelf writes this host's node record again if the daemon or the machine has changed since it was written.
func (c *Cluster) refreshSelf(ctx context.Context) {
	c.mu.Lock()
	now := node.Describe(c.st.Self)
	now.Version, now.Witness = c.cfg.Version, c.cfg.Witness
	same := now.Equal(c.st.Self)
	c.st.Self = now
	c.mu.Unlock()
	if !same {
		c.writeSelf(ctx, now)
	}
}

// writeSelf updates this host's node record. It retries until it succeeds or the record is superseded.
func (c *Cluster) writeSelf(ctx context.Context, now Node) {
	for ctx.Err() == nil && c.Self().Equal(now) {
		err := node.Update(ctx, c.store, now)
		if err == nil {
			return
		}

		c.log.Debug("cannot update this host's node record", "err", err)
		select {
		case <-time.After(callTimeout):
		case <-ctx.Done():
		}
	}
}
