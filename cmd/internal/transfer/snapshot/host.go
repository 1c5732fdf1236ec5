package snapshot

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Containers are this host's containers.
type Containers interface {
	ContainerList(ctx context.Context, o api.ListOptions) ([]container.Summary, error)
	ContainerStop(ctx context.Context, ref, signal string, timeout *int) error
	// Freeze calls fn while the containers, which are sorted, do not run. It thaws them after limit.
	Freeze(ctx context.Context, ids []string, limit time.Duration, fn func(context.Context) error) (time.Duration, error)
}

// HostConfig holds the dependencies of a [Host].
type HostConfig struct {
	Log        *slog.Logger
	Node       func() string // this host's ID
	Peers      rpc.Sender
	Containers Containers
	Volumes    *volumes.Volumes
	Dir        string // for the copies that this host keeps
}

// Host plays this host's parts: the source of a copy, its keeper, and the target of a restore.
type Host struct {
	cfg   HostConfig
	shelf *shelf
	probe func() error // returns once the disk has taken a write

	offers   orders[offer]
	intakes  orders[intake]
	loans    orders[record]
	restores orders[volumes.Arrival]
}

// NewHost reads the records of the copies that this host keeps.
func NewHost(cfg HostConfig) (*Host, error) {
	s, err := openShelf(cfg.Dir, cfg.Log, cfg.Volumes.SnapshotsChanged)
	return &Host{cfg: cfg, shelf: s, probe: cfg.Volumes.Probe}, err
}

// CollectGarbage frees the space of copies that an earlier daemon did not finish.
func (h *Host) CollectGarbage(ctx context.Context) error {
	h.shelf.tidy(ctx)
	return nil
}

// NewestSnapshots returns the newest copy of each volume's lineage, for this host's report.
func (h *Host) NewestSnapshots() []object.Snapshot { return newest(h.shelf.list("")) }

// caller returns the ID of the host that a handler serves.
func (h *Host) caller(ctx context.Context) string { return cmp.Or(string(rpc.Peer(ctx)), h.cfg.Node()) }

// has returns all copies of a volume, and a report of the volumes that is up to date.
func (h *Host) has(_ context.Context, name string) (object.Storage, error) {
	s := object.Storage{Instances: h.cfg.Volumes.Instances(), Snapshots: h.shelf.list(name)}
	if c, err := h.cfg.Volumes.Instance(name); err == nil && !slices.Contains(s.Instances, c) { // it is anonymous
		s.Instances = append(s.Instances, c)
	}
	return s, nil
}

func (h *Host) remove(ctx context.Context, r removal) (struct{}, error) {
	return struct{}{}, h.shelf.remove(ctx, r.Copies)
}

// supersede retires a volume, and stops what writes to it: that would be lost to everybody.
func (h *Host) supersede(ctx context.Context, r successor) (none struct{}, err error) {
	if done, err := h.cfg.Volumes.Supersede(r.Volume.Name, r.Volume.ID, r.Host); !done || err != nil {
		return none, err
	}
	h.cfg.Log.Warn("a volume is superseded by a later generation; it stays, read-only", "volume", r.Volume.Name, "host", r.Host)

	ctx = context.WithoutCancel(ctx) // nobody will ask again
	all, err := h.writers(ctx, []string{r.Volume.Name})
	for _, c := range all {
		if stopped := h.cfg.Containers.ContainerStop(ctx, c.ID, "", nil); !errdefs.IsNotModified(stopped) {
			err = errors.Join(err, stopped)
		}
	}
	return none, err
}

// users returns the containers that have some volumes, whether they run or not.
func (h *Host) users(ctx context.Context, names []string) ([]container.Summary, error) {
	f := api.Filters{"volume": {}}
	for _, name := range names {
		f["volume"][name] = true
	}
	return h.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: f})
}

// writers returns the users that run, and can write to one of the volumes.
func (h *Host) writers(ctx context.Context, names []string) ([]container.Summary, error) {
	all, err := h.users(ctx, names)
	return slices.DeleteFunc(all, func(c container.Summary) bool {
		return !runs(c) || !slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.RW && slices.Contains(names, m.Name) })
	}), err
}

func runs(c container.Summary) bool {
	return c.State == container.StateRunning || c.State == container.StatePaused || c.State == container.StateRestarting
}

func nameOf(c container.Summary) string { return strings.TrimPrefix(c.Names[0], "/") }
