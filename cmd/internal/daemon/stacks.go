package daemon

import (
	"github.com/minictl/minictl/cmd/internal/services/imagegc"
	"github.com/minictl/minictl/cmd/internal/services/stack"
)

// newStacks returns the API's back end for stacks.
func (d *daemon) newStacks() *stack.Stacks {
	return &stack.Stacks{
		Log: d.log.With("component", "stacks"), Services: d.reporter(), Logs: taskLogs(d.cluster), Networks: d.host.Networks,
		WaitForTags: d.imageGC.SyncTags, LatestTagTime: d.images.LastDate, Copier: d.snapshotCoordinator,
	}
}

// newImageGC returns who makes this host's images follow the stacks' releases.
func (d *daemon) newImageGC(local imagegc.Images) *imagegc.Collector {
	return imagegc.New(imagegc.Config{
		Log: d.log.With("component", "images"), Store: d.cluster.LocalStore.Store(), Cluster: d.cluster.View, Peers: d.cluster.Peers,
		Images: local, Events: d.host.Events, Evaluate: d.inUse.Evaluate, Users: d.host.Containers.ImageUsers,
	})
}
