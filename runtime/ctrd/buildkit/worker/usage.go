package worker

import (
	"cmp"
	"context"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/moby/buildkit/client"
	"github.com/opencontainers/go-digest"
)

// Keys of a cache record's metadata, which BuildKit does not export.
const (
	keyBlob     = "cache.blob"     // the digest of the compressed layer
	keyDiffID   = "cache.diffID"   // the digest of the plain layer
	keySnapshot = "cache.snapshot" // the snapshot with the unpacked files; by default it has the record's ID
)

// DiskUsage implements worker.Worker. BuildKit counts a record's unpacked files and its compressed layer. If the host's
// images have that layer too, it is one file on disk and is counted with the images, so DiskUsage leaves it out.
func (w *hostWorker) DiskUsage(ctx context.Context, info client.DiskUsageInfo) ([]*client.UsageInfo, error) {
	records, err := w.Worker.DiskUsage(ctx, info)
	if err != nil {
		return nil, err
	}

	for _, record := range records {
		if !w.sharesLayer(ctx, record.ID) {
			continue
		}

		snapshot := cmp.Or(w.recordMetadata(record.ID, keySnapshot), record.ID)
		unpacked, err := w.Snapshotter.Usage(ctx, snapshot)
		if err != nil && !errdefs.IsNotFound(err) { // a layer is unpacked only once a step needs it
			return nil, fmt.Errorf("measure the cache record %s: %w", record.ID, err)
		}
		record.Size = unpacked.Size
	}
	return records, nil
}

// sharesLayer reports whether the host's images have the compressed layer of a cache record.
func (w *hostWorker) sharesLayer(ctx context.Context, id string) bool {
	blob := w.recordMetadata(id, keyBlob)
	if blob == "" {
		return false
	}
	_, err := w.images.Info(ctx, digest.Digest(blob))
	return err == nil
}

// recordMetadata returns a string from a cache record's metadata, or "" if the record or the key is missing.
func (w *hostWorker) recordMetadata(id, key string) string {
	item, found := w.MetadataStore.Get(id)
	if !found {
		return ""
	}

	var text string
	if value := item.Get(key); value != nil {
		_ = value.Unmarshal(&text) // a value of another type counts as missing
	}
	return text
}
