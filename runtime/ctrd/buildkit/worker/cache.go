package worker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/pkg/gc"
	"github.com/containerd/errdefs"
	controlapi "github.com/moby/buildkit/api/services/control"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/cmd/buildkitd/config"
	"github.com/moby/buildkit/util/disk"
	"github.com/moby/buildkit/worker/base"
	"google.golang.org/grpc"

	"github.com/minictl/minictl/runtime/diskspace"
)

// openCache returns the ID of the cache. The cache has two halves: databases in root, and layers in containerd, which
// leases protect from garbage collection. If either was lost, the other is deleted too, because BuildKit would fail
// every build that it takes for cached. A damaged cache is deleted whole.
func openCache(ctx context.Context, root string, ls leases.Manager, damaged bool) (id string, err error) {
	held, err := ls.List(ctx)
	if err != nil {
		return "", err
	}

	id, err = base.ID(root)
	// base.ID makes up a new ID if root has none. So the marker is found only if both halves have survived.
	if err == nil && !damaged && slices.ContainsFunc(held, func(l leases.Lease) bool { return l.ID == marker(id) }) {
		return id, nil
	}

	for _, l := range held {
		if err := ls.Delete(ctx, l); err != nil && !errdefs.IsNotFound(err) {
			return "", err
		}
	}
	if _, err := collector(ls)(ctx); err != nil { // or BuildKit would find the base images' layers again
		return "", err
	}
	if err := errors.Join(os.RemoveAll(root), os.MkdirAll(root, 0o700)); err != nil {
		return "", err
	}

	if id, err = base.ID(root); err != nil {
		return "", err
	}
	_, err = ls.Create(ctx, leases.WithID(marker(id)))
	return id, err
}

// marker names the lease which shows that containerd's half belongs to the cache with this ID.
func marker(id string) string { return "cache-" + id }

// collector returns a function that runs containerd's garbage collection, by deleting a lease synchronously.
func collector(ls leases.Manager) func(context.Context) (gc.Stats, error) {
	return func(ctx context.Context) (gc.Stats, error) {
		l, err := ls.Create(ctx, leases.WithRandomID(), leases.WithExpiration(time.Hour))
		if err != nil {
			return nil, err
		}
		return nil, ls.Delete(ctx, l, leases.SynchronousDelete)
	}
}

// cachePolicy returns buildkitd's default limits for the disk of root.
func cachePolicy(root string) ([]client.PruneInfo, error) {
	size, err := disk.GetDiskStat(root)
	if err != nil {
		return nil, fmt.Errorf("measure the disk of %s: %w", root, err)
	}

	var out []client.PruneInfo
	for _, rule := range config.DefaultGCPolicy(config.GCConfig{}, size) {
		out = append(out, client.PruneInfo{
			All:           rule.All,
			Filter:        rule.Filters,
			KeepDuration:  rule.KeepDuration.Duration,
			ReservedSpace: rule.ReservedSpace.AsBytes(size),
			MaxUsedSpace:  rule.MaxUsedSpace.AsBytes(size),
			MinFreeSpace:  rule.MinFreeSpace.AsBytes(size),
		})
	}
	return out, nil
}

// guardDiskSpace is a gRPC interceptor that cancels a build when the disk is almost full. It then empties the cache,
// which holds the files that the build has written.
func (w *hostWorker) guardDiskSpace(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (res any, err error) {
	if info.FullMethod != controlapi.Control_Solve_FullMethodName {
		return next(ctx, req)
	}

	err = diskspace.Keep(ctx, diskspace.At(w.Root), func(ctx context.Context) error {
		res, err = next(ctx, req)
		return err
	})
	if errors.Is(err, diskspace.ErrFull) {
		go w.emptyCache(context.WithoutCancel(ctx)) // buildx waits only briefly for the reason
	}
	return res, err
}

// emptyCache prunes until nothing is left, for at most a minute. Cancelled steps let go of their files a little later, and
// BuildKit does not say when.
func (w *hostWorker) emptyCache(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for tick := time.Tick(100 * time.Millisecond); ctx.Err() == nil; <-tick {
		_ = w.Prune(ctx, nil, client.PruneInfo{All: true}) // on a full disk this may fail at first
		if left, err := w.Worker.DiskUsage(ctx, client.DiskUsageInfo{}); err == nil && len(left) == 0 {
			return
		}
	}
}
