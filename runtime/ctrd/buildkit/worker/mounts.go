package worker

import (
	"context"
	"errors"
	"sync"

	"github.com/moby/buildkit/cache"
	"github.com/moby/buildkit/client"
)

// waitingCache makes a build step wait for a cache mount (RUN --mount=type=cache) whose size is being measured.
//
// BuildKit locks a cache mount to measure it, and gives a step that finds it locked a new, empty one. Without the wait
// this would be common: a build starts this worker, and BuildKit's first garbage collection follows a second later.
//
// Git clones do not pass through this type. If one is locked, BuildKit fetches it again.
type waitingCache struct {
	cache.Manager
	measuring sync.RWMutex // read-locked by each call that measures
}

// GetMutable implements cache.Manager. It returns cache.ErrLocked only for a record that a build holds.
func (c *waitingCache) GetMutable(ctx context.Context, id string, opts ...cache.RefOption) (cache.MutableRef, error) {
	ref, err := c.Manager.GetMutable(ctx, id, opts...)
	if !errors.Is(err, cache.ErrLocked) {
		return ref, err
	}

	// Wait until no DiskUsage or Prune is running, then try again.
	c.measuring.Lock()
	defer c.measuring.Unlock()
	return c.Manager.GetMutable(ctx, id, opts...)
}

// DiskUsage implements cache.Manager.
func (c *waitingCache) DiskUsage(ctx context.Context, info client.DiskUsageInfo) ([]*client.UsageInfo, error) {
	c.measuring.RLock()
	defer c.measuring.RUnlock()
	return c.Manager.DiskUsage(ctx, info)
}

// Prune implements cache.Manager. It measures the cache to compare it with its limits.
func (c *waitingCache) Prune(ctx context.Context, pruned chan client.UsageInfo, info ...client.PruneInfo) error {
	c.measuring.RLock()
	defer c.measuring.RUnlock()
	return c.Manager.Prune(ctx, pruned, info...)
}
