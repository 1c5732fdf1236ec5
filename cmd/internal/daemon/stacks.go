package daemon

import (
	"github.com/minictl/minictl/cmd/internal/services/imagegc"
	"github.com/minictl/minictl/cmd/internal/services/stack"
)

// newStacks returns the API's back end for stacks.
func (d *daemon) newStacks() *stack.Stacks {
	return &stack.Stacks{
		Log: d.log.With("component", "stacks"), Services: d.reporter(), Logs: taskLogs(d.cluster), Networks: d.host.Networks,
		Follow: d.retainer.Follow, LastDate: d.images.LastDate,
	}
}

// newRetainer returns who makes this host's images follow the stacks' releases.
func (d *daemon) newRetainer(local imagegc.Images) *imagegc.Keeper {
	return imagegc.New(imagegc.Config{
		Log: d.log.With("component", "images"), Store: d.cluster.Replica.Store(), Cluster: d.cluster.View, Peers: d.cluster.Peers,
		Images: local, Events: d.host.Events, Judge: d.needs.Judge, Users: d.host.Containers.ImageUsers,
	})
}
