package networks

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/remote"
)

// poolTries limits how many pools are requested from an IPAM plugin in search of one that overlaps no route.
const poolTries = 64

// Addresses allocates and releases the addresses of endpoints, and the pools of networks that use an IPAM plugin.
type Addresses struct {
	leases *leases.Leases

	drivers  *Drivers
	pending  *pendingDeletes
	routes   *Routes
	restored *atomic.Bool // false while the daemon starts
}

// ipamPlugin returns the client of a network's libnetwork IPAM plugin.
func (ds *Drivers) ipamPlugin(n *catalog.Network) (*remote.Allocator, error) {
	if ds.registry == nil {
		return nil, apierror.NotFound("plugin %q not found", n.IPAM)
	}
	return ds.registry.Allocator(n.IPAM), nil
}

// checkIPAMPlugin checks that a new network's IPAM plugin, if it has one, is running and supported.
func (ds *Drivers) checkIPAMPlugin(ctx context.Context, n *catalog.Network) error {
	if n.IPAM == "" {
		return nil
	}

	a, err := ds.ipamPlugin(n)
	forgets := false
	if err == nil {
		forgets, err = a.NeedsReplay(ctx)
	}
	if err != nil {
		return fmt.Errorf("create network %s: IPAM driver: %w", n.Name, err)
	}

	if forgets {
		return apierror.Unsupported("minictl does not support IPAM drivers that want their requests again after each start "+
			"(RequiresRequestReplay), as %s does: it has to keep its own books", n.IPAM)
	}
	return nil
}

// requestPools allocates a network's subnets and gateways from its IPAM plugin, and adds their release to u. skip4 and
// skip6 mean that the driver needs no gateway in that address family.
func (ad *Addresses) requestPools(ctx context.Context, n *catalog.Network, skip4, skip6 bool, u *undo.Steps) error {
	a, err := ad.drivers.ipamPlugin(n)
	if err != nil {
		return err
	}

	for _, v6 := range []bool{false, true} {
		if n.Wants(v6) && !n.Has(v6) {
			n.Subnets = append(n.Subnets, netdriver.Subnet{Prefix: catalog.AnySize(v6)})
		}
	}

	n.SortSubnets()
	n.DropGateways(true, true)
	space, err := a.Space(ctx, n.Global())
	if err != nil {
		return err
	}

	var got []netdriver.Subnet
	for _, s := range n.Subnets {
		skip := skip4
		if s.Prefix.Addr().Is6() {
			skip = skip6
		}
		if s, err = ad.requestPool(ctx, a, n, s, space, skip, u); err != nil {
			return err
		}
		got = append(got, s)
	}

	n.Subnets = got
	return nil
}

// requestPool allocates one subnet with its gateway and auxiliary addresses. With skip, it requests a gateway only if
// the user specified one.
func (ad *Addresses) requestPool(
	ctx context.Context, a *remote.Allocator, n *catalog.Network, s netdriver.Subnet, space string, skip bool, u *undo.Steps,
) (netdriver.Subnet, error) {
	req := remote.PoolRequest{Space: space, Range: s.Range, Options: n.IPAMOptions, V6: s.Prefix.Addr().Is6()}
	var routes []hostRoute
	if s.Prefix.Bits() > 0 {
		req.Prefix = s.Prefix
	} else if !n.Global() {
		var err error
		if routes, err = ad.routes.clusterRoutes(); err != nil {
			return s, err
		}
	}

	p, err := ad.freePool(ctx, a, n, req, routes)
	if err != nil {
		return s, err
	}

	s.Prefix, s.Pool, s.Space = p.Prefix, p.ID, space
	u.Add(func(ctx context.Context) { ad.returnPool(ctx, n, p.ID) })

	if !s.Gateway.IsValid() && p.Gateway.IsValid() {
		s.PluginGateway = p.Gateway
		if s.Prefix.Contains(p.Gateway.Addr()) {
			s.Gateway = p.Gateway.Addr()
		} else if ad.drivers.plugin(n) == nil {
			return s, apierror.Invalid("plugin %s gives %s the gateway %s, which the driver %s cannot use: give the plugin's own --driver",
				n.IPAM, s.Prefix, p.Gateway, n.Driver)
		}
	} else if s.Gateway.IsValid() || !skip {
		gw, err := a.RequestGateway(ctx, p.ID, s.Gateway)
		if err != nil {
			return s, fmt.Errorf("gateway of %s: %w", s.Prefix, err)
		}
		s.Gateway, s.PluginGateway = gw.Addr(), gw
		u.Add(func(ctx context.Context) { ad.returnTo(ctx, n, p.ID, gw.Addr()) })
	}

	for name, aux := range s.Aux {
		if _, err := a.RequestAddress(ctx, p.ID, aux, nil); err != nil {
			return s, fmt.Errorf("auxiliary address %s: %w", name, err)
		}
		u.Add(func(ctx context.Context) { ad.returnTo(ctx, n, p.ID, aux) })
	}
	return s, nil
}

// freePool requests a pool that overlaps no route.
//
// Overlapping pools stay allocated during the search, so that the plugin does not offer them again. If all pools
// overlap, the first that overlaps only wider routes is used. A pool that is offered twice is accepted: the plugin then
// has one pool for all networks, as Weave and Calico do, and probably added the route itself.
func (ad *Addresses) freePool(
	ctx context.Context, a *remote.Allocator, n *catalog.Network, req remote.PoolRequest, routes []hostRoute,
) (remote.Pool, error) {
	var held []remote.Pool
	release := func() {
		for _, p := range held {
			ad.returnPool(context.WithoutCancel(ctx), n, p.ID)
		}
		held = nil
	}
	defer release()

	for range poolTries {
		p, err := a.RequestPool(ctx, req)
		if err != nil && len(held) == 0 {
			return p, err
		}
		if err != nil {
			break
		}
		if !slices.ContainsFunc(routes, func(r hostRoute) bool { return r.Overlaps(p.Prefix) }) {
			return p, nil
		}

		single := slices.ContainsFunc(held, func(h remote.Pool) bool { return h.ID == p.ID })
		held = append(held, p)
		if single {
			release() // before the request, or a plugin without reference counts would free the returned pool
			return a.RequestPool(ctx, req)
		}
	}

	for i, p := range held {
		if !slices.ContainsFunc(routes, func(r hostRoute) bool { return r.Overlaps(p.Prefix) && r.Bits() >= p.Prefix.Bits() }) {
			held = slices.Delete(held, i, i+1)
			return p, nil
		}
	}
	return remote.Pool{}, fmt.Errorf("%d pools that plugin %s chose overlap routes%s: give --subnet: %w", len(held), n.IPAM,
		describeRoutes([]ipam.Block{{Base: held[0].Prefix, Size: held[0].Prefix.Bits()}}, routes), errdefs.ErrResourceExhausted)
}

// returnPools releases a removed network's pools in docker's order: gateway, auxiliary addresses, pool.
func (ad *Addresses) returnPools(ctx context.Context, n *catalog.Network) {
	if n.IPAM == "" {
		return
	}
	for _, s := range n.Subnets {
		if s.Gateway.IsValid() {
			ad.returnTo(ctx, n, s.Pool, s.Gateway)
		}
		for _, aux := range s.Aux {
			ad.returnTo(ctx, n, s.Pool, aux)
		}
		ad.returnPool(ctx, n, s.Pool)
	}
}

// returnPool releases a pool to the IPAM plugin. A failed release is retried later.
func (ad *Addresses) returnPool(ctx context.Context, n *catalog.Network, pool string) {
	a, err := ad.drivers.ipamPlugin(n)
	if err == nil {
		err = a.ReleasePool(ctx, pool)
	}
	if err != nil {
		ad.pending.add(pendingDelete{Plugin: n.IPAM, Network: n.ID, NetworkName: n.Name, Pool: pool}, err)
	}
}

// returnTo releases an address to a pool of the IPAM plugin. If that fails, or the daemon is still starting, the
// release is queued for a retry.
func (ad *Addresses) returnTo(ctx context.Context, n *catalog.Network, pool string, addr netip.Addr) {
	err := errStarting
	if a, merr := ad.drivers.ipamPlugin(n); merr != nil {
		err = merr
	} else if ad.restored.Load() {
		err = a.ReleaseAddress(ctx, pool, addr)
	}
	if err != nil {
		missed := pendingDelete{Plugin: n.IPAM, Network: n.ID, NetworkName: n.Name, Pool: pool, Address: addr}
		ad.pending.add(missed, err)
	}
}

// returnAddress releases an endpoint's address to the IPAM plugin's pool that contains the address.
func (ad *Addresses) returnAddress(ctx context.Context, n *catalog.Network, addr netip.Addr) {
	for _, s := range n.Subnets {
		if s.Prefix.Contains(addr) && s.Pool != "" {
			ad.returnTo(ctx, n, s.Pool, addr)
			return
		}
	}
}

// Take leases an address to an endpoint: asked if that is valid, or else an address that minictl or the network's IPAM
// plugin chooses. mac is the endpoint's MAC address, which some IPAM plugins need.
func (ad *Addresses) Take(
	ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, user leases.User, mac string,
) (netip.Prefix, error) {
	if n.IPAM == "" {
		return ad.leases.Take(ctx, n, pool, asked, user)
	}
	if asked.IsValid() {
		if err := pool.Check(asked); err != nil {
			return netip.Prefix{}, err
		}
	}
	return ad.requestAddress(ctx, n, pool, asked, user, mac)
}

// ReleaseAll releases all of an endpoint's addresses.
func (ad *Addresses) ReleaseAll(ctx context.Context, n *catalog.Network, ep *state.Endpoint) {
	for _, p := range ep.Addresses() {
		ad.Release(ctx, n, p.Addr(), ep.ID)
	}
}

// Release ends the lease of an address, and notifies the network's IPAM plugin if there is one.
func (ad *Addresses) Release(ctx context.Context, n *catalog.Network, a netip.Addr, endpoint string) {
	ad.leases.Release(ctx, n, a, endpoint)
	if n.IPAM != "" {
		ad.returnAddress(ctx, n, a)
	}
}

// requestAddress allocates an endpoint's address from the network's IPAM plugin, and records the lease.
func (ad *Addresses) requestAddress(
	ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, user leases.User, mac string,
) (netip.Prefix, error) {
	a, err := ad.drivers.ipamPlugin(n)
	if err != nil {
		return netip.Prefix{}, err
	}
	options := map[string]string{remote.OptionEndpointName: user.Name}
	if mac != "" {
		options[remote.OptionMAC] = mac
	}

	var errs []error
	for _, s := range pool {
		if asked.IsValid() && !s.Prefix.Contains(asked) {
			continue
		}

		got, err := a.RequestAddress(ctx, s.Pool, asked, options)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		if !s.Prefix.Contains(got.Addr()) {
			ad.returnTo(ctx, n, s.Pool, got.Addr())
			return got, fmt.Errorf("plugin %s gave %s, which is not of its pool %s", n.IPAM, got, s.Prefix)
		}

		if err := ad.leases.Note(ctx, n, pool, got.Addr(), user); err != nil {
			ad.returnTo(ctx, n, s.Pool, got.Addr())
			return got, err
		}
		return got, nil // with the plugin's prefix length: Calico's pool is 0.0.0.0/0, its addresses are /32
	}
	return netip.Prefix{}, fmt.Errorf("take an address of network %s: %w", n.Name, errors.Join(errs...))
}

// ChooseMAC gives an endpoint a random MAC address if the network's IPAM plugin needs one to choose addresses.
func (ad *Addresses) ChooseMAC(ctx context.Context, n *catalog.Network, ep *state.Endpoint) error {
	if n.IPAM == "" {
		return nil
	}

	a, err := ad.drivers.ipamPlugin(n)
	if err != nil {
		return err
	}

	needed, err := a.NeedsMAC(ctx)
	if err != nil || !needed {
		return err
	}

	mac := net.HardwareAddr{0x02, 0x42, 0, 0, 0, 0} // locally administered
	rand.Read(mac[2:])                              // never fails (crypto/rand)
	ep.MAC = mac.String()
	return nil
}
