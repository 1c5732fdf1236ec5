package imagestore

import (
	"context"
	"fmt"

	"github.com/containerd/containerd/v2/core/content"
)

// TotalSize returns the bytes that images take on disk: LayersSize, the blobs that the layers were unpacked from, and
// unfinished downloads.
func (s *Store) TotalSize(ctx context.Context) (int64, error) {
	if err := s.collectGarbage(ctx); err != nil { // which need not keep a prune from making room
		s.log.Warn("deleted images still count as used space", "err", err)
	}

	size, err := s.LayersSize(ctx)
	if err != nil {
		return 0, err
	}

	ctx = s.ctx(ctx)
	blobs := s.client.ContentStore()
	err = blobs.Walk(ctx, func(blob content.Info) error {
		size += blob.Size
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("size of blobs: %w", err)
	}

	downloads, _ := blobs.ListStatuses(ctx) // a download that a crash has damaged must not fail the prune that removes it
	for _, download := range downloads {
		size += download.Offset
	}
	return size, nil
}
