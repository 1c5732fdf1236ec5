// Package overlay is the driver of networks that span hosts. On each host a network has a namespace with a bridge, br0.
// Its ports are the local containers and one VXLAN device (RFC 7348) that reaches all other hosts.
//
// The tunnel learns nothing from traffic. SetPeers supplies each remote endpoint's address, MAC and host, and the
// driver writes them as permanent neighbour and FDB entries. It begins with the kernel's tables, so a daemon
// that restarts or crashes midway needs no recovery step.
package overlay

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/antispoof"
	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Config configures a Driver.
type Config struct {
	Log      *slog.Logger
	NetnsDir string // where the networks' namespace files live; /run/netns makes them visible to `ip netns`
}

// Driver creates overlay networks. Its methods must be called from the daemon's own network namespace.
type Driver struct {
	log  *slog.Logger
	dir  string
	fast atomic.Pointer[fastpath.Host] // the BPF bypass of bridge and tunnel; nil unless RunFastPath has opened it

	mu       sync.Mutex
	path     netdriver.DataPath // the data path: this host's end of the tunnels
	pathSet  bool               // until SetDataPath is called, an earlier daemon's tunnels are kept
	networks map[netdriver.NetworkID]*network
	tuned    bool // the neighbour tables' limits have been raised
}

// network is the state of one network.
type network struct {
	id netdriver.NetworkID

	mu        sync.Mutex
	gone      bool               // removed; a caller that waited for mu must look it up again
	spec      *netdriver.Network // nil until Ensure or Join
	endpoints map[netdriver.EndpointID]localEndpoint
	gateways  map[netdriver.EndpointID]netdriver.Endpoint // the hidden gateway endpoints, by the container's endpoint here
	peers     []netdriver.Peer
	lastMAC   map[netip.Addr]nl.HardwareAddr // MACs that containers may have cached, unless derived from IPv4
	peersSet  bool                           // until SetPeers is called, an earlier daemon's entries are kept
	isolation isolation

	seen    observed // a cache of the tunnel's entries, and of the endpoints that an earlier daemon attached
	opened  bool     // the last attempt to set up its devices for the data path has succeeded
	cleared bool     // an earlier daemon's BPF bypass has been detached from the ports; see clearFastPath
}

// localEndpoint is an endpoint on this host.
type localEndpoint struct {
	endpoint netdriver.Endpoint
	sandbox  netdriver.Sandbox
}

var (
	_ netdriver.Driver     = (*Driver)(nil)
	_ netdriver.PeerSetter = (*Driver)(nil)
	_ netdriver.Sizer      = (*Driver)(nil)
)

// New returns a Driver without a data path, so new networks are local to this host until SetDataPath. An earlier
// daemon's tunnels keep working until SetDataPath, and its entries until SetPeers.
func New(c Config) *Driver {
	return &Driver{log: c.Log.With("component", "overlay"), dir: c.NetnsDir, networks: make(map[netdriver.NetworkID]*network)}
}

// Type returns "overlay".
func (d *Driver) Type() string { return netdriver.TypeOverlay }

// Options returns the names of the supported options.
func (d *Driver) Options() []string {
	return []string{optionMTU, OptionVNI, optionEncrypted, antispoof.Option}
}

// Check rejects a network without a VNI or subnet, with a bad option value, or with too small an MTU for IPv6.
func (d *Driver) Check(n netdriver.Network) error {
	o, err := parse(n)
	if err != nil {
		return err
	}

	path, _ := d.dataPath()
	return checkIPv6(n, o.mtu, path)
}

// Ensure creates or repairs the network's namespace, bridge, tunnel device and peer entries.
func (d *Driver) Ensure(ctx context.Context, n netdriver.Network) error {
	if _, err := parse(n); err != nil { // never store an invalid spec
		return fmt.Errorf("set up network %s: %w", n.Name, err)
	}

	nw := d.acquire(n.ID)
	defer nw.mu.Unlock()
	nw.spec = &n
	if err := d.ensure(ctx, nw); err != nil {
		return fmt.Errorf("set up network %s: %w", n.Name, err)
	}
	return nil
}

// Remove removes the network from this host. It deletes the devices explicitly: another process may hold the namespace
// open, and a surviving tunnel device would keep the VNI in use.
func (d *Driver) Remove(_ context.Context, n netdriver.Network) error {
	nw := d.acquire(n.ID)
	defer nw.mu.Unlock()
	if err := d.removeNamespace(d.file(n.ID)); err != nil {
		return fmt.Errorf("remove network %s: %w", n.Name, err)
	}

	nw.gone = true
	nw.isolation.closeTable()
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.networks, n.ID)
	return nil
}

// Join attaches the endpoint, setting up the network if necessary. The entries for remote endpoints are in place when
// it returns.
func (d *Driver) Join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (netdriver.Attachment, error) {
	if err := d.Check(n); err != nil {
		return netdriver.Attachment{}, err
	}

	nw := d.acquire(n.ID)
	defer nw.mu.Unlock()

	if err := ctx.Err(); err != nil {
		return netdriver.Attachment{}, err
	}

	nw.spec = &n
	present := sandbox.Exists(d.file(n.ID))
	nw.endpoints[e.ID] = localEndpoint{endpoint: e, sandbox: s}
	mtu, err := d.join(ctx, nw, e.ID)
	if err != nil {
		delete(nw.endpoints, e.ID)
		nw.seen.expire() // an earlier daemon's port for the endpoint may still exist
		if !present {    // the namespace was made for this endpoint
			err = errors.Join(err, d.removeNamespace(d.file(n.ID)))
		}
		return netdriver.Attachment{}, err
	}

	e.Unchanged = true // a later repair need not configure the sandbox again while the port exists
	nw.endpoints[e.ID] = localEndpoint{endpoint: e, sandbox: s}
	return netdriver.Attachment{Interface: e.Interface, MTU: mtu}, nil
}

// join attaches one of nw's endpoints and returns the network's MTU.
func (d *Driver) join(ctx context.Context, nw *network, id netdriver.EndpointID) (mtu int, err error) {
	want, err := d.deviceSpec(nw)
	if err != nil {
		return 0, err
	}

	// Skip the set-up for an unchanged endpoint that an earlier daemon attached, if the network has been set up since.
	// The tunnel's entries already exclude the addresses of all such endpoints.
	_, isInherited := nw.seen.inherited[id]
	ready := isInherited && nw.endpoints[id].endpoint.Unchanged && nw.opened
	delete(nw.seen.inherited, id)

	var c *nl.Conn
	if ready {
		c, err = nl.At(want.file)
	} else {
		c, err = d.open(ctx, nw, &want) // creates or repairs the namespace, the bridge and the tunnel
	}
	if err != nil {
		return 0, err
	}
	defer c.Close()

	// Update the entries first. With a stale entry for this address, vxlan0 would also answer for it, and br0 would
	// learn the wrong port.
	if !ready {
		_, err = d.syncTables(c, nw)
	}
	if err == nil {
		err = nw.attach(ctx, c, want, id)
	}
	if err == nil {
		if e := nw.endpoints[id].endpoint; len(e.MAC) > 0 { // Attach has announced the MAC
			mac, _ := nl.MAC(e.MAC)
			for _, a := range e.Addresses() {
				nw.recordMAC(a.Addr(), mac)
			}
		}
		d.syncFastPath(c, nw)
		return want.mtu, nil
	}

	delete(nw.endpoints, id)
	return 0, errors.Join(err, d.detach(c, nw, id))
}

// detach removes the port of an endpoint that nw no longer has.
func (d *Driver) detach(c *nl.Conn, nw *network, id netdriver.EndpointID) error {
	delete(nw.seen.inherited, id)
	detached := errors.Join(nw.disconnectGateway(c, id), sandbox.Detach(c, id))
	if detached != nil {
		nw.seen.expire()
	}

	isolated := nw.updateAllowed(c) // first, because the entries may lead the address to its next holder
	_, err := d.syncTables(c, nw)

	return errors.Join(detached, isolated, err)
}

// Leave detaches the endpoint. If a remote endpoint has taken over its address, Leave writes that peer's entries.
func (d *Driver) Leave(_ context.Context, n netdriver.Network, e netdriver.Endpoint) error {
	nw := d.acquire(n.ID)
	defer nw.mu.Unlock()

	delete(nw.endpoints, e.ID)
	c, err := nl.At(d.file(n.ID))
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err == nil {
		defer c.Close()
		err = d.detach(c, nw, e.ID)
	}
	if err != nil {
		return fmt.Errorf("leave network %s: %w", n.Name, err)
	}
	return nil
}

// SetPeers replaces the network's remote endpoints. If the network is absent from this host, the list is stored for a
// later Join.
func (d *Driver) SetPeers(_ context.Context, id netdriver.NetworkID, peers []netdriver.Peer) error {
	if len(peers) == 0 && !d.known(id) && !sandbox.Exists(d.file(id)) {
		return nil // nothing to keep and nothing to remove
	}

	nw := d.acquire(id)
	defer nw.mu.Unlock()

	nw.peers, nw.peersSet = slices.Clone(peers), true
	c, err := nl.At(d.file(id))
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("set peers: %w", err)
	}
	defer c.Close()

	if _, err := d.syncTables(c, nw); err != nil {
		return fmt.Errorf("set peers: %w", err)
	}
	return nil
}

// SetDataPath sets this host's end of the tunnels. For every network set up through this Driver it recreates a tunnel
// that no longer matches, with its entries, and updates the endpoints' MTU. It continues after errors and returns them
// joined.
func (d *Driver) SetDataPath(ctx context.Context, p netdriver.DataPath) error {
	d.mu.Lock()
	if p != d.path {
		d.closeFastPath() // first, because the new path may be an encrypted one
	}
	d.path, d.pathSet = p, true
	ids := slices.Sorted(maps.Keys(d.networks))
	d.mu.Unlock()

	var errs []error
	for _, id := range ids {
		if err := d.refresh(ctx, id); err != nil {
			errs = append(errs, fmt.Errorf("set data path: %w", err))
		}
	}
	return errors.Join(errs...)
}

// MTU returns the configured MTU, capped at the size that the tunnels carry unfragmented. The links of an IPv6 network
// may have a larger MTU, since IPv6 needs 1280 bytes. But the TCP segments that the routing mesh forwards for outside
// clients must fit the returned MTU: the clients forbid fragmentation, and often do not receive the ICMP error.
func (d *Driver) MTU(n netdriver.Network) (int, error) {
	o, err := parse(n)
	path, _ := d.dataPath()
	return innerMTU(o.mtu, path), err
}

// refresh repeats Ensure for a network that is present on this host.
func (d *Driver) refresh(ctx context.Context, id netdriver.NetworkID) error {
	nw := d.acquire(id)
	defer nw.mu.Unlock()
	if nw.spec == nil || !sandbox.Exists(d.file(id)) {
		return nil
	}
	if err := d.ensure(ctx, nw); err != nil {
		return fmt.Errorf("network %s: %w", nw.spec.Name, err)
	}
	return nil
}

// acquire returns the network's state with its mutex held, creating the state if necessary.
func (d *Driver) acquire(id netdriver.NetworkID) *network {
	for {
		d.mu.Lock()
		nw := d.networks[id]
		if nw == nil {
			nw = &network{
				id:        id,
				endpoints: make(map[netdriver.EndpointID]localEndpoint),
				gateways:  make(map[netdriver.EndpointID]netdriver.Endpoint),
				lastMAC:   make(map[netip.Addr]nl.HardwareAddr),
			}
			d.networks[id] = nw
		}
		d.mu.Unlock()

		nw.mu.Lock()
		if !nw.gone {
			return nw
		}
		nw.mu.Unlock()
	}
}

// known reports whether the driver has state for the network.
func (d *Driver) known(id netdriver.NetworkID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.networks[id] != nil
}

// dataPath returns the data path and whether SetDataPath has been called.
func (d *Driver) dataPath() (path netdriver.DataPath, isSet bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.path, d.pathSet
}

// Namespace files are named as in docker, where the leading number counts how often the host joined a swarm.
const (
	filePrefix = "1-"
	fileDigits = 10 // of the network's ID
)

// Namespace returns the path of a network's namespace, which exists while the network has an endpoint on this host.
func (d *Driver) Namespace(id netdriver.NetworkID) string { return d.file(id) }

// file returns the path of the network's namespace. The name is the same on every host.
func (d *Driver) file(id netdriver.NetworkID) string {
	return filepath.Join(d.dir, filePrefix+string(id[:min(fileDigits, len(id))]))
}
