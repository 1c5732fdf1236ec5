package overlay

import (
	"bytes"
	"cmp"
	"errors"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// topology is the input from which a tunnel device's entries are derived.
type topology struct {
	peers []netdriver.Peer
	local []netip.Addr // addresses of endpoints on this host
	self  netip.Addr   // the tunnel's local address; 0.0.0.0 if the tunnel runs inside WireGuard
}

// tables holds a tunnel device's FDB (MAC → host) and neighbour table (address → MAC).
type tables struct {
	fdb        []nl.Entry
	neighbours []nl.Entry
}

// plan lists the changes to the tables. Writes replace, so a changed entry needs no delete.
type plan struct {
	setFDB, deleteFDB               []nl.Entry
	setNeighbours, deleteNeighbours []nl.Entry
}

// derive returns the desired tables.
//
// A local endpoint wins over a peer with the same address, because the peer's record may be stale. Among peers with the
// same address or MAC, the first by address, MAC and host wins, so that all hosts agree. Peers without a MAC or host,
// or on this host, are skipped.
func derive(topo topology) tables {
	peers := slices.Clone(topo.peers)
	if topo.self.IsUnspecified() {
		for i, p := range peers {
			peers[i].VTEP = p.EncryptedVTEP
		}
	}

	slices.SortFunc(peers, func(a, b netdriver.Peer) int {
		return cmp.Or(a.Address.Compare(b.Address), bytes.Compare(a.MAC, b.MAC), a.VTEP.Compare(b.VTEP))
	})

	macs, addrs := make(map[nl.HardwareAddr]bool), make(map[netip.Addr]bool)
	for _, a := range topo.local {
		addrs[a] = true
	}

	var r tables
	for _, p := range peers {
		mac, ok := nl.MAC(p.MAC)
		addr, host := p.Address.Unmap(), p.VTEP.Unmap()
		// A tunnel has one family and cannot reach hosts of the other.
		isReachable := host.IsValid() && host.Is4() == topo.self.Is4()
		if !ok || !addr.IsValid() || !isReachable || host == topo.self || addrs[addr] {
			continue
		}
		addrs[addr] = true
		r.neighbours = append(r.neighbours, nl.Entry{Address: addr, MAC: mac, Permanent: true})
		if !macs[mac] {
			macs[mac] = true
			r.fdb = append(r.fdb, nl.Entry{Address: host, MAC: mac, Permanent: true})
		}
	}
	return r
}

// without returns have minus the neighbour entries for local addresses. It is the desired state until the first
// SetPeers, so that an earlier daemon's entries keep working.
func without(have tables, local []netip.Addr) tables {
	r := tables{fdb: have.fdb}
	for _, n := range have.neighbours {
		if !slices.Contains(local, n.Address) {
			r.neighbours = append(r.neighbours, n)
		}
	}
	return r
}

// diff returns the changes that turn have into want.
func diff(want, have tables) plan {
	var p plan
	p.setFDB, p.deleteFDB = compare(want.fdb, have.fdb, func(r nl.Entry) nl.HardwareAddr { return r.MAC })
	p.setNeighbours, p.deleteNeighbours = compare(want.neighbours, have.neighbours, func(r nl.Entry) netip.Addr { return r.Address })
	return p
}

// compare diffs one table. If the kernel has several entries for a key (one MAC behind several hosts), the wrong ones
// are deleted, because a replace overwrites only one.
func compare[K comparable](want, have []nl.Entry, key func(nl.Entry) K) (set, del []nl.Entry) {
	wanted := make(map[K]nl.Entry, len(want))
	for _, r := range want {
		wanted[key(r)] = r
	}

	count, right := make(map[K]int, len(have)), make(map[K]bool, len(have))
	for _, r := range have {
		count[key(r)]++
		right[key(r)] = right[key(r)] || r == wanted[key(r)]
	}

	for _, r := range have {
		w, ok := wanted[key(r)]
		if !ok || (r != w && count[key(r)] > 1) {
			del = append(del, r)
		}
	}

	for _, r := range want {
		if !right[key(r)] {
			set = append(set, r)
		}
	}
	return set, del
}

// observed caches the kernel state on which a tunnel's entries depend. Reading that state takes time for every
// endpoint, so the driver applies its own changes to the cache. Repair detects changes by other programs.
type observed struct {
	tunnel int // the tunnel's link index; 0 if there is no tunnel, or if the cache has expired
	tables
	inherited map[netdriver.EndpointID][]netip.Addr // the endpoints that an earlier daemon attached, until they join or leave
}

// expire makes the next syncTables read the kernel's state again.
func (o *observed) expire() { o.tunnel = 0 }

// observe reads the tunnel's entries and the bridge's endpoints from the kernel. Endpoints that are not in known count
// as inherited.
func observe(c *nl.Conn, tunnel nl.Link, known map[netdriver.EndpointID]localEndpoint) (o observed, err error) {
	attached, err := sandbox.Attached(c, tunnel.Master)
	if err != nil {
		return observed{}, err
	}

	o = observed{tunnel: tunnel.Index, inherited: map[netdriver.EndpointID][]netip.Addr{}}
	for _, a := range attached {
		if _, ok := known[a.ID]; !ok {
			o.inherited[a.ID] = a.Addresses
		}
	}

	if o.fdb, err = c.FDB(tunnel.Index); err == nil {
		o.neighbours, err = c.Neighbours(tunnel.Index)
	}
	if err != nil {
		return observed{}, err
	}
	return o, nil
}

// syncTables updates the entries of the tunnel device, if there is one. It continues after errors, and returns the changes.
func (d *Driver) syncTables(c *nl.Conn, nw *network) (todo plan, err error) {
	// The fast path, a BPF bypass of the tunnel device, has its own copy of the FDB. An earlier daemon's fast path must
	// be detached before the entries change, and ours must be updated afterwards.
	if err := nw.clearFastPath(c); err != nil {
		return plan{}, err
	}

	defer d.syncFastPath(c, nw)

	tunnel, err := c.Link(tunnelName)
	if errdefs.IsNotFound(err) {
		nw.seen = observed{}
		return plan{}, nil
	}
	if err == nil && nw.seen.tunnel != tunnel.Index {
		nw.seen, err = observe(c, tunnel, nw.endpoints)
	}
	if err != nil {
		return plan{}, err
	}

	topo := topology{peers: nw.peers, local: nw.localAddresses(), self: tunnel.VXLAN.Local}
	want := derive(topo)
	if !nw.peersSet {
		want = without(nw.seen.tables, topo.local)
	}

	todo = diff(want, nw.seen.tables)
	nw.seen.tables = want
	if err = apply(c, tunnel, todo); err != nil {
		nw.seen.expire()
		return todo, err
	}
	return todo, c.Announce(tunnel.Master, nw.changedMACs(todo.setNeighbours))
}

// localAddresses returns the addresses of this host's endpoints, including one that is about to be attached.
func (nw *network) localAddresses() (local []netip.Addr) {
	for _, addresses := range nw.seen.inherited {
		local = append(local, addresses...)
	}
	for _, p := range nw.endpoints {
		for _, a := range p.endpoint.Addresses() {
			local = append(local, a.Addr())
		}
	}
	return local
}

// apply carries out a plan. An FDB entry is added before, and deleted after, the neighbour entries that rely on it.
func apply(c *nl.Conn, tunnel nl.Link, p plan) error {
	var errs []error
	each := func(list []nl.Entry, do func(int, nl.Entry) error) {
		for _, r := range list {
			errs = append(errs, do(tunnel.Index, r))
		}
	}
	each(p.deleteNeighbours, c.DeleteNeighbour)
	each(p.deleteFDB, c.DeleteFDB)
	each(p.setFDB, c.SetFDB)
	each(p.setNeighbours, c.SetNeighbour)
	return errors.Join(errs...)
}

// changedMACs records the entries' MACs and returns those that need announcing (by gratuitous ARP or its IPv6
// counterpart), because local containers may have cached another MAC. An unrecorded IPv4 address is assumed cached with
// the MAC that ipam.MAC derives from it. IPv6 addresses are always recorded, so an unrecorded one is new and cannot be
// cached.
func (nw *network) changedMACs(set []nl.Entry) []nl.Entry {
	var list []nl.Entry
	for _, r := range set {
		was, seen := nw.lastMAC[r.Address]
		if !seen {
			was, _ = nl.MAC(ipam.MAC(r.Address))
		}
		if was != r.MAC && (seen || r.Address.Is4()) {
			list = append(list, r)
		}
		nw.recordMAC(r.Address, r.MAC)
	}
	return list
}

// recordMAC records the MAC last seen for an address. An IPv4 address with its derived MAC needs no record, because
// changedMACs assumes that MAC.
func (nw *network) recordMAC(addr netip.Addr, mac nl.HardwareAddr) {
	if addr.Is4() && bytes.Equal(ipam.MAC(addr), mac[:]) {
		delete(nw.lastMAC, addr)
	} else {
		nw.lastMAC[addr] = mac
	}
}
