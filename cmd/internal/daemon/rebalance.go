package daemon

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/rebalance"
)

func (d *daemon) newRebalancePlanner(o *overview.Overview) *rebalance.Planner {
	return &rebalance.Planner{
		Store:       d.cluster.LocalStore.Store(),
		Nodes:       d.host.Members,
		CatchUp:     d.stacks.CatchUp,
		Memory:      func(ctx context.Context) map[string]rebalance.Memory { return memoryOf(o.Watch(ctx).Hosts) },
		VolumesOf:   d.mover.NodeVolumes,
		VolumesSize: d.snapshotCoordinator.VolumesSize,
	}
}

// memoryOf returns what is in use on the hosts that run containers and have just answered, by node ID.
func memoryOf(hosts []overview.Host) map[string]rebalance.Memory {
	all := map[string]rebalance.Memory{}
	for _, h := range hosts {
		if !h.Up() || h.Witness() || h.Report == nil || h.Silent != "" {
			continue
		}

		total := h.Report.Memory
		memory := rebalance.Memory{InUse: int64(total.Size - min(total.Free, total.Size)), ByTask: map[string]int64{}} //nolint:gosec // no host has that much
		for _, c := range h.Report.Containers {
			memory.ByTask[object.TaskOf(c.Task)] += int64(h.Report.Usage[c.ID].Memory) //nolint:gosec // likewise
		}
		all[h.ID] = memory
	}
	return all
}
