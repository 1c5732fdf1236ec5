package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/mirror"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// A capture is retried while a volume is mounted by something that cannot be frozen, such as a running `minictl cp`.
const (
	captureAttempts   = 20
	captureRetryDelay = time.Second
)

// offer is the state of a snapshot on its source, the host that has the volumes.
//
// The backup host, which stores the snapshot, drives the steps. It reads passes of changed blocks while the volumes are in use. Then
// it asks for the capture: the source freezes the containers, and saves the last changes on its own disk, so that the pause does not
// depend on the network. A last pass sends these changes.
type offer struct {
	offerOrder
	allNames []string        // of the volumes asked for, and of the others that their containers write to
	ctx      context.Context // ends with the offer
	cancel   context.CancelFunc

	mu       sync.Mutex                 // held for the whole of each step
	readers  []*volumes.Reading         // sorted by volume name; nil once the offer has ended
	hasIndex map[string]bool            // by volume name: the backup host has said which blocks it has already
	captures map[string]*mirror.Capture // by volume name; nil before the capture
}

// serveOffer lets the backup host read volumes, until the coordinator closes the stream. The result describes the volumes.
func (h *Host) serveOffer(ctx context.Context, req offerOrder) (io.ReadCloser, error) {
	o := newOffer(ctx, req)
	return h.runOrder(o.ctx, orderSteps{
		run:      func(ctx context.Context, _ progressFunc) (message, error) { return h.startOffer(ctx, o) },
		keepOpen: true,
		cleanup:  func() { h.endOffer(o) },
	}), nil
}

func newOffer(ctx context.Context, req offerOrder) *offer {
	o := &offer{offerOrder: req, hasIndex: map[string]bool{}}
	o.ctx, o.cancel = context.WithCancel(ctx)
	return o
}

func (h *Host) endOffer(o *offer) {
	h.offers.Delete(o.ID)
	o.close()
}

func (h *Host) startOffer(ctx context.Context, o *offer) (message, error) {
	if err := h.openVolumes(ctx, o); err != nil {
		return message{}, err
	}
	return h.publishOffer(o)
}

// publishOffer lets the backup host read o.readers. The result describes the volumes.
func (h *Host) publishOffer(o *offer) (message, error) {
	var result message
	for _, reader := range o.readers {
		size, err := reader.MaxSize()
		if err != nil {
			return message{}, err
		}
		result.Volumes = append(result.Volumes, reader.Record())
		result.Size += size
		reader.TrackChanges()
	}
	o.allNames = volumeNames(result.Volumes)
	h.offers.Put(o.ID, o)
	return result, nil
}

// openVolumes sets o.readers.
func (h *Host) openVolumes(ctx context.Context, o *offer) error {
	if o.RestoreID != "" {
		// The snapshot saves the volumes that a restore on this host is about to replace.
		arrival := h.restores.Get(o.RestoreID)
		if arrival == nil {
			return errUnknownOrder
		}
		o.readers = arrival.Present()
		return nil
	}

	names, err := h.withRelatedVolumes(ctx, o.Names)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return !slices.Contains(o.Names, name) && (o.OnlyNamed || slices.Contains(o.Excluded, name))
	})
	for _, name := range names {
		reader, err := h.cfg.Volumes.Readings.Read(name)
		if err != nil {
			return err
		}
		o.readers = append(o.readers, reader)
		if o.Yields {
			reader.YieldToRemoval(o.cancel)
		}
	}
	return nil
}

// withRelatedVolumes returns, sorted, the given volumes and the other named local volumes that their containers write to.
func (h *Host) withRelatedVolumes(ctx context.Context, names []string) ([]string, error) {
	writers, err := h.listWriters(ctx, names)
	if err != nil {
		return nil, err
	}

	instances := h.cfg.Volumes.Inventory.Instances()
	all := slices.Clone(names)
	for _, writer := range writers {
		for _, m := range writer.Mounts {
			isNested := slices.ContainsFunc(writer.Mounts, func(outer container.MountPoint) bool {
				return slices.Contains(names, outer.Name) && strings.HasPrefix(m.Destination, outer.Destination+"/")
			})
			if isNested && !slices.Contains(names, m.Name) && h.cfg.Volumes.Inventory.AnonymousData(m.Name) {
				return nil, apierror.Conflict("container %s has its files at %s in an anonymous volume, so the copy would lack them: "+
					"export that volume, %s, import it under a name, and mount it there",
					transfer.ContainerName(writer), m.Destination, m.Name)
			}

			isLocal := slices.ContainsFunc(instances, func(inst volume.Instance) bool { return inst.Name == m.Name && !inst.Portable })
			if m.RW && isLocal {
				all = append(all, m.Name)
			}
		}
	}

	slices.Sort(all)
	return slices.Compact(all), nil
}

// close cancels the step in progress, waits for it, and releases the volumes.
func (o *offer) close() {
	o.cancel()
	o.mu.Lock()
	defer o.mu.Unlock()

	for _, capture := range o.captures {
		capture.Close()
	}
	for _, reader := range o.readers {
		reader.Close()
	}
	o.readers = nil
	o.captures = nil
}

// runStep calls step with o.mu held, and with a context that also ends with the offer.
func (o *offer) runStep(ctx context.Context, step func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(o.ctx, cancel)
	defer stop()

	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ctx.Err() != nil {
		return errUnknownOrder
	}
	return step(ctx)
}

func (h *Host) serveSize(ctx context.Context, req stepRequest) (total int64, err error) {
	o := h.offers.Get(req.ID)
	if o == nil || o.PeerID != h.callerID(ctx) {
		return 0, errUnknownOrder
	}

	err = o.runStep(ctx, func(context.Context) error {
		for _, reader := range o.readers {
			size, err := reader.Size()
			if err != nil {
				return err
			}
			total += size
		}
		return nil
	})
	return total, err
}

// servePass streams a volume's changes to the backup host.
func (h *Host) servePass(ctx context.Context, req stepRequest) (io.ReadCloser, error) {
	o := h.offers.Get(req.ID)
	if o == nil || o.PeerID != h.callerID(ctx) {
		return nil, errUnknownOrder
	}

	stream := rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		return o.runStep(ctx, func(ctx context.Context) error { return h.writePass(ctx, o, req.Volume, w) })
	})
	// A backup host that has stopped reading must not keep the offer from ending.
	context.AfterFunc(o.ctx, func() { stream.Close() })
	return stream, nil
}

func (h *Host) writePass(ctx context.Context, o *offer, name string, w io.Writer) error {
	i := slices.IndexFunc(o.readers, func(reader *volumes.Reading) bool { return reader.Record().Name == name })
	if i < 0 {
		return errUnknownOrder
	}
	if capture := o.captures[name]; capture != nil {
		// This is the last pass. It has the volume as it was at the capture, not as it is now.
		return capture.Send(ctx, w)
	}

	if !o.hasIndex[name] {
		if err := h.loadIndex(ctx, o, o.readers[i]); err != nil {
			return err
		}
	}
	return o.readers[i].Send(ctx, w, func(int) {})
}

// loadIndex asks the backup host which blocks of a volume it has from the previous snapshot, so that the first pass can skip them.
func (h *Host) loadIndex(ctx context.Context, o *offer, reader *volumes.Reading) error {
	name := reader.Record().Name
	index, err := streamIndex.Open(ctx, h.cfg.Peers, cluster.NodeID(o.PeerID), stepRequest{ID: o.ID, Volume: name})
	if err != nil {
		return err
	}
	defer index.Close()

	o.hasIndex[name] = true
	// Keep cancels ctx before the disk is full. Resume takes no context, so closing its input stops it.
	return diskspace.Keep(ctx, h.cfg.Volumes.Storage.Disk(), func(ctx context.Context) error {
		stop := context.AfterFunc(ctx, func() { index.Close() })
		defer stop()
		return reader.Resume(index)
	})
}

// serveCapture saves the last changes of all offered volumes at one instant.
func (h *Host) serveCapture(ctx context.Context, req captureRequest) (captureResult, error) {
	o := h.offers.Get(req.ID)
	if o == nil || o.PeerID != h.callerID(ctx) {
		return captureResult{}, errUnknownOrder
	}

	var result captureResult
	err := o.runStep(ctx, func(ctx context.Context) (err error) {
		result, err = h.capture(ctx, o)
		if err != nil {
			return err
		}
		result.Histories, err = o.advanceHistories(req.Latest)
		return err
	})
	return result, err
}

func (h *Host) capture(ctx context.Context, o *offer) (result captureResult, err error) {
	if o.captures != nil {
		// The backup host gets only one capture, so that it cannot keep the containers frozen.
		return result, errUnknownOrder
	}

	o.captures = map[string]*mirror.Capture{}
	for _, reader := range o.readers {
		capture, err := reader.NewCapture(ctx)
		if err != nil {
			return result, err
		}
		o.captures[reader.Record().Name] = capture
	}

	for range captureAttempts {
		result, err = h.freezeAndCapture(ctx, o)
		if !errors.Is(err, volumes.ErrMounted) || !wait.Sleep(ctx, captureRetryDelay) {
			break
		}
	}
	if errors.Is(err, cgroup.ErrThawed) {
		return result, o.explainThaw()
	}
	result.NeedsReflinks = o.needsReflinks(result.Pause)
	for _, reader := range o.readers {
		result.Allocated += reader.Allocated()
	}
	return result, err
}

func (h *Host) freezeAndCapture(ctx context.Context, o *offer) (captureResult, error) {
	writerIDs := h.cfg.Volumes.Readings.Writers(o.readers)
	// Take the time before the freeze: every write that was acknowledged by then is in the snapshot.
	start := time.Now().UTC()

	pause, err := h.cfg.Containers.Freeze(ctx, writerIDs, o.MaxPause, func(ctx context.Context) error {
		failpoint.Reach("copy-frozen")
		// AtRest fails with ErrMounted if anything but the frozen containers can write to the volumes.
		return h.cfg.Volumes.Readings.AtRest(o.readers, writerIDs, func() error {
			return h.saveLastChanges(ctx, o, writerIDs)
		})
	})
	return captureResult{Time: start, Pause: pause}, err
}

func (h *Host) saveLastChanges(ctx context.Context, o *offer, frozenIDs []string) error {
	openFiles := sync.OnceValues(func() (map[uint64]bool, error) { return process.WritableInodes(frozenIDs) })
	return diskspace.Keep(ctx, h.cfg.Volumes.Storage.Disk(), func(ctx context.Context) error {
		for _, name := range o.allNames {
			if err := o.captures[name].Take(ctx, openFiles); err != nil {
				return fmt.Errorf("capture the last changes of %s: %w", name, err)
			}
			if cause := o.captures[name].Untracked; cause != nil {
				h.cfg.Log.Info("a copy had to check every file during its pause", "volume", name, "err", cause)
			}
		}
		return nil
	})
}
