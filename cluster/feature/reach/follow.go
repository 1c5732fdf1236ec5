package reach

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

const (
	askEvery    = 2 * time.Second // how often a host behind 1:1 NAT asks a manager for its public address
	dialTimeout = 2 * time.Second // for each of the two addresses that the manager tries
	askTimeout  = 2 * dialTimeout
)

// sighting is a manager's answer to a member that has sent its advertised address.
type sighting struct {
	// Moved is the member's source address, if the member is reachable there and not at its recorded address.
	Moved netip.Addr `json:"moved,omitzero"`
}

// Follow calls move whenever this host's public address has changed, until ctx ends. A manager must say so twice in a row,
// because the old address may only have been lost for a moment.
func (c *Checker) Follow(ctx context.Context, move func(was, now netip.Addr)) {
	var said netip.Addr // the new address in the previous answer, which the same manager must repeat
	turn := 0
	for range wait.Every(ctx, askEvery) {
		self := c.cfg.Local.Self()
		switch now := c.ask(ctx, self, turn); {
		case !replaces(now, self):
			said = netip.Addr{}
			turn++
		case now != said:
			said = now
		default:
			said = netip.Addr{}
			move(self.Addr.Addr(), now)
		}
	}
}

// replaces reports whether a can be the host's new public address. A manager on the same LAN sees the private address
// of the host or of its router, and neither may replace a public one.
func replaces(a netip.Addr, self node.Node) bool {
	was := self.Addr.Addr()

	return a.IsValid() && a != was && a != self.LocalAddr().Addr() && a.Is4() == was.Is4() && (was.IsPrivate() || !a.IsPrivate())
}

// ask asks one manager, chosen by turn, for this host's new address. The result is invalid if there is none.
func (c *Checker) ask(ctx context.Context, self node.Node, turn int) netip.Addr {
	s := c.cfg.Peers.Session()
	if s == nil || self.Addr.Addr() == self.LocalAddr().Addr() { // the control port is closed, or there is no NAT
		return netip.Addr{}
	}

	managers := c.askable()
	if len(managers) == 0 {
		return netip.Addr{}
	}

	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()

	id := managers[turn%len(managers)]
	seen, err := callSeen.Do(ctx, s, id, self.Addr)
	if err != nil {
		c.cfg.Log.Debug("cannot ask for this host's public address", "node", id, "err", err)
	}
	return seen.Moved
}

// askable returns the other managers that can be dialled. It returns only the live ones if there are any.
// To a host whose address has changed, all managers may seem down.
func (c *Checker) askable() []node.ID {
	all := slices.DeleteFunc(c.cfg.Local.Managers(), func(id node.ID) bool {
		n, _ := c.cfg.Local.Node(id)
		return n.DialOut
	})

	if live := slices.DeleteFunc(slices.Clone(all), func(id node.ID) bool { return !c.cfg.Peers.Alive(id) }); len(live) > 0 {
		return live
	}
	return all
}

// serveSeen tells a member whether its public address has changed. It dials only the address in the member's record and
// the source address of the call, never an address that the caller names.
func (c *Checker) serveSeen(ctx context.Context, advertised netip.AddrPort) (sighting, error) {
	s, err := c.session()
	if err != nil {
		return sighting{}, err
	}

	n, _ := c.cfg.Local.Node(rpc.Peer(ctx))
	seen := source(ctx)
	if seen == advertised.Addr() || seen == n.LocalAddr().Addr() || n.DialOut || !c.mayLook(n.ID) {
		return sighting{}, nil
	}

	leadsToIt := func(addr netip.AddrPort) bool {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()

		conn, err := s.Transport.DialAddr(ctx, string(n.ID), addr.String(), transport.RPC)
		if err == nil {
			conn.Close()
		}
		return err == nil
	}

	if leadsToIt(n.Addr) || !leadsToIt(netip.AddrPortFrom(seen, n.Addr.Port())) {
		return sighting{}, nil
	}
	return sighting{Moved: seen}, nil
}

// mayLook rate-limits the dials that one member can cause, to twice the rate at which Follow asks.
func (c *Checker) mayLook(id node.ID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	maps.DeleteFunc(c.looked, func(_ node.ID, at time.Time) bool { return time.Since(at) >= askEvery/2 })
	if _, recent := c.looked[id]; recent {
		return false
	}

	c.looked[id] = time.Now()
	return true
}
