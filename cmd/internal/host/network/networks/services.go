package networks

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
)

const (
	// lateEnd is the extra time that a task gets to stop, after one grace period for draining its connections and
	// another for stopping its process.
	lateEnd = 15 * time.Second
	// hostsAgain is how often awaitTasks checks whether the hosts of the remaining tasks have gone down.
	hostsAgain = time.Second
)

// leftByServices returns an error if a service uses the network, and otherwise waits for the network's remaining tasks
// to stop. The returned condition makes a transaction fail if a service is created in the meantime.
func (g *Global) leftByServices(ctx context.Context, n *catalog.Network) (store.Cond, error) {
	names, _, err := store.Get(ctx, g.store, object.KeyNames, true)
	var stuck *object.Task
	if err == nil {
		stuck, err = awaitTasks(ctx, g.store, n.ID, g.down)
	}
	if stuck != nil {
		err = apierror.Invalid("%s, which %s has not stopped yet: see minictl cluster status, and try again",
			keptBy(n.ID, "task", stuck.ID), cluster.NameOf(g.cluster.Members(), stuck.Node))
	}
	if errdefs.IsInvalidArgument(err) { // the network is in use; keep Docker's message
		return store.Cond{}, err
	}
	if err != nil {
		return store.Cond{}, g.quorum.Explain("remove network "+n.Name, err)
	}
	return store.Cond{Key: object.KeyNames, Rev: names.Rev}, nil
}

// checkNoPorts returns an error if a service publishes a port through the ingress network. The condition that
// leftByServices returns also detects ports that are published after this check.
func (g *Global) checkNoPorts(ctx context.Context) error {
	services, err := object.Services(ctx, g.store, true)
	if err != nil {
		return g.quorum.Explain("remove network "+catalog.IngressName, err)
	}

	everywhere := func(p api.ServicePort) bool { return p.PublishMode != swarm.PortConfigPublishModeHost }
	for _, s := range services {
		if slices.ContainsFunc(s.Endpoint.Ports, everywhere) {
			return apierror.Forbidden("ingress network cannot be removed because service %s depends on it: "+
				"remove its published ports first", s.Spec.Name)
		}
	}
	return nil
}

// down reports whether another host is down. A host where only the daemon has stopped counts as up, because its
// containers still use the network.
func (g *Global) down(node string) bool {
	return node != string(g.cluster.Self().ID) && !cluster.StateOf(g.cluster.Members(), node).HostUp()
}

// awaitTasks waits for a network's tasks to shut down, because docker stack rm removes networks right after their
// services. After a timeout, it returns one of the remaining tasks. Tasks on a host that is down are ignored: the host
// stops them when it returns.
func awaitTasks(ctx context.Context, s store.Store, network string, down func(node string) bool) (stuck *object.Task, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	changes, err := object.TaskKeys().Watch(ctx, s)
	if err != nil {
		return nil, err
	}

	began := time.Now()
	for fresh := true; ; fresh = false {
		ending, err := usersOf(ctx, s, network, fresh)
		ending = slices.DeleteFunc(ending, func(t *object.Task) bool { return down(t.Node) })
		if len(ending) == 0 {
			return nil, err
		}

		slowest := slices.MaxFunc(ending, func(a, b *object.Task) int { return cmp.Compare(a.Grace(), b.Grace()) })
		if time.Since(began) > 2*slowest.Grace()+lateEnd {
			return slowest, nil
		}

		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(hostsAgain):
		case _, open := <-changes:
			if !open {
				return nil, cmp.Or(ctx.Err(), store.ErrClosed)
			}
		}
	}
}

// usersOf returns an error if a service, or a task that should keep running, uses the network. Otherwise it returns the
// network's tasks that are shutting down.
func usersOf(ctx context.Context, s store.Store, network string, fresh bool) (ending []*object.Task, err error) {
	services, err := object.Services(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	there := map[string]bool{}
	for _, v := range services {
		there[v.ID] = true
		if attached(&v.Spec.TaskTemplate, network) {
			return nil, keptBy(network, "service", v.ID)
		}
	}

	tasks, err := object.Tasks(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	for _, t := range tasks {
		switch {
		case !attached(&t.Spec, network) || t.Ended():
		case t.Wanted() && there[t.Service]:
			return nil, keptBy(network, "task", t.DockerID())
		default:
			ending = append(ending, t)
		}
	}
	return ending, nil
}

func attached(t *swarm.TaskSpec, network string) bool {
	return slices.ContainsFunc(t.Networks, func(a swarm.NetworkAttachmentConfig) bool { return a.Target == network })
}

// hasServices reports whether services or tasks use a network, by this host's copy of the store.
func (g *Global) hasServices(ctx context.Context, n *catalog.Network) bool {
	if !n.InScope(catalog.ScopeSwarm) {
		return false
	}
	ending, err := usersOf(ctx, g.store, n.ID, false)
	return ending != nil || err != nil
}

// keptBy returns Docker's error for a network that a service or a task uses.
func keptBy(network, noun, id string) error {
	return apierror.Invalid("rpc error: code = FailedPrecondition desc = network %s is in use by %s %s", network, noun, id)
}

// ServiceNetworks calls look with all networks known on this host. Services can use the global and per-host networks among them.
func (rd *Reader) ServiceNetworks(ctx context.Context, look func(all []object.Network) error) error {
	return rd.catalog.Look(ctx, func(all []*catalog.Network) error {
		list := make([]object.Network, 0, len(all))
		for _, n := range all {
			list = append(list, forServices(n))
		}
		return look(list)
	})
}

// forServices converts a network record to the form that the service packages use.
func forServices(n *catalog.Network) object.Network {
	v := object.Network{Network: swarm.Network{
		ID: n.ID, Meta: swarm.Meta{Version: swarm.Version{Index: uint64(n.Rev)}, CreatedAt: n.Created, UpdatedAt: n.Created},
		Spec: swarm.NetworkSpec{
			Annotations: swarm.Annotations{Name: n.Name, Labels: n.Labels}, DriverConfiguration: &swarm.Driver{Name: n.Driver, Options: n.Options},
			IPv6Enabled: n.EnableIPv6, Internal: n.Internal, Attachable: n.Attachable, Ingress: n.Ingress, Scope: catalog.ScopeLocal,
			IPAMOptions: &swarm.IPAMOptions{Driver: swarm.Driver{Name: cmp.Or(n.IPAM, "default")}},
		},
		DriverState: swarm.Driver{Name: n.Driver, Options: n.Options},
	}}
	for _, s := range n.Subnets {
		v.Spec.IPAMOptions.Configs = append(v.Spec.IPAMOptions.Configs, swarm.IPAMConfig{Subnet: s.Prefix, Range: s.Range, Gateway: s.Gateway})
	}

	v.IPAMOptions = v.Spec.IPAMOptions
	v.Hubs = n.Hubs
	if n.ConfigFrom != "" {
		v.Spec.ConfigFrom = &network.ConfigReference{Network: n.ConfigFrom}
	}
	if n.InScope(catalog.ScopeSwarm) {
		v.PerHost = n.PerHost() && n.Rev != 0 // Rev is 0 if the cluster has already removed the network
		v.Spec.Scope = catalog.ScopeSwarm
		v.Unchanged = n.Unchanged()
		v.Global, v.Plugin = n.Global(), n.Global() && n.Driver != netdriver.TypeOverlay
	}
	return v
}
