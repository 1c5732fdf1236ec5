package snapshot

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/volume"
)

// Containers are this host's containers.
type Containers interface {
	transfer.ContainerLister
	ContainerStop(ctx context.Context, ref, signal string, timeout *int) error
	// Freeze calls fn while the containers are frozen, and returns for how long they were. It thaws them when fn returns, when ctx
	// ends, or after limit. ids must be sorted.
	Freeze(ctx context.Context, ids []string, limit time.Duration, fn func(context.Context) error) (time.Duration, error)
}

// HostConfig holds the dependencies of a [Host].
type HostConfig struct {
	Log        *slog.Logger
	Node       func() string // returns this host's ID
	Peers      rpc.Sender
	Containers Containers
	Volumes    *volumes.Volumes
	Dir        string // for the snapshots that this host stores
}

// Host carries out a [Coordinator]'s orders on this machine. It can be the source of a snapshot (source.go), the backup host that
// stores snapshots (backuphost.go), and the target of a restore (target.go).
type Host struct {
	cfg          HostConfig
	snapshots    *snapshotStore
	volumeDisk   diskspace.FileSystem
	reportedRoom atomic.Pointer[int64]
	probeDisk    func() error  // returns once the disk has accepted or refused a write
	converting   chan struct{} // full while leftovers are converted

	// The orders in progress, by their IDs.
	offers   transfer.Registry[offer]            // as the source
	incoming transfer.Registry[incomingSnapshot] // as the backup host
	shared   transfer.Registry[sharedSnapshot]   // as the backup host, during a restore
	releases transfer.Registry[release]          // as the backup host, during a handover
	restores transfer.Registry[volumes.Arrival]  // as the target
}

// NewHost reads the records of the snapshots that this host stores.
func NewHost(cfg HostConfig) (*Host, error) {
	snapshots, err := openSnapshotStore(cfg.Dir, cfg.Log, cfg.Volumes.Readings.SnapshotsChanged)
	if err != nil {
		return nil, err
	}
	return &Host{
		cfg:        cfg,
		snapshots:  snapshots,
		volumeDisk: cfg.Volumes.Storage.Disk(),
		probeDisk:  cfg.Volumes.Storage.Probe,
		converting: make(chan struct{}, 1),
	}, nil
}

// CollectGarbage frees the space of the snapshots that an earlier run of the daemon did not finish, and measures its leftovers.
func (h *Host) CollectGarbage(ctx context.Context) error {
	h.measureLeftovers()
	h.snapshots.sweepAll(ctx)
	return nil
}

// NewestSnapshots returns the newest snapshot that this host stores of each volume, for the host's report to the cluster.
func (h *Host) NewestSnapshots() []object.Snapshot {
	return newestOfEach(h.snapshots.list(""))
}

func newestOfEach(snapshots []object.Snapshot) (newest []object.Snapshot) {
	for _, group := range groupByLineage(snapshots) {
		newest = append(newest, newestOf(group))
	}
	return newest
}

// Room returns a lower bound of the bytes that are free for a restore, or nil. It changes in steps of about a tenth, because each change
// of the host's report is a write to the cluster's store.
func (h *Host) Room() *int64 {
	exact := h.exactRoom()
	if exact == nil {
		return nil
	}

	reported := h.reportedRoom.Load()
	if reported == nil || *reported > *exact || *reported < *exact/10*8 {
		reported = new(*exact / 10 * 9)
		h.reportedRoom.Store(reported)
	}
	return reported
}

func (h *Host) exactRoom() *int64 {
	available, _, err := diskspace.Available(h.volumeDisk)
	if err != nil {
		// The volumes' directory is created with the first volume, beside that of the snapshots.
		available, _, err = diskspace.Available(h.snapshots.disk)
	}
	if err != nil {
		return nil
	}
	return &available
}

// callerID returns the ID of the host whose call a handler is serving, which may be this host.
func (h *Host) callerID(ctx context.Context) string {
	return cmp.Or(string(rpc.Peer(ctx)), h.cfg.Node())
}

// serveList returns this host's volumes, and all its snapshots of the named volume.
func (h *Host) serveList(_ context.Context, name string) (object.Storage, error) {
	storage := object.Storage{
		Instances: h.cfg.Volumes.Inventory.Instances(),
		Snapshots: h.snapshots.list(name),
		Room:      h.exactRoom(),
	}
	// Instances leaves out anonymous volumes, but the user may have asked for one.
	isListed := slices.ContainsFunc(storage.Instances, func(inst volume.Instance) bool { return inst.Name == name })
	if inst, err := h.cfg.Volumes.Inventory.Instance(name); err == nil && !isListed {
		storage.Instances = append(storage.Instances, inst)
	}
	return storage, nil
}

func (h *Host) serveRemove(ctx context.Context, req removeRequest) (struct{}, error) {
	for _, leftover := range req.Leftovers {
		if err := h.cfg.Volumes.Leftovers.Remove(ctx, leftover); err != nil {
			return struct{}{}, err
		}
	}
	return struct{}{}, h.snapshots.remove(ctx, req.SnapshotIDs)
}

// serveSupersede makes a volume read-only, because a restore on another host has replaced it. It also stops the containers that write
// to the volume, since nobody would ever see their writes.
func (h *Host) serveSupersede(ctx context.Context, req supersedeRequest) (struct{}, error) {
	name := req.Volume.Name
	retired, err := h.cfg.Volumes.Departures.Supersede(name, req.Volume.ID, req.SuccessorHost)
	if err != nil || !retired {
		return struct{}{}, err
	}
	h.cfg.Log.Warn("a volume is superseded by a later generation; it stays, read-only", "volume", name, "host", req.SuccessorHost)

	// Finish even if the caller hangs up. Now that the volume is retired, the leader will not ask again.
	ctx = context.WithoutCancel(ctx)
	writers, err := h.listWriters(ctx, []string{name})
	for _, writer := range writers {
		if stopErr := h.cfg.Containers.ContainerStop(ctx, writer.ID, "", nil); !errdefs.IsNotModified(stopErr) {
			err = errors.Join(err, stopErr)
		}
	}
	h.measureLeftovers()
	return struct{}{}, err
}

// listWriters returns the running containers that can write to any of the named volumes.
func (h *Host) listWriters(ctx context.Context, names []string) ([]container.Summary, error) {
	containers, err := transfer.ContainersUsing(ctx, h.cfg.Containers, names)
	isWritableMount := func(m container.MountPoint) bool { return m.RW && slices.Contains(names, m.Name) }
	writers := xslices.Filter(containers, func(c container.Summary) bool {
		return transfer.IsRunning(c) && slices.ContainsFunc(c.Mounts, isWritableMount)
	})
	return writers, err
}
