package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/wait"
)

// An arrival holds the fetched data, which containers cannot see until the arrival is committed.

// serveRestore runs on the target, the host that gets the restored volumes. It fetches a snapshot into a staging directory, and waits
// until the volumes to be replaced are unmounted. Its result tells the coordinator that it may call serveSwap. If the stream is closed
// before that call, the staged data is discarded and the present volumes are used again.
func (h *Host) serveRestore(ctx context.Context, req restoreOrder) (io.ReadCloser, error) {
	names := volumeNames(req.Volumes)
	arrival, err := h.beginArrival(req)
	if err != nil {
		return nil, err
	}

	return h.runOrder(ctx, orderSteps{
		run: func(ctx context.Context, report progressFunc) (message, error) {
			if err := h.fetchSnapshot(ctx, req, arrival, report); err != nil {
				return message{}, err
			}
			// The coordinator has checked this already, but the fetching may have taken hours.
			if err := h.checkNoStandaloneContainers(ctx, names); err != nil {
				return message{}, err
			}
			if err := h.stopReplicas(ctx, arrival, transfer.StopTimeout(req.GracePeriod)); err != nil {
				return message{}, err
			}
			h.restores.Put(req.ID, arrival)
			return message{LostReflinks: arrival.LostReflinks()}, nil
		},
		keepOpen: true,
		cleanup: func() {
			h.restores.Delete(req.ID)
			if err := arrival.Close(); err != nil {
				h.cfg.Log.Error("end a restore", "volume", commaList(names), "err", err)
			}
		},
	}), nil
}

func (h *Host) beginArrival(req restoreOrder) (*volumes.Arrival, error) {
	if req.OriginalName == "" {
		return h.cfg.Volumes.Arrivals.Revert(req.ID, req.Volumes, req.Size, req.Directories)
	}
	if len(req.Volumes) != 1 {
		return nil, apierror.Invalid("a restore under a new name takes one volume, not %d", len(req.Volumes))
	}
	return h.cfg.Volumes.Arrivals.Create(req.ID, req.Volumes[0], req.Size)
}

// fetchSnapshot reads each volume from the host that stores the snapshot into the arrival's staging directory.
func (h *Host) fetchSnapshot(ctx context.Context, req restoreOrder, arrival *volumes.Arrival, report progressFunc) error {
	fetch, receive := streamFetch, arrival.Receive
	if req.FromArchives {
		fetch, receive = streamFetchArchive, arrival.ReceiveArchive
	}
	for _, name := range volumeNames(req.Volumes) {
		err := receive(ctx, name, func(ctx context.Context) (io.ReadCloser, error) {
			step := stepRequest{ID: req.ID, Volume: cmp.Or(req.OriginalName, name)}
			stream, err := fetch.Open(ctx, h.cfg.Peers, cluster.NodeID(req.PeerID), step)
			if err != nil {
				return nil, err
			}
			progress := transfer.Progress{Volume: name, Text: "Fetching", Total: req.Size}
			return &progressReader{ReadCloser: stream, progress: progress, report: report}, nil
		})
		if err != nil {
			return fmt.Errorf("volume %s: %w", name, err)
		}
		report(transfer.Progress{Volume: name, Text: "Fetched and verified"})
	}
	return nil
}

func (h *Host) serveCheckContainers(ctx context.Context, names []string) (struct{}, error) {
	return struct{}{}, h.checkNoStandaloneContainers(ctx, names)
}

// checkNoStandaloneContainers returns an error if containers outside services run on the named volumes. No orchestrator would stop
// such containers for a restore, and start them again.
func (h *Host) checkNoStandaloneContainers(ctx context.Context, names []string) error {
	containers, err := transfer.ContainersUsing(ctx, h.cfg.Containers, names)
	if err != nil {
		return err
	}

	var mustStop []string
	for _, c := range containers {
		name := transfer.ContainerName(c)
		if transfer.IsRunning(c) && !object.IsTaskContainer(name, c.Labels) {
			mustStop = append(mustStop, name)
		}
	}
	if len(mustStop) > 0 {
		return apierror.Conflict("containers outside services use it; first run: minictl stop %s", strings.Join(mustStop, " "))
	}
	return nil
}

// stopReplicas returns when nothing has the volumes to be replaced mounted, or can mount them.
func (h *Host) stopReplicas(ctx context.Context, arrival *volumes.Arrival, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for {
		// Vacate refuses new mounts and reports the volumes as being restored, upon which the leader stops their replicas.
		stillMounted := arrival.Vacate()
		if stillMounted == "" {
			return nil
		}

		// A snapshot in progress also keeps the volume in use. Cancel it: it would only show the data that is being replaced.
		for o := range h.offers.All() {
			if slices.Contains(o.allNames, stillMounted) {
				o.cancel()
			}
		}
		if !wait.Sleep(ctx, transfer.DowntimePollInterval) {
			return apierror.Conflict("volume %s is still in use after %s: see minictl ps --filter volume=%[1]s",
				stillMounted, timeout)
		}
	}
}

// serveSwap puts the staged volumes in place of the present ones. This decides the restore.
func (h *Host) serveSwap(_ context.Context, req stepRequest) (struct{}, error) {
	arrival := h.restores.Get(req.ID)
	if arrival == nil {
		return struct{}{}, errUnknownOrder
	}

	failpoint.Reach("restore-vacated")
	return struct{}{}, arrival.Commit()
}
