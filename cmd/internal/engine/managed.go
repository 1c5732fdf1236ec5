package engine

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/remote"
)

// poolTries bounds how often an address manager is asked for another pool, when what it chose overlaps a route.
const poolTries = 64

// manager gives the address manager of a network that has one.
func (e *Engine) manager(n *catalog.Network) (*remote.Allocator, error) {
	if e.cfg.Plugins == nil {
		return nil, apierror.NotFound("plugin %q not found", n.IPAM)
	}
	return e.cfg.Plugins.Allocator(n.IPAM), nil
}

// findManager makes sure that a new network's address manager is there.
func (e *Engine) findManager(ctx context.Context, n *catalog.Network) error {
	if n.IPAM == "" {
		return nil
	}

	a, err := e.manager(n)
	forgets := false
	if err == nil {
		forgets, err = a.Forgets(ctx)
	}
	if err != nil {
		return fmt.Errorf("create network %s: IPAM driver: %w", n.Name, err)
	}

	if forgets {
		return apierror.Unsupported("minictl does not support IPAM drivers that want their requests again after each start (RequiresRequestReplay), as %s does: it has to keep its own books", n.IPAM)
	}
	return nil
}

// requestPools has the network's address manager choose what the user left open: subnets, gateways. What it gave is in u.
func (e *Engine) requestPools(ctx context.Context, n *catalog.Network, skip4, skip6 bool, u *undo.Steps) error {
	a, err := e.manager(n)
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
		if s, err = e.requestPool(ctx, a, n, s, space, skip, u); err != nil {
			return err
		}
		got = append(got, s)
	}

	n.Subnets = got
	return nil
}

func (e *Engine) requestPool(ctx context.Context, a *remote.Allocator, n *catalog.Network, s netdriver.Subnet, space string, skip bool, u *undo.Steps) (netdriver.Subnet, error) {
	wish := remote.PoolWish{Space: space, Range: s.Range, Options: n.IPAMOptions, V6: s.Prefix.Addr().Is6()}
	var routes []hostRoute
	if s.Prefix.Bits() > 0 {
		wish.Prefix = s.Prefix
	} else if !n.Global() {
		var err error
		if routes, err = e.clusterRoutes(); err != nil {
			return s, err
		}
	}

	p, err := e.freePool(ctx, a, n, wish, routes)
	if err != nil {
		return s, err
	}

	s.Prefix, s.Pool, s.Space = p.Prefix, p.ID, space
	u.Add(func(ctx context.Context) { e.returnPool(ctx, n, p.ID) })

	if !s.Gateway.IsValid() && p.Gateway.IsValid() {
		s.Gateway = p.Gateway
	} else if s.Gateway.IsValid() || !skip {
		gw, err := a.RequestGateway(ctx, p.ID, s.Gateway)
		if err != nil {
			return s, fmt.Errorf("gateway of %s: %w", s.Prefix, err)
		}
		s.Gateway = gw.Addr()
		u.Add(func(ctx context.Context) { e.returnTo(ctx, n, p.ID, gw.Addr()) })
	}

	for name, aux := range s.Aux {
		if _, err := a.RequestAddress(ctx, p.ID, aux, nil); err != nil {
			return s, fmt.Errorf("auxiliary address %s: %w", name, err)
		}
		u.Add(func(ctx context.Context) { e.returnTo(ctx, n, p.ID, aux) })
	}
	return s, nil
}

// freePool requests a pool. Those of the manager's choice that overlap a route are held until another one is found: else
// it would choose them again. If there is none, the first that lies inside of wider routes alone has to do. A manager that
// gives one twice has a single pool for all networks, to which the route may well lead: weave's and Calico's do.
func (e *Engine) freePool(ctx context.Context, a *remote.Allocator, n *catalog.Network, wish remote.PoolWish, routes []hostRoute) (remote.Pool, error) {
	var held []remote.Pool
	release := func() {
		for _, p := range held {
			e.returnPool(context.WithoutCancel(ctx), n, p.ID)
		}
		held = nil
	}
	defer release()

	for range poolTries {
		p, err := a.RequestPool(ctx, wish)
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
			release() // first: who does not count its users would forget the pool afterwards
			return a.RequestPool(ctx, wish)
		}
	}

	for i, p := range held {
		if !slices.ContainsFunc(routes, func(r hostRoute) bool { return r.Overlaps(p.Prefix) && r.Bits() >= p.Prefix.Bits() }) {
			held = slices.Delete(held, i, i+1)
			return p, nil
		}
	}
	return remote.Pool{}, fmt.Errorf("%d pools that plugin %s chose overlap routes%s: give --subnet: %w", len(held), n.IPAM,
		routeWords([]ipam.Block{{Base: held[0].Prefix, Size: held[0].Prefix.Bits()}}, routes), errdefs.ErrResourceExhausted)
}

// returnPools gives a removed network's pools back, docker's order: gateway, auxiliary addresses, pool.
func (e *Engine) returnPools(ctx context.Context, n *catalog.Network) {
	if n.IPAM == "" {
		return
	}
	for _, s := range n.Subnets {
		if s.Gateway.IsValid() {
			e.returnTo(ctx, n, s.Pool, s.Gateway)
		}
		for _, aux := range s.Aux {
			e.returnTo(ctx, n, s.Pool, aux)
		}
		e.returnPool(ctx, n, s.Pool)
	}
}

func (e *Engine) returnPool(ctx context.Context, n *catalog.Network, pool string) {
	a, err := e.manager(n)
	if err == nil {
		err = a.ReleasePool(ctx, pool)
	}
	if err != nil {
		e.deleteLater(pendingDelete{Plugin: n.IPAM, Network: n.ID, NetworkName: n.Name, Pool: pool}, err)
	}
}

func (e *Engine) returnTo(ctx context.Context, n *catalog.Network, pool string, addr netip.Addr) {
	err := errNotYet
	if a, merr := e.manager(n); merr != nil {
		err = merr
	} else if e.isRestored() {
		err = a.ReleaseAddress(ctx, pool, addr)
	}
	if err != nil {
		e.deleteLater(pendingDelete{Plugin: n.IPAM, Network: n.ID, NetworkName: n.Name, Pool: pool, Address: addr}, err)
	}
}

// returnAddress gives an endpoint's address back to the network's manager.
func (e *Engine) returnAddress(ctx context.Context, n *catalog.Network, addr netip.Addr) {
	for _, s := range n.Subnets {
		if s.Prefix.Contains(addr) && s.Pool != "" {
			e.returnTo(ctx, n, s.Pool, addr)
			return
		}
	}
}

// takeAddress gives an endpoint the asked address, or one that minictl or the network's manager chooses. The manager may want to
// know the endpoint's MAC address.
func (e *Engine) takeAddress(ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, user leases.User, mac string) (netip.Prefix, error) {
	if n.IPAM == "" {
		return e.leases.Take(ctx, n, pool, asked, user)
	}
	if asked.IsValid() {
		if err := pool.Check(asked); err != nil {
			return netip.Prefix{}, err
		}
	}
	return e.requestAddress(ctx, n, pool, asked, user, mac)
}

// releaseAddresses gives all of an endpoint's addresses back.
func (e *Engine) releaseAddresses(ctx context.Context, n *catalog.Network, ep *state.Endpoint) {
	for _, p := range ep.Addresses() {
		e.releaseAddress(ctx, n, p.Addr(), ep.ID)
	}
}

// releaseAddress gives an address back, also to the network's manager.
func (e *Engine) releaseAddress(ctx context.Context, n *catalog.Network, a netip.Addr, endpoint string) {
	e.leases.Release(ctx, n, a, endpoint)
	if n.IPAM != "" {
		e.returnAddress(ctx, n, a)
	}
}

// requestAddress has the network's manager choose an endpoint's address. On a network of all hosts the cluster has to agree.
func (e *Engine) requestAddress(ctx context.Context, n *catalog.Network, pool ipam.Pool, asked netip.Addr, user leases.User, mac string) (netip.Prefix, error) {
	a, err := e.manager(n)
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
			e.returnTo(ctx, n, s.Pool, got.Addr())
			return got, fmt.Errorf("plugin %s gave %s, which is not of its pool %s", n.IPAM, got, s.Prefix)
		}

		if err := e.leases.Note(ctx, n, pool, got.Addr(), user); err != nil {
			e.returnTo(ctx, n, s.Pool, got.Addr())
			return got, err
		}
		return got, nil // with its own length: Calico's pool is everything, its addresses stand alone
	}
	return netip.Prefix{}, fmt.Errorf("take an address of network %s: %w", n.Name, errors.Join(errs...))
}

// managersMAC gives an endpoint its MAC address before it has addresses, where the network's manager wants to know it.
func (e *Engine) managersMAC(ctx context.Context, n *catalog.Network, ep *state.Endpoint) error {
	if n.IPAM == "" {
		return nil
	}

	a, err := e.manager(n)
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
