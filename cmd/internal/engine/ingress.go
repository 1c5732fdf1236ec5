package engine

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/guard"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/mesh"
)

const (
	// ingressName is what docker calls the network by which hosts hand each other connections to services' ports.
	ingressName = "ingress"
	// ingressLink is the host's own interface on it.
	ingressLink = "mc-ingress"
	// ingressEndpoint is how docker shows a host there.
	ingressEndpoint = "ingress-endpoint"
)

// Mesh is what the engine asks of netdriver/mesh.
type Mesh interface {
	// Sandbox is the host's own network namespace.
	Sandbox() (netdriver.Sandbox, error)
	Set(ctx context.Context, w mesh.Wish) error
	Clear(ctx context.Context) error
	Repair(ctx context.Context) (int, error)
}

// ingress is this host's part in the ports that all hosts have.
type ingress struct {
	endpoint atomic.Pointer[state.Endpoint] // of the host itself; nil: none yet
	joining  atomic.Bool                    // it is about to have one, or to have none
	wake     chan struct{}                  // portLoop looks now

	mu    sync.Mutex            // one change at a time
	ports map[openPort]heldPort // that this host holds, or would
}

// ingressHolder is what stands in a container's place where addresses and records name one.
func (e *Engine) ingressHolder() string { return "ingress-" + string(e.cl.Self().ID) }

// findIngress gives the network; errdefs.ErrNotFound if there is none yet.
func (e *Engine) findIngress(ctx context.Context, fresh bool) (*catalog.Network, error) {
	all, _, err := e.networks.Global(ctx, fresh)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(n *catalog.Network) bool { return n.Ingress }); i >= 0 {
		return all[i], nil
	}
	return nil, apierror.NotFound("network %s not found", ingressName)
}

// makeIngress makes the network, unless another host is faster. Hosts send on it what clients have sent them, with the
// clients' addresses, so that its ports are not guarded; no container is ever there.
func (e *Engine) makeIngress(ctx context.Context) (*catalog.Network, error) {
	n := &catalog.Network{
		ID: state.NewID(), Name: ingressName, Created: time.Now().UTC(), Scope: catalog.ScopeGlobal, Driver: netdriver.TypeOverlay, EnableIPv6: true, Ingress: true,
		Options: map[string]string{guard.Option: "false"},
	}
	err := e.createGlobal(ctx, n)
	if errdefs.IsConflict(err) {
		other, ferr := e.findIngress(ctx, true)
		if errdefs.IsNotFound(ferr) {
			return nil, fmt.Errorf("services' ports need a network called %s, and another one is called so: remove that one: %w", ingressName, err)
		}
		return other, ferr
	}
	if err != nil {
		return nil, err
	}

	e.networkEvent(n, events.ActionCreate)
	return e.findIngress(ctx, true)
}

// joinIngress makes this host an endpoint of the network, if it is none, and tells the others: what comes from a host that they do
// not know they throw away.
func (e *Engine) joinIngress(ctx context.Context) error {
	before := e.ingress.endpoint.Load()
	e.ingress.mu.Lock()
	err := e.enterIngress(ctx)
	e.ingress.mu.Unlock() // others wait for this host in the same way
	if err == nil && e.ingress.endpoint.Load() != before {
		e.publish(ctx, e.ingressRecord(), nil)
	}
	return err
}

// enterIngress makes the endpoint; e.ingress.mu is held.
func (e *Engine) enterIngress(ctx context.Context) (err error) {
	n, err := e.findIngress(ctx, false)
	if errdefs.IsNotFound(err) {
		n, err = e.makeIngress(ctx)
	}
	if err != nil {
		return err
	}

	if have := e.ingress.endpoint.Load(); have != nil {
		if have.NetworkID == n.ID {
			return nil
		}
		if err := e.leaveIngress(ctx); err != nil { // it was another one's, of before a takeover say
			return err
		}
	}

	e.ingress.joining.Store(true)
	defer e.ingress.joining.Store(false)

	var u undo.Steps
	defer func() {
		if err != nil {
			u.Run(ctx)
		}
	}()

	ep := state.Endpoint{ID: state.NewID(), NetworkID: n.ID, NetworkName: n.Name, Driver: n.Driver, Interface: ingressLink, Global: true}
	for _, pool := range ipam.Pools(n.Subnets) {
		a, err := e.leases.Take(ctx, n, pool, netip.Addr{}, leases.User{Container: e.ingressHolder(), Name: ingressEndpoint, Endpoint: ep.ID})
		if err != nil {
			return fmt.Errorf("join network %s: %w", n.Name, err)
		}
		u.Add(func(ctx context.Context) { e.leases.Release(ctx, n, a.Addr(), ep.ID) })
		if a.Addr().Is4() {
			ep.Address = a
		} else {
			ep.Address6 = a
		}
	}

	ep.MAC = ipam.MAC(ep.Addresses()[0].Addr()).String()
	if err := e.plugIngress(ctx, n, &ep, &u); err != nil {
		return err
	}
	if err := e.state.Add(state.Ingress, string(state.Ingress), ep); err != nil {
		return err
	}

	e.ingress.endpoint.Store(&ep)
	return nil
}

func (e *Engine) plugIngress(ctx context.Context, n *catalog.Network, ep *state.Endpoint, u *undo.Steps) error {
	host, err := e.cfg.Mesh.Sandbox()
	if err != nil {
		return err
	}
	if err := e.driverJoin(ctx, n, ep, host, u); err != nil {
		return fmt.Errorf("join network %s: %w", n.Name, err)
	}
	return nil
}

// leaveIngress ends all of this host's part. e.ingress.mu is held.
func (e *Engine) leaveIngress(ctx context.Context) error {
	ep := e.ingress.endpoint.Load()
	if ep == nil {
		return nil
	}

	e.ingress.joining.Store(true)
	defer e.ingress.joining.Store(false)

	if err := e.cfg.Mesh.Clear(ctx); err != nil {
		return err
	}

	e.publish(ctx, nil, []string{ep.ID})
	n := e.networkOf(ctx, *ep)
	e.driverLeave(ctx, n, *ep)
	e.ingress.endpoint.Store(nil)
	e.releaseAddresses(ctx, n, ep)
	return e.state.Delete(state.Ingress, string(state.Ingress))
}

// restoreIngress takes the endpoint up that an earlier daemon made, before anybody removes what nobody has.
func (e *Engine) restoreIngress(ctx context.Context) error {
	var errs []error
	err := state.Each(e.state, state.Ingress, func(ep state.Endpoint) {
		e.ingress.endpoint.Store(&ep)
		errs = append(errs, e.plugIngress(ctx, e.networkOf(ctx, ep), &ep, nil))
	})
	if err = errors.Join(append(errs, err)...); err != nil || e.ingress.endpoint.Load() == nil {
		return err
	}

	if _, err := e.findIngress(ctx, false); errdefs.IsNotFound(err) {
		_ = e.networks.Refresh(ctx) // as for containers' networks
	}

	wanted, err := e.servicePorts(ctx)
	if err != nil {
		return err
	}
	return e.takePorts(ctx, wanted)
}

// ingressRecord is what other hosts must know of this one: where it is on the network, and for which ports it has containers.
func (e *Engine) ingressRecord() []cluster.Record {
	ep := e.ingress.endpoint.Load()
	if ep == nil {
		return nil
	}
	r := cluster.Record{ID: ep.ID, Network: ep.NetworkID, Container: e.ingressHolder(), Name: ingressEndpoint, MAC: ep.MAC, Ports: e.portCounts()}
	if ep.Address.IsValid() {
		r.Address, r.PrefixLen = ep.Address.Addr(), ep.Address.Bits()
	}
	if ep.Address6.IsValid() {
		r.Address6, r.PrefixLen6 = ep.Address6.Addr(), ep.Address6.Bits()
	}
	return []cluster.Record{r}
}

// byIngress tells whether a route leads to other hosts by the network.
func (e *Engine) byIngress(to netip.Prefix) bool {
	ep := e.ingress.endpoint.Load()
	return ep != nil && (mesh.Doors.Contains(to.Addr()) ||
		slices.ContainsFunc(ep.Addresses(), func(p netip.Prefix) bool { return p.Contains(to.Addr()) }))
}
