package backends

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/balance"
)

// Balancer translates services' virtual IPs to task addresses in the network namespace at path; see netdriver/balance.
type Balancer interface {
	Set(ctx context.Context, path string, w balance.Spec) error
}

// parallelWrites is how many sandboxes are updated at once. The kernel mostly waits during an update.
const parallelWrites = 8

// UpdateNetworks updates the balancing rules of all local containers on some networks, and the proxy's routing table.
// It is cheap if nothing has changed.
func (bs *Backends) UpdateNetworks(ctx context.Context, networks []string) error {
	err := bs.Update(ctx, bs.containersOn(networks)...)
	return errors.Join(err, bs.cfg.UpdateProxy(ctx, networks))
}

// UpdateNeighbours updates the rules of the other local containers that are affected by a container's gaining or losing some endpoints.
func (bs *Backends) UpdateNeighbours(ctx context.Context, c *inventory.Container, endpoints []state.Endpoint) {
	var networks []string
	for _, ep := range endpoints {
		if slices.ContainsFunc(bs.cfg.Directory.On(ep.NetworkID), func(s directory.Service) bool { return s.Deployed }) {
			networks = append(networks, ep.NetworkID)
		}
	}
	if len(networks) == 0 {
		return
	}

	if err := bs.Update(ctx, bs.containersOn(networks)...); err != nil {
		bs.cfg.Log.Warn("write the rules of a container's neighbours", "container", c.ID, "err", err)
	}
}

func (bs *Backends) containersOn(networks []string) []*inventory.Container {
	return slices.DeleteFunc(bs.cfg.Containers.All(), func(c *inventory.Container) bool {
		return !slices.ContainsFunc(c.Status().Endpoints, func(ep state.Endpoint) bool { return slices.Contains(networks, ep.NetworkID) })
	})
}

// Update writes the balancing rules of some containers. Concurrent calls share one write for each container, because every replica
// that starts or ends changes the rules of all its neighbours.
func (bs *Backends) Update(ctx context.Context, containers ...*inventory.Container) error {
	failed := bs.updates.Do(containers, func(all [][]*inventory.Container) map[*inventory.Container]error {
		distinct := map[*inventory.Container]bool{}
		for _, c := range slices.Concat(all...) {
			distinct[c] = true
		}
		return bs.writeRules(context.WithoutCancel(ctx), slices.Collect(maps.Keys(distinct)))
	})

	var errs []error
	for _, c := range containers {
		errs = append(errs, failed[c])
	}
	return errors.Join(errs...)
}

// writeRules writes the balancing rules of some containers, and returns the error for each.
func (bs *Backends) writeRules(ctx context.Context, containers []*inventory.Container) map[*inventory.Container]error {
	on := map[string]*networkRules{} // by network ID
	errs := make([]error, len(containers))
	var g errgroup.Group
	g.SetLimit(parallelWrites)

	for i, c := range containers {
		spec, st := c.Spec(), c.Status()
		if st.SandboxPath == "" || spec.HostConfig.NetworkMode.IsContainer() {
			continue
		}

		ownService, _ := object.ServiceOf(&spec)
		desired := balance.Spec{Services: balance.Services{}, Sources: balance.Sources{}}
		for _, ep := range st.Endpoints {
			if ep.IsImplicit() || !ep.OnCluster() {
				continue
			}
			if on[ep.NetworkID] == nil {
				on[ep.NetworkID] = planRules(bs.cfg.Directory.On(ep.NetworkID), bs.endpointsOn(ep.NetworkID))
			}
			on[ep.NetworkID].addTo(desired, ownService)
			for _, own := range ep.Addresses() {
				delete(desired.Services, own.Addr()) // a replica that is being replaced still reaches itself
			}
		}

		addGatewayBridge(desired.Services, st.Endpoints)

		g.Go(func() error {
			if err := bs.cfg.Balancer.Set(ctx, st.SandboxPath, desired); !isSandboxGone(st.SandboxPath, err) {
				errs[i] = err
			}
			return nil
		})
	}

	_ = g.Wait() // errs has every error, not just the first

	failed := map[*inventory.Container]error{}
	for i, c := range containers {
		failed[c] = errs[i]
	}
	return failed
}

// addGatewayBridge leads a container's connections to the gateway bridge's address to its own gateway, if its endpoint on that bridge
// is hidden. The host's answers always seem to come from that gateway.
func addGatewayBridge(services balance.Services, endpoints []state.Endpoint) {
	hidden, carrier, _ := state.HiddenEndpoint(endpoints)
	if hidden.Gateway.IsValid() && carrier.Gateway.IsValid() {
		services[hidden.Gateway] = []netip.Addr{carrier.Gateway}
	}
	if hidden.Gateway6.IsValid() && carrier.Gateway6.IsValid() {
		services[hidden.Gateway6] = []netip.Addr{carrier.Gateway6}
	}
}

// isSandboxGone reports whether err means that a sandbox no longer exists, as after a reboot, and so needs no rules.
func isSandboxGone(sandbox string, err error) bool {
	if errors.Is(err, unix.EINVAL) { // a sandbox that is being removed is a plain file for a moment
		var st unix.Statfs_t
		return unix.Statfs(sandbox, &st) != nil || st.Type != unix.NSFS_MAGIC
	}

	var open *fs.PathError
	return errors.As(err, &open) && open.Path == sandbox && errors.Is(open, fs.ErrNotExist)
}

// endpointsOn returns the live endpoints of a network. Local ones are read from their containers, because their records are written
// only afterwards.
func (bs *Backends) endpointsOn(networkID string) (endpoints []cluster.Record) {
	self := bs.cfg.Cluster.Self().ID
	for _, r := range bs.cfg.Records.Records(networkID) {
		if r.Alive && r.Owner != self {
			endpoints = append(endpoints, r.Record)
		}
	}

	for _, c := range bs.cfg.Containers.Records() {
		for _, ep := range c.Status.Endpoints {
			if ep.NetworkID == networkID && !bs.cfg.InConflict(ep.ID) {
				r := ep.Record(networkID, c.Spec.ID, c.Spec.Name)
				r.ReplicaOf, _ = object.ServiceOf(&c.Spec)
				r.Service = c.Status.Serves.Record(networkID)
				endpoints = append(endpoints, r)
			}
		}
	}
	return endpoints
}
