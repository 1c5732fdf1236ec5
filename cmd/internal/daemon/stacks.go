package daemon

import (
	"slices"

	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cmd/internal/services/stack"
	"github.com/minictl/minictl/cmd/internal/services/stack/limits"
)

// newStacks returns the API's back end for stacks.
func (d *daemon) newStacks() *stack.Stacks {
	return &stack.Stacks{
		Log: d.log.With("component", "stacks"), Services: d.reporter(), Logs: taskLogs(d.cluster), Networks: d.host.Networks,
		WaitForTags: d.imageGC.SyncTags, LatestTagTime: d.images.LastDate, Copier: d.snapshotCoordinator, IsImageLost: d.images.IsLost,
		Witnesses: d.witnesses, Peers: d.cluster.Peers, IsClockAhead: d.isClockAhead, Images: d.images,
		GiveNetwork: d.host.Networks.GiveToStack,
	}
}

// newStackLimits returns what keeps the stacks' limits in force on this host.
func (d *daemon) newStackLimits() limits.Host {
	return limits.Host{Log: d.log.With("component", "stacks"), Store: d.cluster.LocalStore.Steady(), Cgroups: d.host.Engine.StackCgroups}
}

// witnesses returns the IDs of the members that only vote.
func (d *daemon) witnesses() (ids []string) {
	for _, member := range d.cluster.View.Members() {
		if member.Witness {
			ids = append(ids, string(member.ID))
		}
	}
	return ids
}

// isClockAhead reports whether this host's clock is ahead of other hosts', or has just jumped forward.
func (d *daemon) isClockAhead() bool {
	view := d.host.Quorum.View()
	return slices.ContainsFunc(view.Status.Clocks, func(fault clocks.Fault) bool {
		return fault.Ahead > 0 && slices.Contains(fault.Hosts, view.Self.Name)
	})
}
