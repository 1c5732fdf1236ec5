package networks

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
)

// lateEnd is how long a task may take to end beyond its grace period.
const lateEnd = 5 * time.Second

// leftByServices refuses to remove a network that services use, or waits until their last tasks have left.
// The returned condition holds while no service is created.
func (ns *Networks) leftByServices(ctx context.Context, n *catalog.Network) (store.Cond, error) {
	names, _, err := store.Get(ctx, ns.cfg.Store, object.KeyNames, true)
	if err == nil {
		err = awaitTasks(ctx, ns.cfg.Store, n.ID)
	}
	if errdefs.IsInvalidArgument(err) { // a refusal, in docker's words
		return store.Cond{}, err
	}
	if err != nil {
		return store.Cond{}, ns.cfg.Quorum.Explain("remove network "+n.Name, err)
	}
	return store.Cond{Key: object.KeyNames, Rev: names.Rev}, nil
}

// awaitTasks returns when no task is left on a network.
// It waits for tasks that are shutting down, because docker stack rm removes networks right after their services.
func awaitTasks(ctx context.Context, s store.Store, network string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	ending, err := usersOf(ctx, s, network, true)
	if ending == nil || err != nil {
		return err
	}

	changes, err := s.Watch(ctx, object.PrefixTasks)
	if err != nil {
		return err
	}

	limit := time.After(ending.Grace() + lateEnd)
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-limit:
			return keptBy(network, "task", ending.ID)
		case _, open := <-changes:
			if !open {
				return store.ErrClosed
			}
		}
		if ending, err = usersOf(ctx, s, network, false); ending == nil || err != nil {
			return err
		}
	}
}

// usersOf refuses a network that a service or a wanted task uses. Otherwise it returns a task that is still shutting down, or
// nil.
func usersOf(ctx context.Context, s store.Store, network string, fresh bool) (ending *object.Task, err error) {
	on := func(t *swarm.TaskSpec) bool {
		return slices.ContainsFunc(t.Networks, func(a swarm.NetworkAttachmentConfig) bool { return a.Target == network })
	}

	services, err := object.Services(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	there := map[string]bool{}
	for _, v := range services {
		there[v.ID] = true
		if on(&v.Spec.TaskTemplate) {
			return nil, keptBy(network, "service", v.ID)
		}
	}

	tasks, err := object.Tasks(ctx, s, fresh)
	if err != nil {
		return nil, err
	}

	for _, t := range tasks {
		switch {
		case !on(&t.Spec) || t.Ended():
		case t.Wanted() && there[t.Service]:
			return nil, keptBy(network, "task", t.ID)
		default:
			ending = t
		}
	}
	return ending, nil
}

// hasServices reports whether services or tasks use a network, by this host's copy of the store.
func (ns *Networks) hasServices(ctx context.Context, n *catalog.Network) bool {
	if !n.Global() {
		return false
	}
	ending, err := usersOf(ctx, ns.cfg.Store, n.ID, false)
	return ending != nil || err != nil
}

func keptBy(network, noun, id string) error {
	return apierror.Invalid("rpc error: code = FailedPrecondition desc = network %s is in use by %s %s", network, noun, id)
}

// ServiceNetworks calls look with all networks known on this host. Services can use the overlays among them.
func (ns *Networks) ServiceNetworks(ctx context.Context, look func(all []object.Network) error) error {
	return ns.cfg.Catalog.Look(ctx, func(all []*catalog.Network) error {
		list := make([]object.Network, 0, len(all))
		for _, n := range all {
			list = append(list, forServices(n))
		}
		return look(list)
	})
}

func forServices(n *catalog.Network) object.Network {
	v := object.Network{Network: swarm.Network{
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
		v.Unchanged = n.Unchanged()
		v.Global = n.Driver == netdriver.TypeOverlay
	}
	return v
}
