package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/failpoint"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/container"
)

// use is a container's endpoint on a local network.
type use struct {
	containerID, name string
	endpoint          state.Endpoint
}

// localUses are the endpoints that this host's containers have on a network.
func (e *Engine) localUses(networkID string) []use {
	var out []use
	for _, b := range e.all() {
		spec := b.specCopy()
		for _, ep := range b.statusCopy().Endpoints {
			if ep.NetworkID == networkID {
				out = append(out, use{b.id, cmp.Or(gatewayName(ep), spec.Name), ep})
			}
		}
	}
	return out
}

// gatewayName is how docker shows the endpoint that the gateway bridge holds for a container.
func gatewayName(ep state.Endpoint) string {
	if ep.Key != "" {
		return ""
	}
	return "gateway_" + ep.ID[:12]
}

// endpointNames are an endpoint's DNS names, docker's order: the first answers PTR.
func endpointNames(s *container.Spec, set *network.EndpointSettings) []string {
	names := []string{s.Name}
	if set != nil {
		names = append(names, set.Aliases...)
	}
	names = append(names, s.Short(), s.Hostname())
	var out []string
	for _, n := range names {
		if n != "" && !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out
}

// portRequests are the ports that the container is to publish, in the order of their numbers.
func portRequests(s *container.Spec) ([]portmap.Request, error) {
	var out []portmap.Request
	for p, bindings := range s.HostConfig.PortBindings {
		for _, b := range bindings {
			r := portmap.Request{Proto: string(p.Proto()), HostIP: b.HostIP, ContainerPort: p.Num()}
			if b.HostPort != "" && b.HostPort != "0" {
				rng, err := network.ParsePortRange(b.HostPort)
				if err != nil {
					return nil, apierror.Invalid("invalid host port %q: %v", b.HostPort, err)
				}
				r.First, r.Last = rng.Start(), rng.End()
			}
			out = append(out, r)
		}
		if len(bindings) == 0 {
			out = append(out, portmap.Request{Proto: string(p.Proto()), ContainerPort: p.Num()})
		}
	}

	if s.HostConfig.PublishAllPorts {
		for p := range s.Config.ExposedPorts {
			if _, given := s.HostConfig.PortBindings[p]; !given {
				out = append(out, portmap.Request{Proto: string(p.Proto()), ContainerPort: p.Num()})
			}
		}
	}

	slices.SortStableFunc(out, func(a, b portmap.Request) int {
		return cmp.Or(cmp.Compare(a.ContainerPort, b.ContainerPort), strings.Compare(a.Proto, b.Proto), cmp.Compare(a.First, b.First))
	})
	return out, nil
}

// gatewayNetwork is the bridge through which containers on overlays reach the outside; made with the first of them. The
// first that speaks IPv6 gives it an IPv6 subnet.
func (e *Engine) gatewayNetwork(ctx context.Context, all []*catalog.Network, v6 bool) (*catalog.Network, error) {
	e.netMu.Lock()
	defer e.netMu.Unlock()

	var n *catalog.Network
	for _, o := range e.networks.Local() {
		if o.Name == e.cfg.GatewayBridge {
			n = o
		}
	}
	if n != nil && (!v6 || n.Has(true)) {
		return n, nil
	}

	if n != nil {
		wider := *n // who reads the old one goes on with it
		wider.Subnets, wider.EnableIPv6 = slices.Clone(n.Subnets), true
		if err := e.choosePool(&wider, all, e.localBlocks(), e.localULA()); err != nil {
			return nil, err
		}
		return &wider, e.networks.Keep(&wider)
	}

	n = e.newGateway()
	n.EnableIPv6 = v6
	if err := catalog.CheckName(all, n.Name); err != nil {
		return nil, err
	}

	if err := e.choosePool(n, all, e.localBlocks(), e.localULA()); err != nil {
		return nil, err
	}
	if err := e.networks.Keep(n); err != nil {
		return nil, err
	}

	e.networkEvent(n, events.ActionCreate)
	return n, nil
}

// lazy networks have a link on this host only while a container of this host is on them.
func (e *Engine) lazy(n *catalog.Network) bool {
	return n.Global() || n.Predefined() || n.Name == e.cfg.GatewayBridge
}

// join makes one endpoint. What it made is in u.
func (e *Engine) join(ctx context.Context, spec *container.Spec, sb netdriver.Sandbox, j endpointPlan, u *undo.Steps) (state.Endpoint, error) {
	ep, err := e.allot(ctx, spec, j, u)
	if err != nil {
		return ep, err
	}
	if ep.Ports, err = e.reservePorts(ctx, spec, ep, j.ports, u); err != nil {
		return ep, err
	}
	if err := e.plug(ctx, j.network, &ep, sb, u); err != nil {
		return ep, err
	}
	failpoint.Reach("joined")
	e.networkEvent(j.network, events.ActionConnect, "container", spec.ID)
	return ep, nil
}

// allot decides everything about an endpoint but its ports, before anything of it is made. The address it takes is in u.
func (e *Engine) allot(ctx context.Context, spec *container.Spec, j endpointPlan, u *undo.Steps) (state.Endpoint, error) {
	n := j.network
	ep := state.Endpoint{
		ID: state.NewID(), NetworkID: n.ID, NetworkName: n.Name, Driver: n.Driver, Key: j.key, Interface: j.iface,
		Default: j.gateway, Default6: j.gateway6, Global: n.Global(),
	}
	if j.key != "" {
		ep.Names = endpointNames(spec, j.set)
	}

	if j.set != nil {
		ep.Sysctls = j.set.DriverOpts[optionSysctls]
		if j.decider {
			ep.Options = maps.Clone(j.set.DriverOpts)
		}
		if ip := j.set.IPAMConfig; ip != nil {
			ep.LinkLocal = slices.Clone(ip.LinkLocalIPs)
		}
	}

	if err := failpoint.Step("address"); err != nil {
		return ep, err
	}

	if n.CNI() {
		requestCNI(&ep, spec, container.StaticAddresses(j.set))
	} else if err := n.CheckAddresses(container.StaticAddresses(j.set)); err != nil {
		return ep, err
	}

	if j.set != nil && len(j.set.MacAddress) > 0 {
		ep.MAC = net.HardwareAddr(j.set.MacAddress).String()
	} else if err := e.managersMAC(ctx, n, &ep); err != nil {
		return ep, err
	}

	for _, pool := range ipam.Pools(n.Subnets) {
		if err := e.allotAddress(ctx, spec, &j, pool, &ep, u); err != nil {
			return ep, err
		}
	}

	if all := ep.Addresses(); ep.MAC == "" && len(all) > 0 && !j.decider && !n.CNI() {
		ep.MAC = ipam.MAC(all[0].Addr()).String()
	}

	failpoint.Reach("address-taken")
	return ep, e.fixMAC(n, &ep, j.set)
}

// fixMAC gives the endpoint the MAC that it cannot but have on its network, if that is so.
func (e *Engine) fixMAC(n *catalog.Network, ep *state.Endpoint, set *network.EndpointSettings) error {
	f, ok := e.drivers[n.Driver].(netdriver.MACFixer)
	if !ok {
		return nil
	}

	mac, err := f.FixedMAC(n.ForDriver())
	switch {
	case err != nil:
		return fmt.Errorf("join network %s: %w", n.Name, err)
	case mac == nil:
		return nil
	case set != nil && len(set.MacAddress) > 0:
		return apierror.Invalid("join network %s: its endpoint has the MAC of the interface below, %s: leave out --mac-address", n.Name, mac)
	}

	ep.MAC = mac.String()
	return nil
}

// allotAddress takes the endpoint's address of one family.
func (e *Engine) allotAddress(ctx context.Context, spec *container.Spec, j *endpointPlan, pool ipam.Pool, ep *state.Endpoint, u *undo.Steps) error {
	n := j.network
	asked := container.StaticAddress(j.set, pool.Is6())
	user := leases.User{Container: spec.ID, Name: spec.Name, Endpoint: ep.ID, Static: asked.IsValid() && n.IPAM == ""}
	addr, err := e.takeAddress(ctx, n, pool, asked, user, ep.MAC)
	if err != nil {
		return aside{err}
	}

	id := ep.ID
	u.Add(func(ctx context.Context) { e.releaseAddress(ctx, n, addr.Addr(), id) })

	var gateway netip.Addr
	if s, ok := pool.Holding(addr.Addr()); ok && j.leadsOutside() {
		gateway = s.Gateway
	}

	if pool.Is6() {
		ep.Address6, ep.Gateway6 = addr, gateway
	} else {
		ep.Address, ep.Gateway = addr, gateway
	}
	return nil
}

// reservePorts takes the host's ports for an endpoint.
func (e *Engine) reservePorts(ctx context.Context, spec *container.Spec, ep state.Endpoint, reqs []portmap.Request, u *undo.Steps) ([]netdriver.PortMapping, error) {
	reqs, out := e.publishedOn(ep, reqs)
	if len(reqs) == 0 {
		return out, nil
	}
	mappings, err := e.cfg.Ports.Reserve(ctx, spec.Name, reqs)
	if err != nil {
		return nil, fmt.Errorf("failed to set up container networking: driver failed programming external connectivity on endpoint %s (%s): %w", spec.Name, ep.ID, err)
	}
	u.Add(func(context.Context) { e.cfg.Ports.Release(spec.Name) })
	return append(out, mappings...), nil
}

// plug makes an endpoint in the kernel, with the interface's settings that the user asked for.
func (e *Engine) plug(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps) error {
	if err := errors.Join(failpoint.Step("join"), e.driverJoin(ctx, n, ep, sb, u)); err != nil {
		return fmt.Errorf("join network %s: %w", n.Name, aside{err})
	}
	return nil
}

// peers are a network's endpoints on the other live hosts.
func (e *Engine) peers(networkID string) []netdriver.Peer {
	self := e.cl.Self().ID
	var out []netdriver.Peer
	for _, r := range e.cl.Records(networkID) {
		mac, err := net.ParseMAC(r.MAC)
		if r.Owner == self || !r.Alive || !r.VTEP.IsValid() || err != nil {
			continue
		}
		for _, p := range r.Addresses() {
			out = append(out, netdriver.Peer{Address: p.Addr(), MAC: mac, VTEP: r.VTEP})
		}
	}
	return out
}

// records are what other hosts must know of a container's endpoints, and of what it serves there.
func (e *Engine) records(spec *container.Spec, endpoints []state.Endpoint, serves *state.Service) []cluster.Record {
	var out []cluster.Record
	for _, ep := range endpoints {
		known := e.endpointRecordedAs(ep)
		if known == "" || len(ep.Addresses()) == 0 { // plugins may give none
			continue
		}

		r := cluster.Record{ID: ep.ID, Network: known, Container: spec.ID, Name: spec.Name, Names: ep.Names, MAC: ep.MAC}
		if ep.Address.IsValid() {
			r.Address, r.PrefixLen = ep.Address.Addr(), ep.Address.Bits()
		}
		if ep.Address6.IsValid() {
			r.Address6, r.PrefixLen6 = ep.Address6.Addr(), ep.Address6.Bits()
		}
		if ep.Key != "" {
			r.Service = recordOf(serves, ep.NetworkID)
		}
		out = append(out, r)
	}
	return out
}

// publish tells every live host, and waits until each has it, half a second at most.
func (e *Engine) publish(ctx context.Context, put []cluster.Record, del []string) []string {
	put = slices.DeleteFunc(put, func(r cluster.Record) bool { return e.leases.InConflict(r.ID) })
	if len(put)+len(del) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, publishTimeout)
	defer cancel()

	var warnings []string
	if missing := e.announce(ctx, put, del); len(missing) > 0 {
		e.log.Warn("some hosts do not have the endpoint's record yet", "nodes", strings.Join(missing, ","))
		warnings = append(warnings, fmt.Sprintf("%s did not confirm the container's address within %s; names may resolve there a moment later", strings.Join(missing, ", "), publishTimeout))
	}

	if names := e.unattended(put); len(names) > 0 {
		warnings = append(warnings, fmt.Sprintf("minictl's daemon is not running on %s: the containers there may not reach this one until it is", strings.Join(names, ", ")))
	}
	return warnings
}

// announce has every live host hear of changes of this host's records until ctx ends, and names those that have not.
func (e *Engine) announce(ctx context.Context, put []cluster.Record, del []string) (missing []string) {
	put = slices.DeleteFunc(slices.Clone(put), func(r cluster.Record) bool { return e.leases.InConflict(r.ID) })
	var networks []string
	for _, r := range slices.Concat(put, e.cl.OwnRecords()) {
		if slices.Contains(del, r.ID) || slices.ContainsFunc(put, func(p cluster.Record) bool { return p.ID == r.ID }) {
			networks = append(networks, r.Network)
		}
	}
	missing, err := e.cl.Publish(ctx, put, del)
	e.zones.dropNetworks(networks) // a question may have been asked before the record was there
	if err != nil {
		e.log.Warn("publish endpoints", "err", err)
	}
	return missing
}

// unattended names the hosts that have containers on the networks of some new endpoints, and no daemon: nobody writes the
// rows there that lead to a new one.
func (e *Engine) unattended(put []cluster.Record) []string {
	if len(put) == 0 {
		return nil
	}
	var names []string
	for _, m := range e.cl.Members() {
		here := func(r cluster.Record) bool {
			return slices.ContainsFunc(e.cl.Records(r.Network), func(o cluster.Owned) bool { return o.Owner == m.ID && o.Alive })
		}
		if !m.Alive && m.ID != e.cl.Self().ID && slices.ContainsFunc(put, here) {
			names = append(names, m.Name)
		}
	}
	return names
}

func (e *Engine) republish(ctx context.Context, b *box) error {
	spec, status := b.specCopy(), b.statusCopy()
	e.zones.drop(status.Endpoints)
	e.publish(ctx, e.records(&spec, status.Endpoints, status.Serves), nil)
	return nil
}
