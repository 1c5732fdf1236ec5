package daemon

import (
	"context"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/runtime/oomscore"
)

// runTasks runs the tasks that are assigned to this host.
func (d *daemon) runTasks(ctx context.Context, g *errgroup.Group) {
	cl, h := d.cluster, d.host
	cfg := agent.Config{
		Log:        d.log,
		Store:      cl.LocalStore.Store(),
		Node:       func() string { return string(cl.View.Self().ID) },
		Containers: containersOf(h),
		Images:     images.ForServices{Images: d.images},
		Volumes:    d.volumes.Inventory,
		Snapshots:  d.snapshotHost.NewestSnapshots,
		Room:       d.snapshotHost.Room,
		DiskFull:   func() bool { return d.diskUsage().IsFull() },
		Memory:     memoryInUse,
		OOMScores:  oomscore.OfHost(),
		Balancer:   h.Backends,
		Edge:       h.Endpoints,
		Ports:      h.Ingress,
		Probe:      d.hostProber().Probe,
		RunHook:    h.Engine.Execs.RunHook,
		AddAssets:  h.Engine.Creator.AddAssets,
		Crashes:    crashedContainers{h.Engine.Lifecycle, h.Engine.Logs, h.Engine.Inspector},
		LogArchive: h.Engine.Logs,
		ExitLog:    d.exits,
		Files:      d.taskFiles(),
		HasLeader:  func() bool { return cl.View.Status().HasLeader },
		Leaving:    func() bool { return cl.View.Self().Leaving },
		Refused:    func() bool { return cl.Peers.Refused() != "" },
		Removed:    cl.Peers.Removed,
		LeftOut:    cl.Peers.LeftOut,

		IsElecting:  func() bool { return !cl.LocalStore.HasLeader() && cl.LocalStore.LeaderExpected() },
		StoreIsFull: cl.LocalStore.IsFull,
		StackMemory: h.Engine.StackCgroups.LimitedMemory,
		RoomShare: func(containerID string) float64 {
			inUse, total := memoryInUse()
			return h.Engine.StackCgroups.RoomShare(containerID, total-inUse)
		},
		ProjectFiles: d.volumes.NewFileUpdater(h.Engine.Lifecycle),
		NetworkName:  d.networkName,
		Alive:        func(node string) bool { return cluster.StateOf(cl.View.Members(), node).Alive() },
	}
	g.Go(func() error {
		return d.whileHost(ctx, func(ctx context.Context) error {
			tasks := agent.New(cfg)
			d.agent.Store(tasks)
			return tasks.Run(ctx)
		})
	})
}

// startReplica implements engine.StartReplica.
func (d *daemon) startReplica(ctx context.Context, containerID string) (isHandled bool, err error) {
	if tasks := d.agent.Load(); tasks != nil {
		return tasks.StartContainer(ctx, containerID)
	}
	return false, nil
}

func (d *daemon) networkName(ctx context.Context, id string) (string, error) {
	n, err := d.host.Catalog.Find(ctx, id)
	if err != nil {
		return "", err
	}
	return n.Name, nil
}

// newInUse returns who says what a prune must spare. It works once the host is built.
func (d *daemon) newInUse() *inuse.Checker {
	cl := d.cluster
	return &inuse.Checker{
		Store: cl.LocalStore.Store(), Cluster: cl.View, Peers: cl.Peers,
		HasLeader: func() bool { return cl.View.Status().HasLeader },
		Node:      func(ctx context.Context, id string) (swarm.Node, error) { return d.host.Members.Node(ctx, id) },
		Explain:   func(what string, err error) error { return d.host.Quorum.Explain(what, err) },
	}
}

func memoryInUse() (inUse, total int64) {
	memory := overview.HostMemory()
	return int64(memory.Size - memory.Free), int64(memory.Size) //nolint:gosec // no host has that much
}
