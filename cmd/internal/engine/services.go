package engine

import (
	"context"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/netdriver"
)

// What the API of services has to know of the cluster; see control.Cluster.
var _ control.Cluster = (*Engine)(nil)

// ServiceNetworks calls look with all networks that can be named on this host. Services can be on overlays.
func (e *Engine) ServiceNetworks(ctx context.Context, look func(all []control.Network) error) error {
	return e.networks.Look(ctx, func(all []*catalog.Network) error {
		list := make([]control.Network, 0, len(all))
		for _, n := range all {
			list = append(list, forServices(n))
		}
		return look(list)
	})
}

func forServices(n *catalog.Network) control.Network {
	v := control.Network{Network: swarm.Network{
		ID: n.ID, Meta: swarm.Meta{Version: swarm.Version{Index: uint64(n.Rev)}, CreatedAt: n.Created, UpdatedAt: n.Created},
		Spec: swarm.NetworkSpec{
			Annotations: swarm.Annotations{Name: n.Name, Labels: n.Labels}, DriverConfiguration: &swarm.Driver{Name: n.Driver, Options: n.Options},
			IPv6Enabled: n.EnableIPv6, Internal: n.Internal, Attachable: n.Attachable, Scope: catalog.ScopeLocal,
			IPAMOptions: &swarm.IPAMOptions{Driver: swarm.Driver{Name: n.IPAM}},
		},
		DriverState: swarm.Driver{Name: n.Driver, Options: n.Options},
	}}
	for _, s := range n.Subnets {
		v.Spec.IPAMOptions.Configs = append(v.Spec.IPAMOptions.Configs, swarm.IPAMConfig{Subnet: s.Prefix, Range: s.Range, Gateway: s.Gateway})
	}

	v.IPAMOptions = v.Spec.IPAMOptions
	if n.Global() {
		v.Spec.Scope = catalog.ScopeSwarm
		v.There = n.There()
		v.Global = n.Driver == netdriver.TypeOverlay
	}
	return v
}

// Deciding gives a context for questions to the cluster's store that ends when it is clear that nobody answers them.
func (e *Engine) Deciding(ctx context.Context) (context.Context, context.CancelFunc) {
	return e.cl.Deciding(ctx, cluster.Patient)
}

// Undecided words an error of a question to the store: who is missing, and what to do.
func (e *Engine) Undecided(what string, err error) error { return e.undecided(what, err) }

// Synced waits until the live hosts have what was just decided; who lags gets it later.
func (e *Engine) Synced(ctx context.Context) error { return e.synced(ctx) }

// Clustered tells whether this host is a member of a cluster that others may join.
func (e *Engine) Clustered() bool { return e.cl.Clustered() }

// Say lets those who listen to this host's events hear of one more.
func (e *Engine) Say(m events.Message) { e.events.Publish(m) }
