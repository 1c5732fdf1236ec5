package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/antispoof"
	"github.com/minictl/minictl/netdriver/nl"
)

// Interface is the desired state of an endpoint's interface and, for Attach, of its bridge port. An endpoint is a
// container's connection to one network. Its interface is the end of a veth pair in the sandbox, the container's
// network namespace, and its port is the end on the bridge.
type Interface struct {
	Endpoint netdriver.Endpoint
	Sandbox  netdriver.Sandbox
	Bridge   int            // index of the bridge in the Conn's namespace
	MTU      int            // bytes, of both ends
	Isolated bool           // the port exchanges no frames with other isolated ports
	Open     bool           // the port accepts any source address; see setGuard
	OnLink   []netip.Prefix // additional destinations reachable without a gateway
	Host     bool           // the host has an address on the bridge; see antispoof.Host

	GatewayMTU int // bytes; if set, the most that the path through the gateway carries

	// Filter, if set, adds the driver's own filters to the port with that index, before the port comes up.
	Filter func(port int) error
}

// Attach connects a sandbox to a bridge in c's namespace with a veth pair, or repairs the existing pair. It returns
// once the port is forwarding, so that the first packet is not lost. On error it leaves nothing of the endpoint behind.
func Attach(ctx context.Context, c *nl.Conn, p Interface) error {
	// An endpoint that was attached with the same settings before need not be configured again. That shortens the
	// daemon's start, and keeps the routes that the container has set itself.
	if p.Endpoint.Unchanged && adopt(ctx, c, p) {
		return nil
	}

	port, fresh, err := ensurePair(c, p)
	if err == nil {
		err = setPair(ctx, c, port, fresh, p)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("attach %s: %w", p.Endpoint.Interface, err), Detach(c, p.Endpoint.ID))
	}
	return nil
}

// adopt repairs an endpoint's existing bridge port, and reports whether the veth pair then works. Inside the sandbox it
// changes only the MTU. The port's carrier (Oper) proves that the sandbox's end is up.
func adopt(ctx context.Context, c *nl.Conn, p Interface) bool {
	port, _, err := findPort(c, p.Endpoint.ID)
	switch {
	case err != nil || !port.Oper || port.Alias != Alias(p.Endpoint):
		return false
	case port.Master != p.Bridge: // the bridge was deleted
		return setPort(c, port, false, p) == nil && awaitUp(ctx, c, upTime, p.Bridge) == nil
	}
	return resize(c, port, p) == nil && setFilters(c, port, false, p) == nil
}

// resize sets the MTU of both ends of a veth pair. The port is changed last, so a port with the right MTU implies that
// both ends have it, even after a crash.
func resize(c *nl.Conn, port nl.Link, p Interface) error {
	if port.MTU == p.MTU {
		return nil
	}

	in, err := nl.At(p.Sandbox.Path)
	if err != nil {
		return err
	}
	defer in.Close()

	l, err := in.Link(p.Endpoint.Interface)
	if err != nil {
		return err
	}
	if err := in.SetMTU(l.Index, p.MTU); err != nil {
		return err
	}

	before := p
	before.MTU = port.MTU
	if before.gatewayRouteMTU() != p.gatewayRouteMTU() && len(p.Endpoint.Gateways()) > 0 && l.Up {
		if err := setRoutes(in, l.Index, false, p); err != nil {
			return err
		}
	}
	return c.SetMTU(port.Index, p.MTU)
}

// setPair configures both ends of the pair. fresh means that the pair was just created.
func setPair(ctx context.Context, c *nl.Conn, port nl.Link, fresh bool, p Interface) error {
	if err := setPort(c, port, fresh, p); err != nil {
		return err
	}

	var in *nl.Conn
	err := Do(p.Sandbox.Path, func() (err error) {
		if in, err = nl.Here(); err != nil {
			return err
		}
		if err := setInterface(in, fresh, p); err != nil {
			return err
		}
		// Wait until the interface answers IPv6 neighbour solicitations.
		return nl.AwaitSolicited(ctx, p.Endpoint.Interface, allAddrs(p.Endpoint)...)
	})
	if in != nil {
		defer in.Close()
	}
	if err != nil {
		return err
	}

	// Only a new pair is announced, and announce needs a MAC to set.
	_, hasMAC := nl.MAC(p.Endpoint.MAC)
	if err := awaitUp(ctx, c, upTime, port.Index, p.Bridge); err != nil || !fresh || !hasMAC {
		return err
	}
	return announce(in, p)
}

// allAddrs returns the endpoint's addresses, including the link-local ones.
func allAddrs(e netdriver.Endpoint) []netip.Addr {
	addrs := slices.Clone(e.LinkLocal)
	for _, p := range e.Addresses() {
		addrs = append(addrs, p.Addr())
	}
	return addrs
}

// announce makes neighbours forget the MAC of an address's previous holder. Setting the MAC, even to its current value,
// makes the kernel send a gratuitous ARP or neighbour advertisement (arp_notify, ndisc_notify). A packet socket would
// work too, but closing it would add an RCU grace period to every container start.
func announce(in *nl.Conn, p Interface) error {
	l, err := in.Link(p.Endpoint.Interface)
	if err != nil {
		return err
	}
	return in.SetMAC(l.Index, p.Endpoint.MAC)
}

// Detach removes an endpoint's veth pair, if it exists.
func Detach(c *nl.Conn, id netdriver.EndpointID) error {
	port, _, err := findPort(c, id)
	if err != nil || port.Index == 0 {
		return err
	}
	return c.Delete(port.Index)
}

// Port returns an endpoint's bridge port. Its index is 0 if there is none.
func Port(c *nl.Conn, id netdriver.EndpointID) (nl.Link, error) {
	port, _, err := findPort(c, id)
	return port, err
}

// Attachment is an endpoint found on a bridge.
type Attachment struct {
	ID        netdriver.EndpointID
	Addresses []netip.Addr
	Port      nl.Link
}

// Attached lists the endpoints on a bridge, identified by the aliases of its ports.
func Attached(c *nl.Conn, bridge int) ([]Attachment, error) {
	links, err := c.Links()
	if err != nil {
		return nil, err
	}

	var list []Attachment
	for _, l := range links {
		if l.Master != bridge {
			continue
		}
		if id, addrs, ok := parseAlias(l.Alias); ok {
			list = append(list, Attachment{ID: id, Addresses: addrs, Port: l})
		}
	}
	return list, nil
}

const portPrefix = "veth"

// portNames returns the candidate names of an endpoint's port: portPrefix and 7 digits of the ID, as in docker, and two
// fallbacks in case another ID has the same prefix.
func portNames(id netdriver.EndpointID) []string {
	const digits = 7
	var names []string
	for s := string(id); s != "" && len(names) < 3; s = s[min(digits, len(s)):] {
		names = append(names, portPrefix+s[:min(digits, len(s))])
	}
	return names
}

// findPort looks up an endpoint's port. If there is none, port.Index is 0 and free is an unused name, or "" if all
// candidates are taken.
func findPort(c *nl.Conn, id netdriver.EndpointID) (port nl.Link, free string, err error) {
	for _, name := range portNames(id) {
		l, err := c.Link(name)
		if errdefs.IsNotFound(err) {
			if free == "" {
				free = name
			}
			continue
		}
		if err != nil {
			return nl.Link{}, "", err
		}
		if owner, _, ok := parseAlias(l.Alias); ok && owner == id {
			return l, "", nil
		}
	}
	return nl.Link{}, free, nil
}

// ensurePair returns the endpoint's port and whether it was just created. It recreates a pair whose peer is not the
// desired interface in the desired sandbox.
func ensurePair(c *nl.Conn, p Interface) (port nl.Link, fresh bool, err error) {
	port, name, err := findPort(c, p.Endpoint.ID)
	if err != nil {
		return nl.Link{}, false, err
	}

	if port.Index != 0 {
		if whole, err := peerMatches(c, port, p); err != nil || whole {
			return port, false, err
		}
		if err := c.Delete(port.Index); err != nil {
			return nl.Link{}, false, err
		}
		name = port.Name
	}

	port, err = addPair(c, name, p)
	return port, true, err
}

// addPair creates the pair and returns its port.
func addPair(c *nl.Conn, name string, p Interface) (nl.Link, error) {
	if name == "" {
		return nl.Link{}, fmt.Errorf("name the host's end: %v are other devices: %w", portNames(p.Endpoint.ID), errdefs.ErrAlreadyExists)
	}

	err := c.AddVeth(nl.Veth{
		Name: name, MTU: p.MTU, PeerName: p.Endpoint.Interface, PeerMAC: p.Endpoint.MAC, PeerNS: p.Sandbox.Path,
	})
	if errdefs.IsAlreadyExists(err) {
		return nl.Link{}, fmt.Errorf("the sandbox already has an interface %s: %w", p.Endpoint.Interface, err)
	}
	if err != nil {
		return nl.Link{}, err
	}

	port, err := c.Link(name)
	if err != nil {
		return nl.Link{}, err
	}

	// The link alias holds the endpoint's ID and addresses. A port without it could never be found again.
	if err := c.SetAlias(port.Index, Alias(p.Endpoint)); err != nil {
		return nl.Link{}, errors.Join(err, c.Delete(port.Index))
	}

	port.Alias = Alias(p.Endpoint)
	return port, nil
}

// peerMatches reports whether port's peer is the interface that p describes. A missing sandbox is an error.
func peerMatches(c *nl.Conn, port nl.Link, p Interface) (bool, error) {
	id, err := c.NSID(p.Sandbox.Path)
	if err != nil {
		return false, err
	}

	in, err := nl.At(p.Sandbox.Path)
	if err != nil {
		return false, err
	}
	defer in.Close()

	l, err := in.Link(p.Endpoint.Interface)
	if errdefs.IsNotFound(err) {
		return false, nil
	}
	return l.Index == port.Peer && l.Peer == port.Index && id == port.PeerNS, err
}

// setPort configures the bridge's end of the pair.
func setPort(c *nl.Conn, port nl.Link, fresh bool, p Interface) error {
	if want := Alias(p.Endpoint); port.Alias != want {
		if err := c.SetAlias(port.Index, want); err != nil {
			return err
		}
	}

	if err := resize(c, port, p); err != nil {
		return err
	}

	// Keep the port itself from sending router solicitations into the network.
	err := c.Do(func() error { return nl.SetSysctl("net/ipv6/conf/"+port.Name+"/disable_ipv6", "1") })
	if err != nil && !errdefs.IsNotFound(err) { // a kernel without IPv6 lacks the sysctl
		return err
	}

	if err := setFilters(c, port, fresh, p); err != nil {
		return err
	}

	if port.Up && port.Master == p.Bridge {
		return nil // enslave has already run, and its settings never change for an endpoint
	}
	return enslave(c, port, p)
}

// enslave puts the port on the bridge, pins the MAC to it, and brings it up.
func enslave(c *nl.Conn, port nl.Link, p Interface) error {
	if port.Master != p.Bridge {
		if err := c.SetMaster(port.Index, p.Bridge); err != nil {
			return err
		}
	}
	if err := c.SetIsolated(port.Index, p.Isolated); err != nil {
		return err
	}

	// setGuard limits a port to its pinned MAC, so such a port needs no frames for unknown MACs.
	if err := c.SetFlood(port.Index, p.Open || len(p.Endpoint.MAC) == 0); err != nil {
		return err
	}

	if mac, ok := nl.MAC(p.Endpoint.MAC); ok {
		if err := c.SetPortFDB(port.Index, mac); err != nil {
			return err
		}
	}
	return c.SetUp(port.Index)
}

// setFilters installs the port's guard and the driver's own filters.
func setFilters(c *nl.Conn, port nl.Link, fresh bool, p Interface) error {
	if err := setGuard(c, port, fresh, p); err != nil || p.Filter == nil {
		return err
	}
	return p.Filter(port.Index)
}

// setGuard installs the port's guard, a BPF filter that lets the container send only from the endpoint's own addresses.
// It must run before the port comes up.
func setGuard(c *nl.Conn, port nl.Link, fresh bool, p Interface) error {
	if p.Open || len(p.Endpoint.MAC) == 0 {
		if fresh { // a new port has no guard to remove
			return nil
		}
		return antispoof.Clear(c, port.Index)
	}

	w := antispoof.Spec{MAC: p.Endpoint.MAC, Addresses: allAddrs(p.Endpoint), Answers: p.Endpoint.Answers}
	if p.Host { // the guard delivers frames for the host directly, bypassing the bridge
		br, err := c.LinkAt(p.Bridge)
		if err != nil {
			return err
		}
		w.Host = antispoof.Host{Index: br.Index, MAC: br.MAC}
	}

	if port.Master != p.Bridge { // it has no guard, or one that holds another bridge's index
		return antispoof.Replace(c, port.Index, w)
	}
	return antispoof.Set(c, port.Index, w)
}

// Timeouts for awaitUp. The kernel reports a carrier from a work queue, normally within a millisecond. It may delay a
// bridge's carrier by a second.
const (
	upTime       = 10 * time.Second // for a port that must come up, however busy the host is
	announceTime = 2 * time.Second  // for a device that may have no carrier
)

// awaitUp waits until the devices are operationally up. Until then a bridge drops its port's frames, and a bridge that
// just got its first port drops its own replies.
func awaitUp(ctx context.Context, c *nl.Conn, limit time.Duration, indices ...int) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for _, index := range indices {
		for {
			l, err := c.LinkAt(index)
			if err != nil {
				return err
			}
			if l.Oper {
				break
			}
			if !wait.Sleep(ctx, 200*time.Microsecond) {
				return fmt.Errorf("wait for link %s to come up: %w", l.Name, ctx.Err())
			}
		}
	}
	return nil
}
