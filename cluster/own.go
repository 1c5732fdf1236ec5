package cluster

import (
	"net/netip"
	"slices"
)

// OwnRecords returns the records that this host has published and not withdrawn. They survive a restart, so a starting
// daemon must compare them with what is running.
func (c *Cluster) OwnRecords() []Record {
	u, _ := c.pub.full(string(c.Self().ID))
	return u.Put
}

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
	if err := c.files.save(c.st); err != nil {
		c.log.Warn("cannot remember this host's MTU", "err", err)
	}
	c.wg.Go(func() { c.writeSelf(c.ctx, now) })
	c.events.add(event{members: true})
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
	if c.closed || c.toldRoutes && slices.Equal(routes, c.st.Self.Routes) {
		return
	}
	c.st.Self.Routes, c.toldRoutes = routes, true
	if now := c.st.Self; c.st.Clustered {
		c.wg.Go(func() { c.writeSelf(c.ctx, now) })
	}
}
