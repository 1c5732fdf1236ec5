package snapshot

import (
	"context"
	"io"
	"slices"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// This file is the host's side of leftover.go.

// shareLeftovers is serveShare for a snapshot that has not been converted.
func (h *Host) shareLeftovers(ctx context.Context, req shareOrder) io.ReadCloser {
	h.shared.Put(req.ID, &sharedSnapshot{leftovers: req.Leftovers, targetID: req.PeerID})

	return h.runOrder(ctx, orderSteps{
		run: func(context.Context, progressFunc) (result message, _ error) {
			for _, leftover := range req.Leftovers {
				vol, err := h.cfg.Volumes.Leftovers.Record(leftover)
				if err != nil {
					return message{}, err
				}
				result.Volumes = append(result.Volumes, vol)
				result.Size += leftover.Leftover.Size
			}
			return result, nil
		},
		keepOpen: true,
		cleanup:  func() { h.shared.Delete(req.ID) },
	})
}

// fetchLeftover streams a leftover as a single pass.
func (h *Host) fetchLeftover(ctx context.Context, leftover volume.Instance) io.ReadCloser {
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error {
		reader, err := h.cfg.Volumes.Leftovers.Read(leftover)
		if err != nil {
			return err
		}
		defer reader.Close()
		return reader.Send(ctx, w, func(int) {})
	})
}

func (h *Host) archiveLeftover(ctx context.Context, leftover volume.Instance) io.ReadCloser {
	return rpc.Produce(ctx, func(ctx context.Context, w io.Writer) error { return h.cfg.Volumes.Leftovers.Export(ctx, leftover, w) })
}

// serveConvertLeftovers stores leftovers as a snapshot on this host, and then removes them. It can be repeated.
func (h *Host) serveConvertLeftovers(ctx context.Context, req leftoverOrder) (io.ReadCloser, error) {
	if len(req.Leftovers) == 0 {
		return nil, apierror.Invalid("the order names no volume")
	}
	return h.runOrder(ctx, orderSteps{
		run: func(ctx context.Context, report progressFunc) (message, error) {
			return message{}, h.convertLeftovers(ctx, req, report)
		},
		cleanup: func() {},
	}), nil
}

func (h *Host) convertLeftovers(ctx context.Context, req leftoverOrder, report progressFunc) error {
	select {
	case h.converting <- struct{}{}:
		defer func() { <-h.converting }()
	case <-ctx.Done():
		return ctx.Err()
	}

	id := req.Leftovers.id()
	isStored := slices.ContainsFunc(h.snapshots.list(req.Leftovers[0].Name), func(snap object.Snapshot) bool { return snap.ID == id })
	if !isStored {
		if err := h.storeLeftovers(ctx, req, report); err != nil {
			return err
		}
	}

	for _, leftover := range req.Leftovers {
		if !leftover.IsRemovableCopy() {
			continue
		}
		// A leftover that a container refers to stays. Its snapshot is of use all the same.
		if err := h.cfg.Volumes.Leftovers.Remove(ctx, leftover); err != nil && leftover.Name == req.MustRemove {
			return err
		}
	}
	return nil
}

// storeLeftovers takes a snapshot for which this host is both the source and the backup host.
func (h *Host) storeLeftovers(ctx context.Context, req leftoverOrder, report progressFunc) error {
	own := order{ID: req.Leftovers.id(), PeerID: h.cfg.Node()}
	o := newOffer(ctx, offerOrder{order: own, MaxPause: api.LongestPause})
	defer h.endOffer(o)

	for _, leftover := range req.Leftovers {
		reader, err := h.cfg.Volumes.Leftovers.Read(leftover)
		if err != nil {
			return err
		}
		o.readers = append(o.readers, reader)
	}
	offered, err := h.publishOffer(o)
	if err != nil {
		return err
	}

	defer h.incoming.Delete(own.ID)
	_, err = h.receiveSnapshot(ctx, storeOrder{
		order:      own,
		SourceName: req.SourceName,
		Volumes:    offered.Volumes,
		MaxSize:    offered.Size,
		Reason:     api.CopyManual,
		Replaced:   req.Leftovers[0].Superseded,
		Verify:     true, // the original is about to go, so the snapshot must share no damaged block

		leftoverTime: req.Leftovers.time(),
	}, report)
	return err
}

// measureLeftovers makes the leftovers whose time and size are unknown count as snapshots.
func (h *Host) measureLeftovers() {
	if err := h.cfg.Volumes.Leftovers.Measure(); err != nil {
		h.cfg.Log.Warn("an old volume is not listed as a copy until the daemon restarts", "err", err)
	}
}
