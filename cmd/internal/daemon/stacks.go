package daemon

import (
	"github.com/minictl/minictl/cmd/internal/services/stack"
)

// newStacks returns the API's back end for stacks.
func (d *daemon) newStacks() *stack.Stacks {
	return &stack.Stacks{
		Log: d.log.With("component", "stacks"), Services: d.reporter(), Logs: taskLogs(d.cluster), Networks: d.host.Networks,
		WaitForTags: d.imageGC.SyncTags, LatestTagTime: d.images.LastDate, Copier: d.snapshotCoordinator, IsImageLost: d.images.IsLost,
		Witnesses: d.witnesses, Peers: d.cluster.Peers,
	}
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
