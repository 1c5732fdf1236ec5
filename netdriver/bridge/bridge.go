// Package bridge is the driver of single-host networks: a Linux bridge in the daemon's namespace, a veth pair per
// endpoint, outbound NAT and published ports.
//
// The bridge holds the gateway address. The Firewall filters all routed traffic. Traffic between the ports of one
// bridge is blocked, where requested, by the ports' isolated flag, so bridged frames need no packet filter.
package bridge

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Firewall writes the rules for NAT, isolation and published ports. See netdriver/firewall.
type Firewall interface {
	EnableForwarding(ctx context.Context, ipv6 bool) error
	SetBridge(ctx context.Context, b firewall.Bridge) error
	RemoveBridge(ctx context.Context, iface string) error
	SetPorts(ctx context.Context, owner string, ports []firewall.Port) error
}

// Relay proxies the published ports that NAT cannot serve. See netdriver/portmap.
type Relay interface {
	Relay(owner string, targets []portmap.Target) error
}

// Config configures a Driver.
type Config struct {
	Log      *slog.Logger
	Firewall Firewall
	Relay    Relay // if nil, ports that need a proxy are unreachable
}

// Driver creates bridge networks in the calling thread's namespace.
type Driver struct {
	log      *slog.Logger
	firewall Firewall
	relay    Relay

	mu      sync.Mutex
	bridges map[string]*bridge // by name
}

// bridge is what a Driver knows of one device.
type bridge struct {
	sync.Mutex                     // serializes changes to its network
	ensured    netdriver.NetworkID // the network that it has been set up for, if any
}

var (
	_ netdriver.Driver = (*Driver)(nil)
	_ netdriver.Sizer  = (*Driver)(nil)
)

// New returns a Driver.
func New(c Config) *Driver {
	return &Driver{log: c.Log.With("component", "bridge"), firewall: c.Firewall, relay: c.Relay, bridges: make(map[string]*bridge)}
}

// Type returns "bridge".
func (d *Driver) Type() string { return netdriver.TypeBridge }

// MTU returns the configured MTU, by default 1500.
func (d *Driver) MTU(n netdriver.Network) (int, error) {
	o, err := parse(n)
	return o.mtu, err
}

// Check validates the network's options.
func (d *Driver) Check(n netdriver.Network) error {
	_, err := parse(n)
	return err
}

// Ensure creates or repairs the bridge, its addresses and its rules, and enables forwarding.
func (d *Driver) Ensure(ctx context.Context, n netdriver.Network) error {
	return d.withNetwork(n, "set up", func(c *nl.Conn, o options) error {
		_, err := d.ensure(ctx, c, n, o)
		return err
	})
}

// Remove removes the network's rules, and the bridge if this driver created it. Such a bridge has the network's ID in
// its link alias.
func (d *Driver) Remove(ctx context.Context, n netdriver.Network) error {
	return d.withNetwork(n, "remove", func(c *nl.Conn, o options) error {
		d.bridge(o.name).ensured = ""

		br, err := c.Link(o.name)
		switch {
		case errdefs.IsNotFound(err):
			err = nil
		case err == nil && br.Alias == alias(n.ID):
			err = c.Delete(br.Index)
		}
		return errors.Join(err, d.firewall.RemoveBridge(ctx, o.name))
	})
}

// Join attaches the endpoint and publishes its ports. It sets up the bridge if necessary.
func (d *Driver) Join(ctx context.Context, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) (netdriver.Attachment, error) {
	var mtu int
	err := d.withNetwork(n, "join", func(c *nl.Conn, o options) error {
		mtu = o.mtu
		return d.join(ctx, c, n, o, e, s)
	})
	if err != nil {
		return netdriver.Attachment{}, err
	}
	return netdriver.Attachment{Interface: e.Interface, MTU: mtu}, nil
}

// join implements Join. The bridge's lock must be held.
func (d *Driver) join(ctx context.Context, c *nl.Conn, n netdriver.Network, o options, e netdriver.Endpoint, s netdriver.Sandbox) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	br, err := d.bridgeFor(ctx, c, n, o, e)
	if err != nil {
		return err
	}

	undo := context.WithoutCancel(ctx)
	err = sandbox.Attach(ctx, c, sandbox.Interface{
		Endpoint: e,
		Sandbox:  s,
		Bridge:   br.Index,
		MTU:      o.mtu,
		Isolated: !o.icc, // icc is docker's option for inter-container communication
		Open:     o.open, // no anti-spoofing filter
		Host:     true,   // the host has an address on the bridge
	})
	if err != nil {
		return errors.Join(err, d.setPorts(undo, string(e.ID), nil, nil))
	}

	// With OutboundIPv6, the IPv6 address is only for outgoing traffic, and published ports lead to the IPv4 address.
	inbound := e
	if e.OutboundIPv6 {
		inbound.Address6 = netip.Prefix{}
	}
	if err := d.setPorts(ctx, string(e.ID), ports(o.name, inbound), relayed(o, inbound)); err != nil {
		return errors.Join(err, d.setPorts(undo, string(e.ID), nil, nil), sandbox.Detach(c, e.ID))
	}
	return nil
}

// bridgeFor sets up and returns an endpoint's bridge. The setup is slow with many ports, so it is skipped for an
// unchanged endpoint if an earlier Join has done it and the bridge is up.
func (d *Driver) bridgeFor(ctx context.Context, c *nl.Conn, n netdriver.Network, o options, e netdriver.Endpoint) (nl.Link, error) {
	b := d.bridge(o.name)
	if e.Unchanged && b.ensured == n.ID {
		if br, err := c.Link(o.name); err == nil && br.Up {
			return br, nil
		}
	}

	br, err := d.ensure(ctx, c, n, o)
	if err == nil {
		b.ensured = n.ID
	}
	return br, err
}

// setPorts replaces an endpoint's published ports, both the translated and the relayed ones.
func (d *Driver) setPorts(ctx context.Context, owner string, ports []firewall.Port, targets []portmap.Target) error {
	err := d.firewall.SetPorts(ctx, owner, ports)
	if d.relay != nil {
		err = errors.Join(err, d.relay.Relay(owner, targets))
	}
	return err
}

// Leave unpublishes the endpoint's ports and detaches it.
func (d *Driver) Leave(ctx context.Context, n netdriver.Network, e netdriver.Endpoint) error {
	return d.withNetwork(n, "leave", func(c *nl.Conn, _ options) error {
		return errors.Join(d.setPorts(ctx, string(e.ID), nil, nil), sandbox.Detach(c, e.ID))
	})
}

// withNetwork parses n's options and calls fn with the bridge's lock held. The verb names the operation in errors.
func (d *Driver) withNetwork(n netdriver.Network, verb string, fn func(*nl.Conn, options) error) error {
	o, err := parse(n)
	if err != nil {
		return err
	}
	defer d.lock(o.name)()

	if err := nl.With(func(c *nl.Conn) error { return fn(c, o) }); err != nil {
		return fmt.Errorf("%s network %s: %w", verb, n.Name, err)
	}
	return nil
}

// ensure implements Ensure and returns the bridge. The bridge's lock must be held.
func (d *Driver) ensure(ctx context.Context, c *nl.Conn, n netdriver.Network, o options) (nl.Link, error) {
	br, err := setBridge(c, n, o)
	if err != nil {
		return nl.Link{}, err
	}

	if err := d.enableForwarding(ctx, n); err != nil {
		return nl.Link{}, err
	}
	if !br.Up {
		if err := c.SetUp(br.Index); err != nil {
			return nl.Link{}, err
		}
	}

	for _, g := range gateways(n, o) {
		// Wait until an IPv6 gateway answers neighbour solicitations. A missed one is repeated only after a second.
		if err := nl.AwaitSolicited(ctx, o.name, g.Addr()); err != nil {
			return nl.Link{}, err
		}
	}

	rule := firewall.Bridge{
		Interface:  o.name,
		Masquerade: o.masquerade && !n.Internal,
		ICC:        o.icc,
		Internal:   n.Internal,
		Shared:     o.isDefault,
		Mode4:      o.mode4,
		Mode6:      o.mode6,
		Trusted:    o.trusted,
		Sources:    o.sources,
	}
	for _, g := range gateways(n, o) {
		rule.Gateways = append(rule.Gateways, g.Addr())
	}
	for _, s := range n.Subnets {
		rule.Subnets = append(rule.Subnets, s.Prefix.Masked())
	}
	return br, d.firewall.SetBridge(ctx, rule)
}

// setBridge creates or repairs the device and its addresses.
func setBridge(c *nl.Conn, n netdriver.Network, o options) (nl.Link, error) {
	br, err := c.Link(o.name)
	if errdefs.IsNotFound(err) {
		br, err = addBridge(c, n, o)
	}
	if err != nil {
		return nl.Link{}, err
	}

	if br.Kind != "bridge" {
		return nl.Link{}, fmt.Errorf("%s is a %s, not a bridge; give the network another name with -o %s=NAME: %w",
			o.name, br.Kind, OptionName, errdefs.ErrConflict)
	}
	if id, ok := owner(br.Alias); ok && id != n.ID {
		return nl.Link{}, fmt.Errorf("bridge %s belongs to network %.12s; give this one another name with -o %s=NAME: %w",
			o.name, id, OptionName, errdefs.ErrConflict)
	}

	if err := setSysctls(n, o.name, br.Alias == alias(n.ID)); err != nil {
		return nl.Link{}, err
	}

	want := gateways(n, o)
	if br.Alias != alias(n.ID) { // the user created this bridge, so keep its addresses
		have, err := c.Addresses(br.Index)
		if err != nil {
			return nl.Link{}, err
		}
		want = append(have, want...)
	} else if br.MTU != o.mtu {
		if err := c.SetMTU(br.Index, o.mtu); err != nil {
			return nl.Link{}, err
		}
	}
	return br, c.SetAddresses(br.Index, want)
}

// bridgeMAC derives a bridge's MAC from its gateway address, or else from the network's ID, so that containers' neighbour caches
// stay valid when ports change or the bridge is recreated.
func bridgeMAC(n netdriver.Network) net.HardwareAddr {
	if len(n.Subnets) > 0 && n.Subnets[0].Gateway.IsValid() {
		return ipam.MAC(n.Subnets[0].Gateway)
	}

	sum := sha256.Sum256([]byte(n.ID))
	return append(net.HardwareAddr{0x02, 0x43}, sum[:4]...) // containers' MACs begin with 02:42
}

// addBridge creates the device.
func addBridge(c *nl.Conn, n netdriver.Network, o options) (nl.Link, error) {
	if err := c.AddBridge(o.name, bridgeMAC(n), o.mtu); err != nil {
		return nl.Link{}, err
	}

	br, err := c.Link(o.name)
	if err != nil {
		return nl.Link{}, err
	}

	if err := c.SetAlias(br.Index, alias(n.ID)); err != nil {
		return nl.Link{}, errors.Join(err, c.Delete(br.Index))
	}

	br.Alias = alias(n.ID)
	return br, nil
}

// gateways returns the bridge's addresses.
func gateways(n netdriver.Network, o options) []netip.Prefix {
	var list []netip.Prefix
	for _, s := range n.Subnets {
		if s.Gateway.IsValid() && !(o.noAddress && s.Gateway.Is4()) && o.mode(s.Gateway) != firewall.Isolated {
			list = append(list, netip.PrefixFrom(s.Gateway, s.Prefix.Bits()))
		}
	}
	return list
}

// ports returns the firewall entries for an endpoint's published ports. A port without a host address gets one entry
// per family of the endpoint.
func ports(bridge string, e netdriver.Endpoint) []firewall.Port {
	var list []firewall.Port
	for _, p := range e.Ports {
		for _, a := range e.Addresses() {
			if !e.PortFamily.Has(a.Addr().Is6()) {
				continue
			}
			if p.HostIP.IsValid() && p.HostIP.Unmap().Is4() != a.Addr().Is4() {
				continue // NAT cannot cross families
			}
			list = append(list, firewall.Port{
				Proto: p.Proto, HostIP: p.HostIP, HostPort: p.HostPort, Bridge: bridge, PrivateOnly: p.PrivateOnly,
				Target: netip.AddrPortFrom(a.Addr(), p.ContainerPort),
			})
		}
	}
	return list
}

// relayed returns the ports that need a proxy. NAT cannot serve IPv4 broadcasts, nor IPv6 connections to ::1, to a link-local
// address, or to a container without an IPv6 address.
func relayed(o options, e netdriver.Endpoint) []portmap.Target {
	to := e.Address6.Addr()
	if !to.IsValid() {
		to = e.Address.Addr()
	}
	if !to.IsValid() || o.mode(to) == firewall.Routed { // in routed mode, clients connect to the container's own address
		return nil
	}

	var list []portmap.Target
	for _, p := range e.Ports {
		any4 := p.HostIP == netip.IPv4Unspecified()
		any6 := !p.HostIP.IsValid() || p.HostIP == netip.IPv6Unspecified() || p.HostIP == netip.IPv6Loopback()
		other6 := p.HostIP.Is6() && !e.Address6.IsValid()
		broadcasts := p.Proto == "udp" && (any4 || !p.HostIP.IsValid())

		// If each family has its own endpoint, a socket of both families belongs to the one for IPv6.
		needsProxy := e.PortFamily.Has(true) && (any6 || other6) || e.PortFamily.Has(false) && any4 && broadcasts
		if needsProxy && p.HostPort != 0 && p.Proto != "sctp" {
			list = append(list, portmap.Target{
				Proto: p.Proto, HostIP: p.HostIP, HostPort: p.HostPort, To: netip.AddrPortFrom(to, p.ContainerPort), Broadcasts: broadcasts,
			})
		}
	}
	return list
}

// lock locks the named bridge.
func (d *Driver) lock(name string) (unlock func()) {
	b := d.bridge(name)
	b.Lock()
	return b.Unlock
}

func (d *Driver) bridge(name string) *bridge {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.bridges[name] == nil {
		d.bridges[name] = new(bridge)
	}
	return d.bridges[name]
}
