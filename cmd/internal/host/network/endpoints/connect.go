package endpoints

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// NetworkConnect connects a container to a network. On return, a running container has the endpoint, and every live
// host has the endpoint's record. A stopped container gets the endpoint at its next start.
func (e *Endpoints) NetworkConnect(ctx context.Context, ref string, req network.ConnectRequest) (err error) {
	n, err := e.cfg.Catalog.Find(ctx, ref)
	if err != nil {
		return err
	}

	c, err := e.cfg.Containers.Find(req.Container)
	if err != nil {
		return err
	}

	set := cmp.Or(req.EndpointConfig, &network.EndpointSettings{})
	if err := checkEndpointSettings(n.Name, set); err != nil {
		return err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	if err := mayChange(c, req.Container); err != nil {
		return err
	}

	old := c.Spec()
	if err := cmp.Or(checkConnect(&old, n), checkEdge(&old, n)); err != nil {
		return err
	}

	if err := e.cfg.Admit(ctx, n, old.Name); err != nil {
		return err
	}

	key, connected := e.keyOf(ctx, &old, n)
	running := c.Status().Running()
	if connected && running && n.Driver == netdriver.TypeOverlay {
		return apierror.Conflict("%s is already attached to network %s", old.Name, n.Name)
	}
	if connected && running {
		return apierror.Forbidden("endpoint with name %s already exists in network %s", old.Name, n.Name)
	}

	next := old
	key = cmp.Or(key, n.Name)
	if !connected && old.Networks[key] != nil { // another network of the same name
		key = n.ID
	}
	next.Networks, next.NetworkOrder = maps.Clone(old.Networks), slices.Clone(old.NetworkOrder)
	if next.Networks == nil {
		next.Networks = map[string]*network.EndpointSettings{}
	}

	next.Networks[key] = set
	catalog.Pin(&next, key, n)
	if !connected {
		next.NetworkOrder = append(next.NetworkOrder, key)
	}
	return e.changeNetworks(ctx, c, &old, &next, running, func(u *undo.Steps) error { return e.cfg.Leases.Request(ctx, &next, key, u) })
}

// mayChange refuses a container that is being removed. c.Op must be held.
func mayChange(c *inventory.Container, ref string) error {
	st := c.Status().State
	switch {
	case c.Removed():
		return apierror.NoSuchContainer(ref)
	case st == mobycontainer.StateRemoving || st == mobycontainer.StateDead:
		return apierror.Conflict("container %s is marked for removal and cannot be connected to or disconnected from the network", c.ID)
	}
	return nil
}

// checkConnect refuses, in docker's words, a container that shares a network stack or has none.
func checkConnect(s *container.Spec, n *catalog.Network) error {
	mode := s.HostConfig.NetworkMode
	switch {
	case mode.IsContainer():
		return apierror.Invalid("container sharing network namespace with another container or host cannot be connected to any other network")
	case n.Driver == netdriver.TypeHost:
		return apierror.Invalid("cannot connect container to host network - container must be created in host network mode")
	case mode.IsHost():
		return apierror.Invalid("container sharing network namespace with another container or host cannot be connected to any other network")
	case mode.IsNone() || n.Driver == netdriver.TypeNull:
		return apierror.Invalid("container cannot be connected to multiple networks with one of the networks in private (none) mode")
	}
	return nil
}

// keyOf returns a network's key in a container's spec. The user may have given its name or its ID.
func (e *Endpoints) keyOf(ctx context.Context, s *container.Spec, n *catalog.Network) (key string, ok bool) {
	all, err := e.cfg.Catalog.All(ctx)
	if err != nil {
		return "", false
	}
	for key := range s.Networks {
		if o, err := catalog.PickFor(all, s, key); err == nil && o.ID == n.ID {
			return key, true
		}
	}
	return "", false
}

// changeNetworks replaces the networks in a container's spec, and applies the change if it is running.
// prepare reserves the new static addresses. On error nothing has changed. c.Op must be held.
func (e *Endpoints) changeNetworks(
	ctx context.Context, c *inventory.Container, old, next *container.Spec, running bool, prepare func(*undo.Steps) error,
) (err error) {
	var u undo.Steps
	defer func() {
		if err != nil {
			u.Run(ctx)
		}
	}()

	if err := prepare(&u); err != nil {
		return err
	}
	u.Add(func(context.Context) { _ = e.saveNetworks(c, old) })

	if err := errors.Join(e.saveNetworks(c, next), failpoint.Step("rewish")); err != nil {
		return err
	}

	if running {
		if err := e.reconcile(ctx, c); err != nil {
			return err
		}
	}

	for key, set := range old.Networks { // release static addresses that are no longer requested
		for _, a := range container.StaticAddresses(set) {
			if slices.Contains(container.StaticAddresses(next.Networks[key]), a) {
				continue
			}
			if n, err := e.cfg.Catalog.FindFor(ctx, old, key); err == nil {
				e.cfg.Leases.DropRequest(ctx, n, a, c.ID)
			}
		}
	}
	return nil
}

// saveNetworks stores the networks of s in the container's spec.
func (e *Endpoints) saveNetworks(c *inventory.Container, s *container.Spec) error {
	c.EditSpec(func(to *container.Spec) {
		to.Networks, to.NetworkOrder, to.NetworkScopes, to.Edge = s.Networks, s.NetworkOrder, s.NetworkScopes, s.Edge
	})
	if err := c.Save(); err != nil {
		return fmt.Errorf("keep container's networks: %w", err)
	}
	return nil
}

// NetworkDisconnect removes an endpoint, also from a network that is gone. With force it also removes one whose container is gone.
func (e *Endpoints) NetworkDisconnect(ctx context.Context, ref string, req network.DisconnectRequest) error {
	c, err := e.cfg.Containers.Find(req.Container)
	if err != nil {
		n, networkErr := e.cfg.Catalog.Find(ctx, ref)
		if errdefs.IsNotFound(err) && req.Force && networkErr == nil {
			return e.disconnectGone(ctx, n, req.Container)
		}
		return cmp.Or(networkErr, err)
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	if err := mayChange(c, req.Container); err != nil {
		return err
	}

	old := c.Spec()
	key, n, err := e.findConnected(ctx, &old, ref)
	if err != nil {
		return err
	}

	next := old
	next.Networks, next.NetworkOrder = maps.Clone(old.Networks), slices.Clone(old.NetworkOrder)
	next.NetworkScopes = maps.Clone(old.NetworkScopes)
	delete(next.Networks, key)
	delete(next.NetworkScopes, key)
	next.NetworkOrder = slices.DeleteFunc(next.NetworkOrder, func(k string) bool { return k == key })
	running := c.Status().Running()
	if err := e.changeNetworks(ctx, c, &old, &next, running, func(*undo.Steps) error { return nil }); err != nil {
		return err
	}
	if !running && n != nil {
		e.cfg.Networks.Events.PublishEndpoint(n, events.ActionDisconnect, c.ID)
	}
	return nil
}

// findConnected returns the key of one of a container's networks, and the network, which is nil if it has been removed.
func (e *Endpoints) findConnected(ctx context.Context, s *container.Spec, ref string) (key string, n *catalog.Network, err error) {
	i := slices.IndexFunc(s.NetworkOrder, func(key string) bool {
		return key == ref || s.Networks[key] != nil && s.Networks[key].NetworkID == ref
	})
	if i >= 0 {
		n, err = e.cfg.Catalog.FindFor(ctx, s, s.NetworkOrder[i])
		if errdefs.IsNotFound(err) {
			return s.NetworkOrder[i], nil, nil
		}
		return s.NetworkOrder[i], n, err
	}

	if n, err = e.cfg.Catalog.Find(ctx, ref); err != nil {
		return "", nil, err
	}
	if s.HostConfig.NetworkMode.IsHost() && n.Driver == netdriver.TypeHost {
		return "", nil, apierror.Invalid("container cannot be disconnected from host network or connected to host network")
	}
	key, isConnected := e.keyOf(ctx, s, n)
	if !isConnected {
		return "", nil, apierror.Conflict("container %s is not connected to the network %s", s.ID, n.Name)
	}
	return key, n, nil
}

// disconnectGone removes the lease and the record that a vanished container left on a network.
// A container on another live host has not vanished.
func (e *Endpoints) disconnectGone(ctx context.Context, n *catalog.Network, ref string) error {
	const shortIDLen = 12
	fits := func(id, name string) bool {
		return name == strings.TrimPrefix(ref, "/") || id == ref || len(ref) >= shortIDLen && strings.HasPrefix(id, ref)
	}

	missing := apierror.NoSuchContainer(ref)
	if !n.Global() {
		return missing // a local network's endpoints are derived from the containers
	}

	found, err := e.cfg.Leases.FreeGone(ctx, n, ref, fits)
	if err != nil {
		return err
	}

	var stale []string
	for _, r := range e.cfg.Announcer.Own() {
		if r.Network == n.ID && fits(r.Container, r.Name) {
			stale = append(stale, r.ID)
		}
	}
	if !found && len(stale) == 0 {
		return missing
	}

	e.cfg.Announcer.Publish(ctx, nil, stale)
	e.cfg.Networks.Events.PublishEndpoint(n, events.ActionDisconnect, ref)
	return nil
}

// Renamed saves a renamed container, and makes its new name resolve on every host. c.Op must be held.
func (e *Endpoints) Renamed(ctx context.Context, c *inventory.Container, old string) {
	spec := c.Spec()
	e.cfg.Ports.Rename(old, spec.Name)
	c.Update(func(s *state.Status) {
		for i := range s.Endpoints {
			if ep := &s.Endpoints[i]; !ep.Edge {
				ep.Names = discovery.Of(&spec, spec.Networks[ep.Key])
			}
		}
	})
	e.cfg.Announcer.Republish(ctx, c)
}
