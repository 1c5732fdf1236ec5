package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/antispoof"
	"github.com/minictl/minictl/netdriver/ipam"
)

// holder returns the pseudo container ID in the leases and the record of this host's ingress endpoint.
func (in *Ingress) holder() string { return "ingress-" + string(in.cfg.Cluster.Self().ID) }

// findNetwork returns the ingress network, or errdefs.ErrNotFound.
func (in *Ingress) findNetwork(ctx context.Context, fresh bool) (*catalog.Network, error) {
	all, _, err := catalog.Read(ctx, in.cfg.Store, catalog.KeyNetwork, fresh)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(n *catalog.Network) bool { return n.Ingress }); i >= 0 {
		return all[i], nil
	}
	return nil, apierror.NotFound("network %s not found", catalog.IngressName)
}

// networkRemoved reports whether the cluster has no ingress network. The leader must confirm that, since this host's copy of the
// store may still be empty.
func (in *Ingress) networkRemoved(ctx context.Context) (bool, error) {
	_, err := in.findNetwork(ctx, false)
	if errdefs.IsNotFound(err) {
		_, err = in.findNetwork(ctx, true)
	}
	if errdefs.IsNotFound(err) {
		return true, nil
	}
	return false, err
}

// networkWait bounds the wait for another host to create the ingress network.
const networkWait = 5 * time.Second

var errNoNetwork = errdefs.ErrUnavailable.WithMessage("no manager has created the network " + catalog.IngressName + " yet")

var errNoPorts = errors.New("no service publishes a port")

// creator returns the host that creates the ingress network: the leader or, if that is a witness or there is none, the first manager.
func creator(members []cluster.Member) cluster.NodeID {
	able := slices.DeleteFunc(cluster.Hosts(members), func(m cluster.Member) bool { return m.IsWorker() || !m.Alive() })
	if len(able) == 0 {
		return ""
	}
	return able[max(0, slices.IndexFunc(able, func(m cluster.Member) bool { return m.Leader }))].ID
}

// awaitNetwork waits for another host to create the ingress network. All hosts see the first published port at the same
// time, and would otherwise race to create it.
func (in *Ingress) awaitNetwork(ctx context.Context) error {
	if _, err := in.findNetwork(ctx, false); !errdefs.IsNotFound(err) {
		return err
	}

	wait, cancel := context.WithTimeout(ctx, networkWait)
	defer cancel()

	changes, err := in.cfg.Store.Watch(wait, catalog.KeyNetwork)
	if err != nil {
		return err
	}

	for range changes {
		if _, err := in.findNetwork(ctx, false); !errdefs.IsNotFound(err) {
			return err
		}
	}
	return errNoNetwork
}

// createNetwork creates the ingress network, unless another host is faster.
func (in *Ingress) createNetwork(ctx context.Context) (*catalog.Network, error) {
	// Since the caller looked, a user may have removed the last port and then the network.
	if wanted, err := in.servicePorts(ctx); err != nil || len(wanted) == 0 {
		return nil, cmp.Or(err, errNoPorts)
	}

	n := newNetwork(true)
	err := in.cfg.Networks.Global.Create(ctx, n)
	if errors.Is(err, netdriver.ErrNoRoomForIPv6) { // IPv6 is optional, since no user has asked for it
		n = newNetwork(false)
		err = in.cfg.Networks.Global.Create(ctx, n)
	}

	if errdefs.IsConflict(err) {
		other, ferr := in.findNetwork(ctx, true)
		if errdefs.IsNotFound(ferr) {
			return nil, fmt.Errorf("services' ports need a network called %s, and another one is called so: remove that one: %w",
				catalog.IngressName, err)
		}
		return other, ferr
	}
	if err != nil {
		return nil, err
	}

	in.cfg.Networks.Events.Publish(n, events.ActionCreate)
	return in.findNetwork(ctx, true)
}

// newNetwork returns the record of a new ingress network. Anti-spoofing is off, because hosts forward packets with the
// clients' source addresses. No container can join the network.
func newNetwork(ipv6 bool) *catalog.Network {
	return &catalog.Network{
		ID:         state.NewID(),
		Name:       catalog.IngressName,
		Created:    time.Now().UTC(),
		Scope:      catalog.ScopeGlobal,
		Driver:     netdriver.TypeOverlay,
		EnableIPv6: ipv6,
		Ingress:    true,
		Options:    map[string]string{antispoof.Option: "false"},
	}
}

// join gives this host an endpoint if it has none, and publishes it: other hosts drop packets from unknown sources.
func (in *Ingress) join(ctx context.Context) error {
	self := in.cfg.Cluster.Self()
	waits := self.IsWorker() || cmp.Or(creator(in.cfg.Cluster.Members()), self.ID) != self.ID
	if waits && in.away.Load() == 0 {
		// If the wait fails, a manager tries to create the network itself, which reveals the cause.
		if err := in.awaitNetwork(ctx); err != nil && self.IsWorker() {
			return err
		}
	}

	before := in.endpoint.Load()
	in.mu.Lock()
	err := in.createEndpoint(ctx)
	in.mu.Unlock() // before publishing: other hosts wait for this one in the same way
	if now := in.endpoint.Load(); err == nil && now != nil && now != before {
		in.cfg.Announcer.Publish(ctx, in.Record(), nil)
	}
	return err
}

// createEndpoint creates the endpoint. in.mu must be held.
func (in *Ingress) createEndpoint(ctx context.Context) (err error) {
	if in.away.Load() > 0 { // see Suspend
		return nil
	}

	n, err := in.findNetwork(ctx, false)
	if errdefs.IsNotFound(err) {
		n, err = in.createNetwork(ctx)
	}
	if err != nil {
		return err
	}

	if apart, err := in.keepApart(ctx, n); apart || err != nil {
		return err
	}

	if have := in.endpoint.Load(); have != nil {
		if have.NetworkID == n.ID {
			return nil
		}
		if err := in.leave(ctx); err != nil { // the endpoint is on an older ingress network, which was removed or is from before a recovery
			return err
		}
	}

	in.joining.Store(true)
	defer in.joining.Store(false)

	var u undo.Steps
	defer func() {
		if err != nil {
			u.Run(ctx)
		}
	}()

	ep := state.Endpoint{ID: state.NewID(), NetworkID: n.ID, NetworkName: n.Name, Driver: n.Driver, Interface: Link, Global: true}
	for _, pool := range ipam.Pools(n.Subnets) {
		a, err := in.cfg.Leases.Take(ctx, n, pool, netip.Addr{}, leases.User{Container: in.holder(), Name: endpointName, Endpoint: ep.ID})
		if err != nil {
			return fmt.Errorf("join network %s: %w", n.Name, err)
		}
		u.Add(func(ctx context.Context) { in.cfg.Leases.Release(ctx, n, a.Addr(), ep.ID) })
		if a.Addr().Is4() {
			ep.Address = a
		} else {
			ep.Address6 = a
		}
	}

	ep.MAC = ipam.MAC(ep.Addresses()[0].Addr()).String()
	if err := in.attach(ctx, n, &ep, &u); err != nil {
		return err
	}
	if err := in.cfg.State.Add(state.Ingress, string(state.Ingress), ep); err != nil {
		return err
	}

	in.endpoint.Store(&ep)
	in.setHidden(nil)
	return nil
}

func (in *Ingress) attach(ctx context.Context, n *catalog.Network, ep *state.Endpoint, u *undo.Steps) error {
	host, err := in.cfg.Mesh.Sandbox()
	if err != nil {
		return err
	}
	if err := in.cfg.Networks.Attachments.Join(ctx, n, ep, host, u); err != nil {
		return fmt.Errorf("join network %s: %w", n.Name, err)
	}
	return nil
}

// leave removes the endpoint, its routes and its rules. in.mu must be held.
func (in *Ingress) leave(ctx context.Context) error {
	ep := in.endpoint.Load()
	if ep == nil {
		return nil
	}

	in.joining.Store(true)
	defer in.joining.Store(false)

	if err := in.cfg.Mesh.Clear(ctx); err != nil {
		return err
	}

	in.cfg.Announcer.Publish(ctx, nil, []string{ep.ID})
	n := in.cfg.Networks.Reader.NetworkOf(ctx, *ep)
	in.cfg.Networks.Attachments.Leave(ctx, n, *ep)
	in.endpoint.Store(nil)
	in.cfg.Networks.Addresses.ReleaseAll(ctx, n, ep)
	return in.cfg.State.Delete(state.Ingress, string(state.Ingress))
}

// Restore takes over the endpoint that an earlier daemon created. It must run before unused kernel objects are swept.
func (in *Ingress) Restore(ctx context.Context) error {
	var errs []error
	err := state.Each(in.cfg.State, state.Ingress, func(ep state.Endpoint) {
		in.endpoint.Store(&ep)
		n := in.cfg.Networks.Reader.NetworkOf(ctx, ep)
		// The host has booted on another LAN; Run does the rest.
		if overlaps, _ := in.cfg.Networks.Routes.OverlapsOf(n); len(overlaps) > 0 {
			in.setHidden(&overlaps[0].Hidden)
			return
		}
		errs = append(errs, in.attach(ctx, n, &ep, nil))
	})
	if err = errors.Join(append(errs, err)...); err != nil || in.endpoint.Load() == nil {
		return err
	}

	if _, err := in.findNetwork(ctx, false); errdefs.IsNotFound(err) {
		_ = in.cfg.Catalog.Refresh(ctx) // the local copy of the store may lag
	}

	wanted, err := in.servicePorts(ctx)
	if err != nil {
		return err
	}
	return in.takePorts(ctx, wanted)
}

// Record returns this host's record, if it has an endpoint: its addresses, and how many tasks it has for each port.
func (in *Ingress) Record() []cluster.Record {
	ep := in.endpoint.Load()
	if ep == nil {
		return nil
	}
	r := ep.Record(ep.NetworkID, in.holder(), endpointName)
	r.Ports = in.portCounts()
	return []cluster.Record{r}
}
