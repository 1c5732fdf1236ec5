package imagestore

import (
	"context"
	"fmt"
	"sync"

	"github.com/minictl/minictl/runtime/image"
)

// A deleted image's disk space is free after a garbage collection, which visits all images. Among many images, small ones
// therefore share a collection: containerd's own, which follows within seconds, or that of a later deletion.
const (
	// garbageBytes is the size of deleted layers that is collected at once.
	garbageBytes = 32 << 20
	// namesPerDeletion makes a collection due once there is a deleted image for so many remaining names.
	namesPerDeletion = 10
)

// garbage is what has been deleted since the store last waited for a collection.
type garbage struct {
	mu     sync.Mutex
	images int
	bytes  int64
}

// collectDeleted frees the space of an image that has just been deleted, unless that can wait.
func (s *Store) collectDeleted(ctx context.Context, layers []image.Layer) error {
	unused, names := s.catalog.unusedLayers(layers)

	g := &s.garbage
	g.mu.Lock()
	g.images++
	for _, l := range unused {
		g.bytes += l.Size
	}
	isDue := g.bytes >= garbageBytes || g.images*namesPerDeletion >= names && !image.IsPrune(ctx)
	g.mu.Unlock()

	if !isDue {
		s.released()
		return nil
	}
	return s.collectGarbage(ctx)
}

// collectGarbage returns once the space of all deleted images is free.
func (s *Store) collectGarbage(ctx context.Context) error {
	g := &s.garbage
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.images == 0 {
		return nil
	}
	if err := s.collect(ctx); err != nil {
		return fmt.Errorf("free the space of deleted images: %w", err)
	}
	g.images, g.bytes = 0, 0
	return nil
}

// unusedLayers returns those of the layers that no image has, and the number of all names.
func (c *catalog) unusedLayers(layers []image.Layer) (unused []image.Layer, names int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, l := range layers {
		if c.names[key{layerKey, l.Chain}] == nil {
			unused = append(unused, l)
		}
	}
	return unused, len(c.entries)
}
