package snapshot

import (
	"context"
	"fmt"
	"io"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/volume"
)

// This file exports a volume that is in use, from a temporary snapshot on the volume's own host. That needs no manager. The snapshot has
// no record, so nothing lists it, and the next start of the daemon sweeps away what a crash has left.

// VolumeExport writes a volume as a tar archive, as it was at one instant. With force, the volume may be an old copy, and programs other
// than this host's containers may write to it.
func (h *Host) VolumeExport(ctx context.Context, name string, force bool, warn func(string), w io.Writer) error {
	reader, err := h.cfg.Volumes.Commands.OpenExport(ctx, name, force, warn)
	if err != nil {
		return err
	}
	if writers := h.cfg.Volumes.Readings.Writers([]*volumes.Reading{reader}); len(writers) == 0 {
		// This needs no space, so that data can leave a full disk.
		defer reader.Close()
		return reader.Pack(ctx, w, force)
	}

	if reader.IsShared() && !force {
		reader.Close()
		return apierror.Conflict("volume %s is on a file server, and only this host's containers can be paused for the export: "+
			"stop all that write to it, or add --force if no other host writes to it", name)
	}
	return h.exportSnapshot(ctx, reader, w)
}

// exportSnapshot writes the archive of a temporary snapshot. It closes reader.
func (h *Host) exportSnapshot(ctx context.Context, reader *volumes.Reading, w io.Writer) error {
	name := reader.Record().Name
	o := newOffer(ctx, offerOrder{MaxPause: api.DefaultMaxPause})
	o.readers = []*volumes.Reading{reader}
	o.allNames = []string{name}
	defer o.close()

	repo, err := h.snapshots.lockRepository(ctx, volume.Volume{Name: name, ID: state.NewID()})
	if err != nil {
		return err
	}
	defer h.snapshots.sweepAndUnlock(context.WithoutCancel(ctx), repo)

	version, err := h.storeLocally(ctx, o, repo.Repository)
	if err != nil {
		return apierror.Conflict("volume %s is in use, and a temporary copy for the export has failed: %v\n"+
			"Stop the containers that write to it. Or take a copy with `minictl volume copy %[1]s`, and export that with --copy", name, err)
	}
	o.close() // the download may take long

	if err := repo.Archive(ctx, w, version, nil); err != nil {
		return fmt.Errorf("export volume %s: %w", name, err)
	}
	return nil
}

// storeLocally takes a snapshot of an offer's only volume into an empty repository, and returns its version there.
func (h *Host) storeLocally(ctx context.Context, o *offer, repo mirror.Repository) (version int, err error) {
	reader := o.readers[0]
	name := reader.Record().Name
	size, err := reader.MaxSize()
	if err == nil && diskspace.Fits(h.snapshots.disk, size) != nil {
		size, err = reader.Size()
	}
	if err != nil {
		return 0, err
	}
	if err := diskspace.Fits(h.snapshots.disk, size); err != nil {
		return 0, err
	}

	reader.TrackChanges()
	o.hasIndex[name] = true // the repository has no blocks to skip
	addPass := func() error {
		return diskspace.Keep(ctx, h.snapshots.disk, func(ctx context.Context) (err error) {
			pass := rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
				return o.runStep(ctx, func(ctx context.Context) error { return h.writePass(ctx, o, name, w) })
			})
			defer pass.Close()
			version, err = repo.AddTemporary(pass, version)
			return err
		})
	}

	if err := runLivePasses(addPass); err != nil {
		return 0, err
	}
	if _, err := h.capture(ctx, o); err != nil {
		return 0, err
	}
	err = addPass()
	return version, err
}
