package daemon

import (
	"context"
	"path/filepath"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/imagegc"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/ctrd/imagestore"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/wait"
)

// newImageGC returns the collector of this host's images and build cache.
func (d *daemon) newImageGC(local *imagestore.Store, transfers *imagestore.Transfers) *imagegc.Collector {
	disk := imagegc.Disk{
		Usage:     d.diskUsage,
		Threshold: d.cfg.DiskThreshold,
		RemoveContainer: func(ctx context.Context, id string) error {
			const force, volumes = false, false
			return d.host.Engine.Lifecycle.ContainerRemove(ctx, id, force, volumes)
		},
	}
	if d.builder != nil {
		disk.ShrinkBuildCache = d.builder.Shrink
	}

	collector := imagegc.New(imagegc.Config{
		Log: d.log.With("component", "images"), Store: d.cluster.LocalStore.Store(), Cluster: d.cluster.View, Peers: d.cluster.Peers,
		Images: local, Events: d.host.Events, Evaluate: d.inUse.Evaluate, Users: d.host.Containers.ImageUsers, Disk: disk,
	})
	// The image store calls this function when the pull of a service's image runs out of disk space.
	transfers.ReclaimWith(func(ctx context.Context) bool { return collector.ReclaimSpace(ctx).Deleted != "" })
	return collector
}

func (d *daemon) diskUsage() diskspace.Usage { return diskspace.At(d.cfg.DataRoot).Usage() }

func (d *daemon) diskHealth() overview.DiskHealth {
	return overview.DiskHealth{
		Usage:     d.diskUsage(),
		Threshold: d.cfg.DiskThreshold,
		FlushTime: d.cluster.LocalStore.FlushTime(),
		Reclaimed: d.imageGC.Reclaimed(),
	}
}

// listDiskUsers measures what takes space on the data root's disk. It leaves out the build cache, which only a running builder can measure.
func (d *daemon) listDiskUsers(ctx context.Context) (users []overview.DiskUser) {
	add := func(kind overview.DiskUserKind, sizes map[string]int64) {
		for name, size := range sizes {
			users = append(users, overview.DiskUser{Kind: kind, Name: name, Size: size})
		}
	}

	volumes, directories := d.volumes.UsageOn(d.cfg.DataRoot)
	add(overview.DiskUserVolume, volumes)
	add(overview.DiskUserDirectory, directories)
	for _, data := range d.host.System.DataUsage(ctx) {
		add(overview.DiskUserCopies, data.Volumes)
	}
	for _, log := range d.host.Engine.Logs.LogUsage(ctx) {
		users = append(users, overview.DiskUser{Kind: overview.DiskUserLog, Name: log.Container, Size: log.Size, Log: log})
	}

	// After an error, these count among the other files.
	containers, _ := d.host.Engine.Inspector.ContainerList(ctx, api.ListOptions{All: true, Size: true})
	for _, c := range containers {
		users = append(users, overview.DiskUser{Kind: overview.DiskUserContainer, Name: transfer.ContainerName(c), Size: c.SizeRw})
	}
	layers, _ := d.images.LayersSize(ctx)
	return append(users, overview.DiskUser{Kind: overview.DiskUserImages, Size: layers})
}

// measureStackDisks measures each stack's data, logs and writable layers on this host.
func (d *daemon) measureStackDisks(ctx context.Context) (map[string]overview.StackDisk, error) {
	ofStacks := api.ListOptions{All: true, Size: true, Filters: api.Filters{"label": {api.LabelStack: true}}}
	containers, err := d.host.Engine.Inspector.ContainerList(ctx, ofStacks)
	if err != nil {
		return nil, err
	}

	disks := map[string]overview.StackDisk{}
	add := func(stack string, size int64, isPartial bool) {
		sum := disks[stack]
		disks[stack] = overview.StackDisk{Size: sum.Size + uint64(max(size, 0)), IsPartial: sum.IsPartial || isPartial}
	}
	for _, c := range containers {
		if stack := c.Labels[api.LabelStack]; stack != "" {
			add(stack, c.SizeRw, c.SizeRw < 0)
		}
	}
	for stack, size := range d.host.Engine.Logs.StackLogUsage() {
		add(stack, size, false)
	}
	sizes, isPartial := d.volumes.StackUsage(d.cfg.DataRoot, containers)
	for stack, size := range sizes {
		add(stack, size, isPartial[stack])
	}
	return disks, nil
}

// storeError returns an error while a full disk keeps this host's copy of the store from being updated. It implements
// control.Config.StoreError.
func (d *daemon) storeError() error {
	if !d.cluster.LocalStore.IsFull() {
		return nil
	}
	return apierror.Unavailable("the disk of %s is full, so it does not follow the cluster: use another manager, "+
		"or free space there; minictl system df shows what takes it", d.cluster.View.Self().Name)
}

// ballastOf returns the ballast: disk space that is reserved so that the daemon can start on a full disk.
func ballastOf(cfg config.Config) diskspace.Ballast {
	return diskspace.Ballast(filepath.Join(cfg.DataRoot, "reserve"))
}

// fillBallast restores the ballast as soon as the disk has room for it.
func (d *daemon) fillBallast(ctx context.Context) {
	const nearlyFull = 95 // percent
	for d.diskUsage().IsShort(nearlyFull) {
		if !wait.Sleep(ctx, time.Minute) {
			return
		}
	}
	if err := ballastOf(d.cfg).Fill(); err != nil {
		d.log.Warn("cannot set space aside, so the daemon would not start on a full disk", "err", err)
	}
}
