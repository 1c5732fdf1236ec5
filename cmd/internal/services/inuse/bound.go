package inuse

import (
	"context"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume"
)

// callBound asks a manager for the names of the services that are bound to a volume of the caller.
var callBound = rpc.Call[volume.Instance, []string]{Name: "needs/bound", Callers: rpc.Members, Idempotent: true, MaxResponse: 64 << 10}

// CheckUnbound returns an error if an existing service is bound to a volume of this host.
//
// Without an answer from the leader's state, this host's own store decides, which has the bindings to its volumes. Removing a volume
// may be how a user gets a full disk, and with it the leader, back.
func (c *Checker) CheckUnbound(ctx context.Context, instance volume.Instance) error {
	services, isKnown := c.askManagersForBound(ctx, instance)
	if !isKnown {
		services, _ = c.findBound(ctx, c.Cluster.Self().ID, instance, store.ReadLocal)
	}
	if len(services) == 0 {
		return nil
	}
	return apierror.Conflict("remove %s: volume is in use - on %s it has the current data of %s. To delete that data, first run:\n"+
		"    minictl service rm %s", instance.Name, c.Cluster.Self().Name, strings.Join(services, ", "), strings.Join(services, " "))
}

func (c *Checker) askManagersForBound(ctx context.Context, instance volume.Instance) (services []string, isKnown bool) {
	if !c.HasLeader() {
		return nil, false
	}
	services, err := askManagers(ctx, c, callBound, instance, func(ctx context.Context, instance volume.Instance) ([]string, error) {
		return c.findBound(ctx, c.Cluster.Self().ID, instance, store.ReadFromLeader)
	})
	return services, err == nil
}

func (c *Checker) serveBound(ctx context.Context, instance volume.Instance) ([]string, error) {
	return c.findBound(ctx, rpc.Peer(ctx), instance, store.ReadFromLeader)
}

// findBound looks for the services in this host's store. With fresh, the store first catches up with the leader.
func (c *Checker) findBound(ctx context.Context, caller cluster.NodeID, instance volume.Instance, fresh bool) ([]string, error) {
	bindings, err := object.Bindings(ctx, c.Store, fresh)
	if err != nil || len(bindings) == 0 {
		return nil, err
	}
	services, err := object.Services(ctx, c.Store, fresh)
	if err != nil {
		return nil, err
	}
	if c.Cluster.Self().IsWorker() {
		assumeMounted(services, instance.Name)
	}

	state := volumebinding.State{Services: services, Bindings: bindings}
	if node, err := c.Node(ctx, string(caller)); err == nil { // it matters only for a global service's constraints
		state.Nodes = []object.Node{{Node: node}}
	}
	return volumebinding.New(state).UsersOf(instance), nil
}

// assumeMounted lets the bindings alone decide. A worker's store lacks the mounts of a service that does not run on the worker.
func assumeMounted(services []*object.Service, name string) {
	for _, service := range services {
		if spec := service.Spec.TaskTemplate.ContainerSpec; spec != nil {
			spec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: name}}
		}
	}
}
