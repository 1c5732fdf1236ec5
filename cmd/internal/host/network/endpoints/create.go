package endpoints

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/exitcode"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/runtime/container"
)

// create creates one endpoint. u removes it.
func (e *Endpoints) create(ctx context.Context, spec *container.Spec, sb netdriver.Sandbox, p endpointPlan, u *undo.Steps) (state.Endpoint, error) {
	ep, err := e.allocate(ctx, spec, p, u)
	if err != nil {
		return ep, err
	}
	if ep.Ports, err = e.cfg.Ports.Reserve(ctx, spec, ep, p.ports, u); err != nil {
		return ep, err
	}
	if err := e.join(ctx, p.network, &ep, sb, u); err != nil {
		return ep, err
	}
	failpoint.Reach("joined")
	e.cfg.Networks.Events.PublishEndpoint(p.network, events.ActionConnect, spec.ID)
	return ep, nil
}

// allocate chooses an endpoint's addresses, MAC and names; nothing is created yet. u releases the addresses.
func (e *Endpoints) allocate(ctx context.Context, spec *container.Spec, p endpointPlan, u *undo.Steps) (state.Endpoint, error) {
	n := p.network
	ep := state.Endpoint{
		ID: state.NewID(), NetworkID: n.ID, NetworkName: n.Name, Driver: n.Driver, Key: p.key, Interface: p.iface,
		Default: p.gateway, Default6: p.gateway6, PortFamily: p.portFamily, Global: n.Global(), Edge: n.Edge,
		OutboundIPv6: p.outbound6, Carrier: p.carrier,
	}
	if ep.Hidden() {
		ep.Interface = hiddenInterface(ep.ID)
	}
	if ep.Routed() {
		ep.Answers = spec.Edge.Ports
	}
	if p.key != "" && !n.Edge {
		ep.Names = discovery.Of(spec, p.set)
	}

	if p.set != nil {
		ep.Sysctls = p.set.DriverOpts[networks.OptionSysctls]
		if p.byPlugin {
			ep.Options = maps.Clone(p.set.DriverOpts)
		}
		if ip := p.set.IPAMConfig; ip != nil {
			ep.LinkLocal = slices.Clone(ip.LinkLocalIPs)
		}
	}

	if err := failpoint.Step("address"); err != nil {
		return ep, err
	}

	if n.CNI() {
		requestCNI(&ep, spec, container.StaticAddresses(p.set))
	} else if err := n.CheckAddresses(container.StaticAddresses(p.set)); err != nil {
		return ep, err
	}

	if p.set != nil && len(p.set.MacAddress) > 0 {
		ep.MAC = net.HardwareAddr(p.set.MacAddress).String()
	} else if err := e.cfg.Networks.Addresses.ChooseMAC(ctx, n, &ep); err != nil {
		return ep, err
	}

	if n.Global() {
		done := e.cfg.Announcer.ProbeIfSlow()
		defer done()
	}
	for _, pool := range ipam.Pools(n.Subnets) {
		if pool.Is6() && p.noIPv6 {
			continue
		}
		if err := e.allocateAddress(ctx, spec, &p, pool, &ep, u); err != nil {
			return ep, err
		}
	}

	if p.hasGateway() || p.isCarrier {
		setGateways(&ep, n)
	}

	failpoint.Reach("address-taken")
	chosen := ep.MAC
	// Some drivers give all endpoints the same MAC, which must not be claimed as unique.
	if err := e.cfg.Networks.Drivers.FixMAC(n, &ep, p.set); err != nil || ep.MAC != chosen {
		return ep, err
	}

	derive := ep.MAC == "" && len(ep.Addresses()) > 0 && !p.byPlugin && !n.CNI()
	if ep.MAC == "" && !derive {
		return ep, nil
	}
	err := e.claimMAC(n, spec, &ep, u)
	return ep, err
}

// allocateAddress leases the endpoint's address of one family.
func (e *Endpoints) allocateAddress(
	ctx context.Context, spec *container.Spec, p *endpointPlan, pool ipam.Pool, ep *state.Endpoint, u *undo.Steps,
) error {
	n := p.network
	asked := container.StaticAddress(p.set, pool.Is6())
	user := leases.UserOf(spec, ep.ID, asked.IsValid() && n.IPAM == "")
	addr, err := e.cfg.Networks.Addresses.Take(ctx, n, pool, asked, user, ep.MAC)
	if err != nil {
		return exitcode.NotCommand(err)
	}

	id := ep.ID
	u.Add(func(ctx context.Context) { e.cfg.Networks.Addresses.Release(ctx, n, addr.Addr(), id) })

	if pool.Is6() {
		ep.Address6 = addr
	} else {
		ep.Address = addr
	}
	return nil
}

// setGateways gives an endpoint the gateways of the subnets that its addresses are in.
func setGateways(ep *state.Endpoint, n *catalog.Network) {
	for _, pool := range ipam.Pools(n.Subnets) {
		if s, ok := pool.Holding(ep.Address.Addr()); ok {
			ep.Gateway = s.Gateway
		}
		if s, ok := pool.Holding(ep.Address6.Addr()); ok {
			ep.Gateway6 = s.Gateway
		}
	}
}

// join creates an endpoint in the kernel.
func (e *Endpoints) join(ctx context.Context, n *catalog.Network, ep *state.Endpoint, sb netdriver.Sandbox, u *undo.Steps) error {
	if err := errors.Join(failpoint.Step("join"), e.cfg.Networks.Attachments.Join(ctx, n, ep, sb, u)); err != nil {
		return fmt.Errorf("join network %s: %w", n.Name, exitcode.NotCommand(err))
	}
	return nil
}

// makeDefault gives an endpoint that a plugin has created its default routes and ports, if the plan says so.
func (e *Endpoints) makeDefault(
	ctx context.Context, spec *container.Spec, sb netdriver.Sandbox, p endpointPlan, u *undo.Steps,
) (state.Endpoint, error) {
	ep := *p.have
	if ep.Default == p.gateway && ep.Default6 == p.gateway6 {
		// No ports are due either: a libnetwork plugin gets ports only with a default route, and CNI publishes its own.
		return ep, nil
	}
	ep.Default, ep.Default6 = p.gateway, p.gateway6
	if len(ep.Ports) == 0 {
		var err error
		if ep.Ports, err = e.cfg.Ports.Reserve(ctx, spec, ep, p.ports, u); err != nil {
			return ep, err
		}
	}
	err := e.join(ctx, p.network, &ep, sb, u)
	return ep, err
}

// requestCNI fills in the DNS settings and addresses to request from CNI plugins. The addresses are /32 or /128,
// because only the plugins know the subnets.
func requestCNI(ep *state.Endpoint, spec *container.Spec, asked []netip.Addr) {
	ep.DNS = discovery.Settings(spec, nil)
	for _, a := range asked {
		p := netip.PrefixFrom(a, a.BitLen())
		if a.Is4() {
			ep.Address = p
		} else {
			ep.Address6 = p
		}
	}
}
