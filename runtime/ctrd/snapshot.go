package ctrd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	"github.com/containerd/typeurl/v2"
	"github.com/moby/sys/mountinfo"
	"github.com/opencontainers/image-spec/identity"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/archive"
)

// labelContainer marks a snapshot, containerd's word for a layer on disk, with the container it belongs to.
const labelContainer = "minictl/container"

// Create makes a container's record and its writable layer on top of the image's.
func (r *Runtime) Create(ctx context.Context, id, imageID string, labels map[string]string) error {
	ctx = r.ctx(ctx)
	img, err := r.images.Resolve(ctx, imageID)
	if err != nil {
		return fmt.Errorf("create container: %w", err)
	}

	layers, err := img.RootFS(ctx)
	if err != nil {
		return fmt.Errorf("create container: read image %s: %w", img.Name(), err)
	}

	rec, err := r.newRecord(id, img.Name(), labels)
	if err != nil {
		return err
	}

	create := func(ctx context.Context) error { return r.create(ctx, rec, identity.ChainID(layers).String()) }
	if err = r.batchWrites(ctx, create); errdefs.IsNotFound(err) {
		// Pulled or imported, never unpacked.
		if err := r.images.Unpack(ctx, img.Target(), nil); err != nil {
			return fmt.Errorf("create container: unpack image %s: %w", img.Name(), err)
		}
		err = r.batchWrites(ctx, create)
	}
	if err != nil {
		return fmt.Errorf("create container: %w", err)
	}
	return nil
}

// CreateEmpty is Create without an image: the container's root has no files.
func (r *Runtime) CreateEmpty(ctx context.Context, id string) error {
	rec, err := r.newRecord(id, "", nil)
	if err != nil {
		return err
	}
	return r.batchWrites(r.ctx(ctx), func(ctx context.Context) error { return r.create(ctx, rec, "") })
}

// newRecord returns containerd's record for a new container. containerd requires a spec, so the record has an empty
// one. The real spec is given with each task.
func (r *Runtime) newRecord(id, image string, labels map[string]string) (containers.Container, error) {
	spec, err := typeurl.MarshalAny(&specs.Spec{})
	if err != nil {
		return containers.Container{}, fmt.Errorf("create container: encode spec: %w", err)
	}

	return containers.Container{
		ID: id, Labels: labels, Image: image, Spec: spec, Runtime: containers.RuntimeInfo{Name: r.shim},
		Snapshotter: r.snapshotter, SnapshotKey: id,
	}, nil
}

// batchWrites runs fn in one metadata transaction of the embedded containerd if possible, because each separate change
// costs two syncs. The native snapshotter is excluded: it copies whole images, which would block all other changes.
func (r *Runtime) batchWrites(ctx context.Context, fn func(context.Context) error) error {
	if r.server == nil || r.snapshotter == native {
		return fn(ctx)
	}
	return r.server.gc.tryInTransaction(ctx, fn)
}

// create makes the writable layer, and stores the record. The label keeps the layer from containerd's garbage
// collector without the two writes that a lease would take.
func (r *Runtime) create(ctx context.Context, rec containers.Container, parent string) error {
	sn := r.client.SnapshotService(r.snapshotter)
	mounts, err := sn.Prepare(ctx, rec.ID, parent, snapshots.WithLabels(map[string]string{
		"containerd.io/gc.root": time.Now().UTC().Format(time.RFC3339),
		labelContainer:          rec.ID,
	}))
	if err == nil {
		r.markAsContainer(rec.ID, mounts)
	}
	if err == nil && parent != "" && upperDir(mounts) == "" {
		// Without overlayfs the layer is a copy of the image, which restoreLayerDirs cannot recreate after a power cut.
		err = syncFS(mounts[0].Source)
	}
	if err != nil {
		return fmt.Errorf("prepare layer: %w", err)
	}

	// Undo the layer if the record cannot be stored. A record that exists already refers to the layer by the same ID,
	// so the layer stays in that case.
	if _, err = r.records.Create(ctx, rec); err != nil && !errdefs.IsAlreadyExists(err) {
		_ = sn.Remove(context.WithoutCancel(ctx), rec.ID)
	}
	return err
}

func syncFS(dir string) error {
	root, err := archive.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return root.Sync()
}

// restoreLayerDirs recreates the directories of a writable layer if a power cut came before they were on disk. No file
// in them can have been synced, so no durable data is lost. Syncing them at creation would slow every run.
func restoreLayerDirs(ctx context.Context, sn snapshots.Snapshotter, id string) error {
	mounts, err := sn.Mounts(ctx, id)
	upper := upperDir(mounts)
	if err != nil || upper == "" || exists(upper) {
		return err
	}

	dir := filepath.Dir(upper)
	return errors.Join(os.MkdirAll(dir, 0o700), os.MkdirAll(filepath.Join(dir, "work"), 0o711), os.Mkdir(upper, 0o755))
}

// Containers lists the IDs of all containers that have a record.
func (r *Runtime) Containers(ctx context.Context) ([]string, error) {
	all, err := r.records.List(r.ctx(ctx))
	if err != nil {
		return nil, fmt.Errorf("list containers: %w", err)
	}
	ids := make([]string, len(all))
	for i, c := range all {
		ids[i] = c.ID
	}
	return ids, nil
}

// Remove removes a container's task, killing it if need be, its record and its
// writable layer. It returns nil when they are absent.
func (r *Runtime) Remove(ctx context.Context, id string) error {
	t, err := r.LoadTask(ctx, id)
	switch {
	case err == nil:
		if err := t.Destroy(ctx); err != nil {
			return fmt.Errorf("remove container: %w", err)
		}
	case !errdefs.IsNotFound(err):
		return fmt.Errorf("remove container: %w", err)
	default:
		// There is no task, but a daemon that was killed while it created one may have left processes.
		if err := r.purgeInherited(ctx, id); err != nil {
			return fmt.Errorf("remove container: %w", err)
		}
	}

	ctx = r.ctx(ctx)
	// The record names the snapshotter, so it is looked up before the record is deleted. scheduleNudge requests a later
	// garbage collection, in case an external containerd misses the removal.
	layers := r.snapshotterOf(ctx, id)
	defer r.scheduleNudge()
	return r.batchWrites(ctx, func(ctx context.Context) error {
		if err := r.records.Delete(ctx, id); err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("remove container: %w", err)
		}
		if err := layers.Remove(ctx, id); err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("remove container's layer: %w", err)
		}
		return nil
	})
}

// RootFS calls fn with the container's mounted root. It reuses the mount of a container that has a task, because
// overlayfs does not support mounting an upper directory twice.
func (r *Runtime) RootFS(ctx context.Context, id string, fn func(root string) error) error {
	return r.withRoot(ctx, id, mount.WithTempMount, fn)
}

// ReadRootFS is RootFS for an fn that only reads. The end of a writable mount would sync the whole disk.
func (r *Runtime) ReadRootFS(ctx context.Context, id string, fn func(root string) error) error {
	return r.withRoot(ctx, id, mount.WithReadonlyTempMount, fn)
}

// tempMounter mounts a root for the duration of a call.
type tempMounter func(context.Context, []mount.Mount, func(root string) error) error

func (r *Runtime) withRoot(ctx context.Context, id string, withMount tempMounter, fn func(root string) error) error {
	ctx = r.ctx(ctx)
	if live := r.liveRoot(ctx, id); live != "" {
		return fn(live)
	}
	mounts, err := r.snapshotterOf(ctx, id).Mounts(ctx, id)
	if err != nil {
		return fmt.Errorf("mount root of container: %w", err)
	}
	return withMount(ctx, mounts, fn)
}

// liveRoot returns the mounted root of a container with a task, or "".
func (r *Runtime) liveRoot(ctx context.Context, id string) string {
	if r.server != nil {
		path := filepath.Join(r.bundle(id), "rootfs")
		if mounted, err := mountinfo.Mounted(path); err == nil && mounted {
			return path
		}
		return ""
	}

	// An external containerd's bundle directory is unknown and may be in another mount namespace, so use the process's
	// root.
	t, err := r.LoadTask(ctx, id)
	if err != nil || t.Pid() == 0 {
		return ""
	}

	if path := fmt.Sprintf("/proc/%d/root", t.Pid()); exists(path) {
		return path
	}
	return ""
}

// bundle is where an embedded containerd keeps a task's files.
func (r *Runtime) bundle(id string) string {
	return filepath.Join(r.cfg.State, "io.containerd.runtime.v2.task", Namespace, id)
}

// sweep cleans up after a crash. It removes exec FIFOs, leases and the writable layers that have no container, and
// restores missing directories of the other writable layers.
func (r *Runtime) sweep(ctx context.Context) error {
	ctx = r.ctx(ctx)
	ids, err := r.Containers(ctx)
	if err != nil {
		return err
	}

	known := map[string]bool{}
	for _, id := range ids {
		known[id] = true
	}

	sn := r.client.SnapshotService(r.snapshotter)
	var orphans, layers []string
	err = sn.Walk(ctx, func(_ context.Context, i snapshots.Info) error {
		if id := i.Labels[labelContainer]; id != "" && !known[id] {
			orphans = append(orphans, i.Name)
		} else {
			layers = append(layers, i.Name)
		}
		return nil
	}, fmt.Sprintf("labels.%q", labelContainer))
	for _, name := range orphans {
		r.log.Info("removed layer without a container", "container", name)
		_ = sn.Remove(ctx, name)
	}

	for _, name := range layers {
		err = errors.Join(err, restoreLayerDirs(ctx, sn, name))
	}

	_ = os.RemoveAll(r.execDir())
	err = errors.Join(err, r.images.SweepMounts(ctx))

	// An external containerd may serve another daemon, so its leases are left to expire.
	if r.cfg.External == "" {
		err = errors.Join(err, r.images.SweepLeases(ctx))
	}

	defer r.scheduleNudge()
	return errors.Join(err, collect(ctx, sn)) // deletes the files of layers that were removed before the crash
}

func (r *Runtime) execDir() string { return filepath.Join(r.cfg.State, "exec") }
