// Package hostaccess decides which overlays the host itself is on: those with one interface, while a container on the network or of
// the network's project runs here. Package netdriver/hostlink does the work.
package hostaccess

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/batch"
	"github.com/minictl/minictl/netdriver/hostlink"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/wait"
)

// Kernel is a [hostlink.Host].
type Kernel interface {
	Set(ctx context.Context, spec hostlink.Spec) ([]hostlink.Conflict, error)
	TryUpdate(ctx context.Context, networks []hostlink.Network) bool
	EndStaleFlows(ctx context.Context) error
	IsOnNetworks() bool
}

// Cluster lists the hosts.
type Cluster interface {
	Members() []cluster.Member
}

// Config holds the dependencies of an [Access].
type Config struct {
	Log     *slog.Logger
	Store   store.Store
	Cluster Cluster
	Kernel  Kernel // nil on a host that runs no containers
	// Routes returns this host's routed prefixes, gateways and name servers.
	Routes func() ([]netip.Prefix, error)
	// ProviderNetworks returns the private networks that this host is probably in. Its default route may lead to most of one.
	ProviderNetworks func() []netip.Prefix
	// IsSettled is false while an upgrade may still go back. Recheck must be called when that ends.
	IsSettled func() bool
}

// Access keeps the host on its containers' networks.
type Access struct {
	cfg      Config
	recheck  wait.Wakeup
	endFlows wait.Wakeup
	changes  batch.Queue[change, error]

	mu         sync.Mutex
	containers map[string]user // by ID: those that run or are starting
	isRestored bool
	applied    []hostlink.Network // the last that the kernel was given
	hasFailed  bool               // the kernel may differ from applied
	conflicts  []hostlink.Conflict
}

// user is what a container asks of the host.
type user struct {
	project   string
	networks  []string // IDs
	endpoints []state.Endpoint
}

// change is a container's new request. user is nil if the container asks nothing.
type change struct {
	containerID string
	user        *user
}

// New returns an Access that changes nothing until Restored.
func New(cfg Config) *Access {
	return &Access{cfg: cfg, recheck: wait.NewWakeup(), endFlows: wait.NewWakeup(), containers: map[string]user{}}
}

// Prepare gives the host the gateway addresses that a starting container may listen on or publish ports on. That includes its
// project's networks, because a service on the host's network may be the first to start.
func (a *Access) Prepare(ctx context.Context, spec *container.Spec, networkIDs []string) error {
	return a.set(ctx, spec, user{networks: networkIDs})
}

// Update lets the host reach a container's endpoints.
func (a *Access) Update(ctx context.Context, spec *container.Spec, endpoints []state.Endpoint) error {
	var u user
	for _, ep := range endpoints {
		if ep.OnCluster() {
			u.networks = append(u.networks, ep.NetworkID)
		}
		if !ep.Connecting {
			u.endpoints = append(u.endpoints, ep)
		}
	}
	return a.set(ctx, spec, u)
}

func (a *Access) set(ctx context.Context, spec *container.Spec, u user) error {
	if spec.Config != nil {
		u.project = spec.Config.Labels[api.LabelStack]
	}
	if u.project == "" && len(u.networks) == 0 {
		a.Remove(ctx, spec.ID)
		return nil
	}
	return a.change(ctx, change{spec.ID, &u})
}

// Remove undoes Prepare and Update.
func (a *Access) Remove(ctx context.Context, containerID string) {
	a.logError(ctx, a.change(ctx, change{containerID: containerID}))
}

// change applies a change, together with those of the containers that start or end at the same time.
func (a *Access) change(ctx context.Context, c change) error {
	return a.changes.Do(c, func(all []change) error {
		a.mu.Lock()
		defer a.mu.Unlock()

		hasChanged := false
		for _, c := range all {
			if c.user != nil {
				a.containers[c.containerID] = *c.user
				hasChanged = true
			} else if _, isKnown := a.containers[c.containerID]; isKnown {
				delete(a.containers, c.containerID)
				hasChanged = true
			}
		}
		if !hasChanged {
			return nil
		}
		return a.apply(context.WithoutCancel(ctx), false) // the other callers depend on it
	})
}

// Restored says that Update has been called for every container that an earlier daemon left running.
func (a *Access) Restored(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isRestored, a.hasFailed = true, true // the earlier daemon may have left anything
	a.logError(ctx, a.apply(ctx, true))
}

// Repair compares the kernel with the desired state, and the networks with the host's routes.
func (a *Access) Repair(ctx context.Context) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.logError(ctx, a.apply(ctx, true))
}

// Recheck has Run call Repair. It does not block.
func (a *Access) Recheck() { a.recheck.Send() }

// Run serves Recheck, and ends the flows that a change has outdated, until ctx ends.
func (a *Access) Run(ctx context.Context) {
	for a.cfg.Kernel != nil {
		select {
		case <-a.recheck:
			a.Repair(ctx)
		case <-a.endFlows:
			a.logError(ctx, a.cfg.Kernel.EndStaleFlows(ctx))
		case <-ctx.Done():
			return
		}
	}
}

// Conflicts returns the networks that the host stays off.
func (a *Access) Conflicts() []hostlink.Conflict {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.conflicts
}

// apply gives the kernel the desired state if that has changed, or with recheck. a.mu must be held.
func (a *Access) apply(ctx context.Context, recheck bool) error {
	if !a.isRestored || a.cfg.Kernel == nil {
		return nil
	}

	if !a.cfg.IsSettled() && !a.cfg.Kernel.IsOnNetworks() { // the previous release might neither guard nor remove the devices
		return nil
	}

	networks, err := a.desired(ctx)
	if err != nil {
		return err
	}
	isUnchanged := !a.hasFailed && reflect.DeepEqual(networks, a.applied)
	if isUnchanged && (!recheck || len(networks) == 0) {
		return nil
	}
	if !recheck && !a.hasFailed && a.cfg.Kernel.TryUpdate(ctx, networks) {
		a.applied = networks
		a.endFlows.Send()
		return nil
	}

	reserved, err := a.reserved()
	if err != nil {
		return err
	}
	conflicts, err := a.cfg.Kernel.Set(ctx, hostlink.Spec{Networks: networks, Reserved: reserved})
	for _, c := range conflicts {
		if !slices.Contains(a.conflicts, c) {
			a.cfg.Log.Warn("the host stays off a network that overlaps one of its routes", "network", c.Network, "route", c.Route)
		}
	}
	a.applied, a.hasFailed, a.conflicts = networks, err != nil, conflicts
	a.endFlows.Send()
	return err
}

// desired returns the networks that the host should be on, the oldest first. a.mu must be held.
func (a *Access) desired(ctx context.Context) (networks []hostlink.Network, err error) {
	if len(a.containers) == 0 {
		return nil, nil
	}
	all, _, err := catalog.Read(ctx, a.cfg.Store, catalog.KeyNetwork, false)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b *catalog.Network) int { return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID)) })

	ids := slices.Sorted(maps.Keys(a.containers))
	for _, n := range all {
		if !n.HasOneInterface() {
			continue
		}

		network, isUsed := hostlink.Network{Network: n.ForDriver()}, false
		for _, id := range ids {
			u := a.containers[id]
			isOfProject := u.project != "" && u.project == n.Labels[api.LabelStack]
			isUsed = isUsed || isOfProject || slices.Contains(u.networks, n.ID)
			if e, exists := endpointOn(n.ID, u.endpoints); exists {
				network.Endpoints = append(network.Endpoints, e)
			}
		}
		if isUsed {
			networks = append(networks, network)
		}
	}
	return networks, nil
}

// endpointOn returns a container's endpoint on a network.
func endpointOn(networkID string, endpoints []state.Endpoint) (e hostlink.Endpoint, exists bool) {
	for _, ep := range endpoints {
		switch networkID {
		case ep.NetworkID:
			e.Endpoint, exists = ep.ForDriver(), true
		case ep.Carrier:
			e.Hidden = ep.ForDriver()
			e.Hidden.Gateway, e.Hidden.Gateway6 = ep.Gateway, ep.Gateway6
		}
	}
	return e, exists
}

// reserved returns the addresses that the host needs: its name servers, its next hops, the other hosts and its private networks.
func (a *Access) reserved() ([]netip.Prefix, error) {
	routes, err := a.cfg.Routes()
	reserved := slices.DeleteFunc(routes, func(p netip.Prefix) bool { return !p.IsSingleIP() })
	for _, m := range a.cfg.Cluster.Members() {
		for _, address := range []netip.Addr{m.Addr.Addr(), m.DataPath} {
			if address.IsValid() {
				reserved = append(reserved, netip.PrefixFrom(address, address.BitLen()))
			}
		}
	}
	return append(reserved, a.cfg.ProviderNetworks()...), err
}

func (a *Access) logError(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		a.cfg.Log.Error("keep the host on its containers' networks", "err", err)
	}
}
