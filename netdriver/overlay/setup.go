package overlay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Device names inside a network's namespace, the same as docker's.
const (
	bridgeName = "br0"
	tunnelName = "vxlan0"
)

// ensure sets up a network and reattaches its known endpoints, which updates their MTU.
func (d *Driver) ensure(ctx context.Context, nw *network) error {
	ctx = context.WithoutCancel(ctx) // an interruption would leave the containers cut off while the daemon is stopped

	want, err := d.deviceSpec(nw)
	if err != nil {
		return err
	}

	c, err := d.open(ctx, nw, &want)
	if err != nil {
		return err
	}
	defer c.Close()

	nw.seen.expire()
	// With the cache expired, syncTables reads the tunnel's FDB and neighbour entries from the kernel and corrects
	// them.
	_, err = d.syncTables(c, nw)

	errs := []error{err}
	for _, id := range slices.Sorted(maps.Keys(nw.endpoints)) {
		if !sandbox.Exists(nw.endpoints[id].sandbox.Path) {
			continue // the container is gone; its Leave is on the way
		}
		errs = append(errs, nw.attach(ctx, c, want, id))
	}
	d.syncFastPath(c, nw)
	return errors.Join(errs...)
}

// open sets up the namespace and its devices and returns a Conn to it. It adjusts want if an earlier daemon's tunnel is
// kept.
func (d *Driver) open(ctx context.Context, nw *network, want *deviceSpec) (*nl.Conn, error) {
	d.tune()
	nw.opened = false

	if !sandbox.Exists(want.file) {
		if _, err := sandbox.Create(ctx, want.file); err != nil {
			return nil, err
		}
		// Forget the cached entries, because a new namespace reuses the indexes of links. cleared records that it has
		// no BPF filters of an earlier daemon to remove.
		nw.seen, nw.cleared = observed{}, true
	}

	c, err := nl.At(want.file)
	if err != nil {
		return nil, err
	}

	if tunnel, _ := c.Link(tunnelName); !tunnel.Up { // the kernel flushes the neighbours of a link that goes down
		nw.seen.expire()
	}

	if err = adopt(c, want); err == nil {
		err = dropWrongTunnel(c, *want)
	}
	if err == nil {
		err = setBridge(ctx, c, *want)
	}
	if err == nil {
		err = setTunnel(c, *want)
	}
	if err != nil {
		c.Close()
		return nil, err
	}

	nw.opened = !want.keep // a kept tunnel has not been checked against the desired one
	return c, nil
}

// adopt copies the MTU of an earlier daemon's tunnel into want, if want.keep is set. A restarted daemon keeps that
// tunnel until it knows the data path: this host's address, port and MTU for traffic to other hosts.
func adopt(c *nl.Conn, want *deviceSpec) error {
	if !want.keep {
		return nil
	}
	l, err := c.Link(tunnelName)
	if errdefs.IsNotFound(err) {
		want.keep = false
		return nil
	}
	if err != nil {
		return err
	}
	want.mtu = l.MTU
	return nil
}

// setBridge creates or repairs br0.
func setBridge(ctx context.Context, c *nl.Conn, want deviceSpec) error {
	br, err := c.Link(bridgeName)
	if errdefs.IsNotFound(err) {
		if err := c.Do(bypassNetfilter); err != nil {
			return err
		}
		if err := c.AddBridge(bridgeName, want.mac, want.mtu); err != nil {
			return err
		}
		br, err = c.Link(bridgeName)
	}
	if err != nil {
		return err
	}

	if br.MTU != want.mtu {
		if err := c.SetMTU(br.Index, want.mtu); err != nil {
			return err
		}
	}
	if br.MAC.String() != want.mac.String() {
		if err := c.SetMAC(br.Index, want.mac); err != nil {
			return err
		}
	}

	if err := c.Do(func() error { return setIPv6(bridgeName, want) }); err != nil {
		return err
	}
	if err := c.SetAddresses(br.Index, want.gateways); err != nil {
		return err
	}

	if !br.Up {
		if err := c.SetUp(br.Index); err != nil {
			return err
		}
	}

	return c.Do(func() error {
		for _, g := range want.gateways {
			if err := nl.AwaitSolicited(ctx, bridgeName, g.Addr()); err != nil {
				return err
			}
		}
		return nil
	})
}

// setIPv6 enables IPv6 on a device only if the network has an IPv6 subnet. The tunnel needs IPv6 to proxy neighbour
// solicitations (RFC 4861). It gets no link-local address (addr_gen_mode 1), so that it sends nothing of its own.
// Duplicate address detection is off, since it would delay the gateway by a second.
func setIPv6(device string, want deviceSpec) error {
	off := "1"
	if slices.ContainsFunc(want.subnets, func(p netip.Prefix) bool { return p.Addr().Is6() }) {
		off = "0"
	}

	conf := "net/ipv6/conf/" + device
	err := errors.Join(nl.SetSysctl(conf+"/addr_gen_mode", "1"), nl.SetSysctl(conf+"/accept_dad", "0"), nl.SetSysctl(conf+"/accept_ra", "0"),
		nl.SetSysctl(conf+"/disable_ipv6", off))
	if errdefs.IsNotFound(err) && off == "1" { // a kernel without IPv6
		return nil
	}
	return err
}

// bypassNetfilter turns off br_netfilter, if loaded, in the network's namespace. The namespace has no rules, yet the
// empty hooks cost a fifth of the packet rate.
func bypassNetfilter() error {
	for _, family := range []string{"ip", "ip6", "arp"} {
		err := nl.SetSysctl("net/bridge/bridge-nf-call-"+family+"tables", "0")
		if err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}

// dropWrongTunnel deletes a tunnel device that differs, because most VXLAN parameters are immutable. It runs before all
// other changes, so that a failure in a later step cannot leave an unencrypted tunnel in use.
func dropWrongTunnel(c *nl.Conn, want deviceSpec) error {
	have, err := c.Link(tunnelName)
	if want.keep || errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}

	if same, err := tunnelMatches(c, have, want); same || err != nil {
		return err
	}

	return c.Delete(have.Index)
}

// tunnelMatches reports whether have is the desired tunnel. An unencrypted tunnel whose socket is in another namespace
// is an error: it belongs to a second daemon that shares the directory, whose containers would be cut off.
func tunnelMatches(c *nl.Conn, have nl.Link, want deviceSpec) (bool, error) {
	if have.Kind != "vxlan" {
		return false, nil
	}

	// Only an unencrypted tunnel has a specific local address.
	if !have.VXLAN.Local.IsUnspecified() {
		daemonNSID, err := c.NSID(nl.Self)
		if err == nil && have.PeerNS != daemonNSID {
			err = fmt.Errorf("namespace %s is in use by a daemon in another network namespace; "+
				"give each daemon a directory of its own: %w",
				want.file, errdefs.ErrConflict)
		}

		return err == nil && have.VXLAN == want.tunnel, err
	}

	if have.VXLAN != want.tunnel {
		return false, nil
	}

	// An encrypted tunnel must have its UDP socket in want.home, the WireGuard device's namespace.
	home, err := c.NSID(want.home)

	return err == nil && have.PeerNS == home, err
}

// setTunnel creates or repairs the tunnel device, if there is a data path.
func setTunnel(c *nl.Conn, want deviceSpec) error {
	if want.keep || !want.tunnel.Local.IsValid() {
		return nil
	}

	have, err := c.Link(tunnelName)
	if errdefs.IsNotFound(err) {
		return addTunnel(c, want)
	}
	if err != nil {
		return err
	}

	return repairTunnel(c, have, want)
}

// addTunnel creates the tunnel device. The request is made in the namespace that is to keep the UDP socket. The
// device starts under a unique name, because some kernels check names in that namespace too.
func addTunnel(c *nl.Conn, want deviceSpec) error {
	tempName := "vx-" + strconv.FormatUint(uint64(want.tunnel.VNI), 16) + "-" + string(want.id[:min(5, len(want.id))])
	if leftover, err := c.Link(tempName); err == nil { // left by a crash
		if err := c.Delete(leftover.Index); err != nil {
			return err
		}
	}

	home, err := nl.At(cmp.Or(want.home, nl.Self))
	if err != nil {
		return err
	}
	defer home.Close()

	err = home.AddVXLAN(tempName, want.tunnel, want.mtu, want.file)
	if errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("VNI %d on UDP port %d is taken by another VXLAN device of this host, `ip -d link show type vxlan` "+
			"in each of `ip netns list` finds it: %w", want.tunnel.VNI, want.tunnel.Port, err)
	}
	if err != nil {
		return err
	}

	l, err := c.Link(tempName)
	if err != nil {
		return err
	}

	if err := c.SetName(l.Index, tunnelName); err != nil {
		return errors.Join(err, c.Delete(l.Index))
	}
	return repairTunnel(c, l, want)
}

// repairTunnel sets the mutable properties of a tunnel device.
func repairTunnel(c *nl.Conn, l nl.Link, want deviceSpec) error {
	br, err := c.Link(bridgeName)
	if err != nil {
		return err
	}

	if l.MTU != want.mtu {
		if err := c.SetMTU(l.Index, want.mtu); err != nil {
			return err
		}
	}

	if l.Master != br.Index {
		if err := c.SetMaster(l.Index, br.Index); err != nil {
			return err
		}
	}
	if err := c.Do(func() error { return setIPv6(tunnelName, want) }); err != nil {
		return err
	}

	if l.Up {
		return nil
	}
	return c.SetUp(l.Index)
}

// attach connects one endpoint to br0.
func (nw *network) attach(ctx context.Context, c *nl.Conn, want deviceSpec, id netdriver.EndpointID) error {
	br, err := c.Link(bridgeName)
	if err != nil {
		return err
	}

	p := nw.endpoints[id]
	var onLink []netip.Prefix // the network's other subnets, which share the bridge and so need no gateway
	for _, addr := range p.endpoint.Addresses() {
		for _, s := range want.subnets {
			if s != addr.Masked() && s.Addr().Is4() == addr.Addr().Is4() {
				onLink = append(onLink, s)
			}
		}
	}

	err = sandbox.Attach(ctx, c, sandbox.Interface{
		Endpoint: p.endpoint, Sandbox: p.sandbox, Bridge: br.Index, MTU: want.mtu, Open: want.open, OnLink: onLink,
		GatewayMTU: gatewayMTU, Filter: func(port int) error { return nw.isolateNewPort(c, port, id) },
	})
	if err != nil {
		return err
	}

	_, err = nw.connectGateway(c, id)
	return err
}

// removeNamespace removes a network's namespace and its devices, if it exists.
func (d *Driver) removeNamespace(file string) error {
	if host := d.fast.Load(); host != nil {
		// Take the network off the BPF fast path. An error is harmless, since the fast path's veth is deleted with the
		// namespace anyway.
		_ = host.Remove(file)
	}

	c, err := nl.At(file)
	if errdefs.IsNotFound(err) || !sandbox.Exists(file) {
		return sandbox.Remove(file) // at most a stale file
	}
	if err != nil {
		return err
	}
	defer c.Close()

	err = c.DeleteMatching(func(l nl.Link) bool { return l.Name != "lo" })
	return errors.Join(err, sandbox.Remove(file))
}

// neighbourLimits are the neighbour table sizes that docker sets. With the defaults, a host that reaches more than 1024
// containers drops packets. These sysctls exist only in the initial network namespace.
var neighbourLimits = []struct {
	key   string
	value int
}{
	{"net/ipv4/neigh/default/gc_thresh3", 65536},
	{"net/ipv4/neigh/default/gc_thresh2", 49152},
	{"net/ipv4/neigh/default/gc_thresh1", 8192},
	{"net/ipv6/neigh/default/gc_thresh3", 65536},
	{"net/ipv6/neigh/default/gc_thresh2", 49152},
	{"net/ipv6/neigh/default/gc_thresh1", 8192},
}

// Sysctls returns the machine-wide sysctls that a Driver changes.
func Sysctls() []string {
	var keys []string
	for _, l := range neighbourLimits {
		keys = append(keys, l.key)
	}
	return keys
}

// tune raises the neighbour limits once. A failure, such as a read-only /proc/sys, is only logged.
func (d *Driver) tune() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tuned {
		return
	}
	d.tuned = true
	for _, l := range neighbourLimits {
		if err := nl.RaiseSysctl(l.key, l.value); err != nil && !errdefs.IsNotFound(err) {
			d.log.Warn("neighbour table limit not raised", "key", l.key, "err", err)
		}
	}
}
