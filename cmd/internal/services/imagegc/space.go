package imagegc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// diskPoll is how often the disk's use is measured.
	diskPoll = 5 * time.Second
	// reclaimAgain is the pause between two reclamations on a disk that stays short although nothing has changed.
	reclaimAgain = time.Minute
	// margin is how many percent below the threshold a reclamation goes, so that not every deploy needs one.
	margin = 5
	// noteTime is how long the status mentions a reclamation.
	noteTime = 24 * time.Hour
)

// Disk is the disk that holds this host's images.
type Disk struct {
	Usage func() diskspace.Usage
	// Threshold is the percentage of use above which the disk is short of space.
	Threshold int
	// ShrinkBuildCache deletes the oldest of the build cache until that many bytes are free, or all of it for 0. It reports whether
	// it has deleted anything, and may be nil.
	ShrinkBuildCache func(ctx context.Context, freeBytes uint64) (bool, error)
	// RemoveContainer removes a stopped container, but not its volumes.
	RemoveContainer func(ctx context.Context, id string) error
}

// reclaimed records the deletions of one call of reclaim.
type reclaimed struct {
	at         time.Time
	buildCache bool
	unused     int            // images
	releases   map[string]int // by stack, the number of the newest release (deployed version) that has lost an image
}

// String lists what was deleted, in words.
func (r *reclaimed) String() string {
	var parts []string
	if r.buildCache {
		parts = append(parts, "build cache")
	}
	if r.unused == 1 {
		parts = append(parts, "1 unused image")
	} else if r.unused > 1 {
		parts = append(parts, fmt.Sprintf("%d unused images", r.unused))
	}
	for _, stack := range slices.Sorted(maps.Keys(r.releases)) {
		parts = append(parts, fmt.Sprintf("images of %s up to release %d", stack, r.releases[stack]))
	}
	return strings.Join(parts, " and ")
}

// RunReclaimer frees disk space whenever it is short, until ctx ends.
func (c *Collector) RunReclaimer(ctx context.Context) {
	var last time.Time
	for range wait.Every(ctx, diskPoll) {
		if !c.cfg.Disk.Usage().IsShort(c.cfg.Disk.Threshold) {
			last = time.Time{}
			continue
		}
		// mayReclaim is set when an image may have become deletable since the last attempt.
		if c.mayReclaim.Swap(false) || time.Since(last) > reclaimAgain {
			c.reclaim(ctx, c.cfg.Disk.Threshold-margin)
			last = time.Now()
		}
	}
}

// ReclaimSpace frees space after a build or a pull has run out of it. The amount needed is unknown, so the goal is a
// half-empty disk. If that much is free, another disk must have been full, such as an external builder's.
func (c *Collector) ReclaimSpace(ctx context.Context) api.ReclaimedSpace {
	const half = 50
	began := time.Now()
	c.reclaim(ctx, half)

	// Include recent deletions: RunReclaimer may have freed the space already, but too late for the build or pull.
	return api.ReclaimedSpace{Deleted: c.reclaimedSince(began.Add(-2 * diskPoll))}
}

// Reclaimed describes this host's last deletions for lack of space, or returns "" if they are older than noteTime.
func (c *Collector) Reclaimed() string { return c.reclaimedSince(time.Now().Add(-noteTime)) }

func (c *Collector) reclaimedSince(since time.Time) string {
	if last := c.lastReclaimed.Load(); last != nil && last.at.After(since) {
		return last.String()
	}
	return ""
}

// reclaim deletes build cache and then images, the cheapest to replace first, until the disk is at most goal percent
// full.
func (c *Collector) reclaim(ctx context.Context, goal int) {
	c.reclaiming.Lock()
	defer c.reclaiming.Unlock()

	done := &reclaimed{releases: map[string]int{}}
	cacheErr := c.reclaimBuildCache(ctx, goal, done)
	imagesErr := c.reclaimImages(ctx, goal, done)
	if err := errors.Join(cacheErr, imagesErr); err != nil && ctx.Err() == nil {
		c.cfg.Log.Warn("cannot free disk space; will retry", "err", err)
	}

	if deleted := done.String(); deleted != "" {
		c.cfg.Log.Warn("the disk was short of space", "deleted", deleted)
		done.at = time.Now()
		c.lastReclaimed.Store(done)
	}
}

func (c *Collector) reclaimBuildCache(ctx context.Context, goal int, done *reclaimed) error {
	disk := c.cfg.Disk
	if disk.ShrinkBuildCache == nil {
		return nil
	}

	// BuildKit only estimates the freed space, and ignores inodes. The first pass aims one percent beyond the goal. If
	// that is not enough, the second pass deletes all cache.
	for _, freeBytes := range []uint64{disk.Usage().WantedBytes(goal - 1), 0} {
		if !disk.Usage().IsShort(goal) {
			return nil
		}
		deleted, err := disk.ShrinkBuildCache(ctx, freeBytes)
		done.buildCache = done.buildCache || deleted
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *Collector) reclaimImages(ctx context.Context, goal int, done *reclaimed) error {
	images, err := c.loadExpendable(ctx)
	if err != nil {
		return err
	}

	var errs []error
	for _, img := range images {
		if !c.cfg.Disk.Usage().IsShort(goal) {
			break
		}
		switch deleted, err := c.deleteImage(ctx, img); {
		case err != nil:
			errs = append(errs, err)
		case !deleted:
		case img.release.Number == 0:
			done.unused++
		default:
			done.releases[img.release.Stack] = max(done.releases[img.release.Stack], img.release.Number)
		}
	}
	return errors.Join(errs...)
}

// loadExpendable returns the images that may be deleted, in the order of deletion. It returns none outside a cluster: a
// host that has left its cluster may be about to restore a backup, which needs the images.
func (c *Collector) loadExpendable(ctx context.Context) ([]expendable, error) {
	names, err := c.cfg.Images.Names(ctx)
	if err != nil || len(names) == 0 || !c.cfg.Cluster.Clustered() { // see updateTags
		return nil, err
	}

	usage, err := c.cfg.Evaluate(ctx, names)
	if err != nil {
		return nil, err
	}
	return findExpendable(names, usage, c.cfg.Users, time.Now()), nil
}

// deleteImage removes the containers of an image's ended replicas. It then deletes the image by dropping its names,
// unless the image has ceased to be expendable in the meantime.
func (c *Collector) deleteImage(ctx context.Context, img expendable) (deleted bool, err error) {
	for _, container := range img.containers {
		if err := c.cfg.Disk.RemoveContainer(ctx, container.ID); err != nil && !errdefs.IsNotFound(err) {
			return false, err
		}
	}

	isUnused := func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
		defer cancel()

		latest, err := c.loadExpendable(ctx)
		return slices.ContainsFunc(latest, func(e expendable) bool { return e.id == img.id && len(e.containers) == 0 }), err
	}

	// Now that the containers are gone, Collector.Run may drop the names first. The image still counts as deleted.
	deleted = len(img.containers) > 0
	for _, name := range img.names {
		dropped, err := c.cfg.Images.Drop(ctx, name, isUnused)
		if err != nil {
			return false, err
		}
		if dropped {
			deleted = true
			c.publish(events.ActionUnTag, name.ID, name.Ref)
		}
	}
	return deleted, nil
}
