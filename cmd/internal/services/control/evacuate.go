package control

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
)

// NodeEvacuation says which replicas NodeEvacuate would move, and what work is under way.
func (c *Control) NodeEvacuation(ctx context.Context, ref string) (api.Evacuation, error) {
	host, err := c.Cluster.NodeInspect(ctx, ref)
	if err != nil {
		return api.Evacuation{}, err
	}
	hosts, err := c.Cluster.ServiceNodes(ctx)
	if err != nil {
		return api.Evacuation{}, err
	}
	view, err := object.ReadView(ctx, c.Store, store.ReadFromLeader)
	if err != nil {
		return api.Evacuation{}, c.Cluster.Explain("read services", err)
	}

	operations, err := object.ActiveOperations(ctx, c.Store)
	return orchestrate.PreviewEvacuation(orchestrate.State{
		Services: slices.Collect(maps.Values(view.Services)),
		Tasks:    slices.Collect(maps.Values(view.Tasks)),
		Bindings: slices.Collect(maps.Values(view.Bindings)),
		Holds:    slices.Collect(maps.Values(view.Holds)),
		Nodes:    view.Nodes(hosts),
		Now:      time.Now().UTC(),
		Stack:    func(name string) api.Stack { return object.LocalStack(ctx, c.Store, name) },

		Operations: operations,
		DependsOn:  object.LocalDependencies(ctx, c.Store),
	}, host.ID), err
}

// NodeEvacuate asks the leader to move those replicas off a host that can start elsewhere before they stop.
func (c *Control) NodeEvacuate(ctx context.Context, ref string) error {
	host, err := c.Cluster.NodeInspect(ctx, ref)
	if err != nil {
		return err
	}
	preview, err := c.NodeEvacuation(ctx, host.ID)
	if err != nil {
		return err
	}

	for _, hosted := range preview.Services {
		if hosted.Movable == 0 {
			continue
		}
		err := c.records().requestOfLeader(ctx, "move service "+hosted.Name, hosted.Name, func(s *object.Service) {
			s.Evacuate = host.ID
			s.Rebalance = false // it would move the replicas back
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ServiceMove asks the leader to bring one of a service's replicas to a node.
func (c *Control) ServiceMove(ctx context.Context, ref, nodeID string) error {
	return c.records().requestOfLeader(ctx, "move service "+ref, ref, func(s *object.Service) { s.MoveTo = nodeID })
}

// ReplaceStranded has the leader replace the replicas of a dead node, whatever their restart policy.
func (c *Control) ReplaceStranded(ctx context.Context, nodeID string) error {
	_, err := c.records().commit(ctx, "replace the replicas of a dead host", func(ctx context.Context, _ bool) (txn store.Txn, _ error) {
		tasks, err := taskKind.all(ctx, c.records(), store.ReadFromLeader)
		if err != nil {
			return txn, err
		}
		for _, t := range orchestrate.Stranded(tasks, nodeID) {
			if err := markDisplaced(&txn, t); err != nil {
				return txn, err
			}
		}
		return txn, nil
	})
	return err
}
