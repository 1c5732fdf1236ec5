package worker

import (
	"context"
	"strings"

	"github.com/moby/buildkit/cache"
	"github.com/moby/buildkit/frontend"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/snapshot"
	"github.com/moby/buildkit/solver"
	"github.com/moby/buildkit/solver/llbsolver/ops"
	"github.com/moby/buildkit/solver/pb"
	"github.com/moby/buildkit/worker"

	"github.com/minictl/minictl/runtime/ctrd/writeback"
)

// ResolveOp implements worker.Worker. A step ends with an unmount, at which overlayfs syncs the disk, so the files of COPY and ADD
// are written meanwhile. Those of RUN are not, because many are deleted before the step ends.
func (w *hostWorker) ResolveOp(
	v solver.Vertex, bridge frontend.FrontendLLBBridge, sm *session.Manager, proxy worker.ProxyOpt,
) (solver.Op, error) {
	if op, ok := v.Sys().(*pb.Op); ok {
		if file, ok := op.Op.(*pb.Op_File); ok {
			return ops.NewFileOp(v, file, writebackCache{w.CacheMgr, w.Snapshotter}, w.ParallelismSem, w.Worker)
		}
	}
	return w.Worker.ResolveOp(v, bridge, sm, proxy)
}

type writebackCache struct {
	cache.Manager
	snapshots snapshot.Snapshotter
}

// New implements cache.Manager. ctx ends with the step.
func (c writebackCache) New(
	ctx context.Context, parent cache.ImmutableRef, g session.Group, opts ...cache.RefOption,
) (cache.MutableRef, error) {
	record, err := c.Manager.New(ctx, parent, g, opts...)
	if err != nil {
		return nil, err
	}
	if dir := c.upperDir(ctx, record.ID()); dir != "" {
		writeback.Start(ctx, dir)
	}
	return record, nil
}

// upperDir returns "" for a record that overlayfs does not mount.
func (c writebackCache) upperDir(ctx context.Context, id string) string {
	mountable, err := c.snapshots.Mounts(ctx, id) // a new record's snapshot has its ID
	if err != nil {
		return ""
	}
	mounts, release, err := mountable.Mount() // only lists them
	if err != nil {
		return ""
	}
	defer release()

	for _, m := range mounts {
		for _, option := range m.Options {
			if dir, ok := strings.CutPrefix(option, "upperdir="); ok {
				return dir
			}
		}
	}
	return ""
}
