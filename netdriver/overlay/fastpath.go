package overlay

import (
	"maps"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/nl"
)

// FastPath reports whether frames bypass the bridges of all networks. If they should and do not, err says why.
func (d *Driver) FastPath() (on bool, err error) {
	if d.bridgeOnly {
		return false, nil
	}
	if err := d.checkFastPath(); err != nil {
		return false, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	for _, nw := range d.networks {
		if nw.slow != nil {
			return false, nw.slow
		}
	}
	return true, nil
}

// syncFastPath makes the fast path match the endpoints and the tunnel. If that fails, the network goes on with its bridge alone.
func (d *Driver) syncFastPath(c *nl.Conn, nw *network) error {
	if !nw.cleared {
		if err := fastpath.Clear(c); err != nil {
			return err
		}
		nw.cleared = true
	}

	if d.bridgeOnly || nw.slow != nil {
		return nil
	}

	var err error
	if nw.fast == nil {
		nw.fast, err = d.newFastPath()
	}
	if err == nil {
		err = nw.fast.Set(c, fastPorts(nw.endpoints, nw.seen))
	}
	if err == nil {
		return nil
	}

	d.log.Warn("overlay network does without the fast path", "network", nw.id.Short(), "err", err)
	d.closeFastPath(nw, err)

	return d.syncFastPath(c, nw) // clears what is left of it
}

// closeFastPath forgets a network's fast path. With a cause, the network gets no new one.
func (d *Driver) closeFastPath(nw *network, cause error) {
	nw.fast.Close()
	nw.fast, nw.cleared = nil, false

	d.mu.Lock()
	defer d.mu.Unlock()
	nw.slow = cause
}

// fastPorts returns the port of each MAC. As on the bridge, a local endpoint wins over a peer, and the gateway over both.
// Peers beyond the fast path's capacity are left to the bridge, whose 1,024 ports always fit.
func fastPorts(endpoints map[netdriver.EndpointID]localEndpoint, seen observed) map[nl.HardwareAddr]fastpath.Port {
	ports := make(map[nl.HardwareAddr]fastpath.Port, len(endpoints)+len(seen.fdb))
	for _, e := range seen.fdb[:min(len(seen.fdb), max(0, fastpath.Capacity-len(endpoints)))] {
		ports[e.MAC] = fastpath.Port{Index: seen.tunnel}
	}

	owners := make(map[nl.HardwareAddr]int, len(endpoints))
	for _, e := range endpoints {
		if mac, ok := nl.MAC(e.endpoint.MAC); ok {
			ports[mac] = fastpath.Port{Index: e.port, Veth: true}
			owners[mac]++
		}
	}

	// Only the bridge knows which of two endpoints has a MAC now.
	maps.DeleteFunc(ports, func(mac nl.HardwareAddr, p fastpath.Port) bool { return p.Index == 0 || owners[mac] > 1 })
	delete(ports, seen.gateway)

	return ports
}

// tryFastPath reports why the kernel cannot have a fast path, if it cannot.
func (d *Driver) tryFastPath() error {
	p, err := d.newFastPath()
	p.Close()

	return err
}
