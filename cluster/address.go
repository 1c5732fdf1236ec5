package cluster

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/gossip"
)

// Addresses looks up this host's interface addresses. A node is identified by its key, so its address may change.
type Addresses interface {
	// Interface returns the name of the interface that has address a.
	Interface(a netip.Addr) (name string, ok bool)
	// Address returns an address of iface in the same family as like.
	Address(iface string, like netip.Addr) (a netip.Addr, ok bool)
}

// addressCheck is the interval between checks of this host's addresses. An address must be found replaced twice in a
// row, because it can vanish briefly while an interface is reconfigured.
const addressCheck = time.Second

// keepAddress moves this host to its interface's new address, for example after a new DHCP lease.
func (c *Cluster) keepAddress(ctx context.Context) {
	if c.cfg.Addresses == nil {
		return
	}

	tick := time.NewTicker(addressCheck)
	defer tick.Stop()

	missed := false
	for {
		moved := c.checkInterfaces()
		if len(moved) > 0 && missed {
			missed = !c.move(ctx, moved)
		} else {
			missed = len(moved) > 0
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// recordInterfaces records the interfaces right away, because the address may change before the next periodic check.
func (c *Cluster) recordInterfaces() {
	if c.cfg.Addresses != nil {
		c.checkInterfaces()
	}
}

// checkInterfaces records which interfaces have this host's addresses. It returns the replacement for each address that
// is gone.
func (c *Cluster) checkInterfaces() map[netip.Addr]netip.Addr {
	st := c.snapshotState()
	if !st.Clustered {
		return nil
	}

	at, moved := maps.Clone(st.Interfaces), map[netip.Addr]netip.Addr{}
	if at == nil {
		at = map[netip.Addr]string{}
	}

	for _, a := range []netip.Addr{st.Self.Addr.Addr(), st.Self.DataPath} {
		if name, ok := c.cfg.Addresses.Interface(a); ok {
			at[a] = name
		} else if now, ok := c.cfg.Addresses.Address(at[a], a); ok && at[a] != "" {
			moved[a] = now
		}
	}

	maps.DeleteFunc(at, func(a netip.Addr, _ string) bool { return a != st.Self.Addr.Addr() && a != st.Self.DataPath })
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.st.Self.ID != st.Self.ID || maps.Equal(at, c.st.Interfaces) {
		return moved
	}

	c.st.Interfaces = at
	if err := c.dir.Save(c.st); err != nil {
		c.log.Warn("cannot save this host's interfaces", "err", err)
	}
	return moved
}

// findTimeout bounds Find, including the wait for gossip to see the member.
const findTimeout = 10 * time.Second

// Find contacts a member, given by name or ID, at addr, in which the port is optional. It is needed when all members
// changed address at once. Gossip spreads the new addresses from there.
func (c *Cluster) Find(ctx context.Context, node, addr string) error {
	s := c.session()
	if s == nil {
		return fmt.Errorf("find %s: this host is in no cluster with others: %w", node, errdefs.ErrFailedPrecondition)
	}

	id := c.resolve(node)
	at := c.known()[id].Addr
	if id == "" || id == c.Self().ID {
		return fmt.Errorf("find %s: no other node of this cluster has that name or ID (minictl node ls): %w", node, errdefs.ErrNotFound)
	}

	if a, err := netip.ParseAddr(addr); err == nil {
		at = netip.AddrPortFrom(a, at.Port())
	} else if at, err = netip.ParseAddrPort(addr); err != nil {
		if host, port, err := net.SplitHostPort(addr); err == nil && net.ParseIP(host) != nil {
			return fmt.Errorf("find %s at %s: %q is no port: %w", node, host, port, errdefs.ErrInvalidArgument)
		}
		return fmt.Errorf("find %s: %q is no address, such as %s: %w", node, addr, c.Self().Addr.Addr(), errdefs.ErrInvalidArgument)
	}

	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()

	if _, err := s.gossip.Join(ctx, []gossip.Peer{{ID: string(id), Addr: at}}); err != nil {
		return fmt.Errorf("find %s at %s: %w", node, at, err)
	}
	if err := s.gossip.Await(ctx, string(id)); err != nil {
		return fmt.Errorf("find %s at %s: it answered and was not seen again: %w: %w", node, at, err, errdefs.ErrUnavailable)
	}
	return nil
}

// move listens on the new addresses and announces them. It returns false if another operation is in progress.
func (c *Cluster) move(ctx context.Context, moved map[netip.Addr]netip.Addr) bool {
	if !c.op.TryLock() {
		return false
	}
	defer c.op.Unlock()

	if ctx.Err() != nil || !c.Clustered() {
		return true
	}

	if s := c.session(); s != nil {
		// Save the others from having to detect a failure at the old address.
		if err := s.gossip.Leave(leaveNotice); err != nil {
			c.log.Debug("leave gossip", "err", err)
		}
	}

	c.stopSession()
	c.presence.SuspendRemote(ctx)

	c.mu.Lock()
	was := c.st.Self
	now := was
	if a, ok := moved[was.Addr.Addr()]; ok {
		now.Addr = netip.AddrPortFrom(a, was.Addr.Port())
	}

	if a, ok := moved[was.DataPath]; ok {
		now.DataPath = a
	}

	c.st.Self, c.nodes[now.ID] = now, now
	at := map[netip.Addr]string{} // the address may change again before the next check
	for old, name := range c.st.Interfaces {
		if a, ok := moved[old]; ok {
			old = a
		}
		at[old] = name
	}

	c.st.Interfaces = at
	err := c.dir.Save(c.st)
	c.mu.Unlock()

	c.log.Warn("this host's address has changed",
		"was", was.Addr.String(), "addr", now.Addr.String(), "dataPath", now.DataPath.String(), "err", err)
	c.resume()
	c.wg.Go(func() { c.writeSelf(c.ctx, now) })
	c.presence.NotifyMembers()
	return true
}
