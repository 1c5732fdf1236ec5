package engine

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/mount"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/container"
)

// Filesystems reads and writes containers' files, for cp, export, diff and commit. It also passes a replica's writable
// layer on to the replica's next container.
type Filesystems struct {
	events     *eventlog.Feed
	containers *inventory.Inventory
	volumes    *volumes.Volumes
	files      Files

	mounter *mounter
	users   *userCache
}

func newFilesystems(cfg Config, mounter *mounter, users *userCache) *Filesystems {
	return &Filesystems{
		events:     cfg.Events,
		containers: cfg.Containers,
		volumes:    cfg.Volumes,
		files:      cfg.Files,
		mounter:    mounter,
		users:      users,
	}
}

// ContainerStatPath describes one path of a container.
func (fsys *Filesystems) ContainerStatPath(ctx context.Context, ref, path string) (mobycontainer.PathStat, error) {
	c, err := fsys.containers.Find(ref)
	if err != nil {
		return mobycontainer.PathStat{}, err
	}
	var out mobycontainer.PathStat
	err = fsys.withRoot(ctx, c, path, func(root *archive.Root) (err error) {
		out, err = statPath(root, ref, path)
		return err
	})
	return out, err
}

func statPath(root *archive.Root, ref, path string) (mobycontainer.PathStat, error) {
	s, err := root.Stat(archive.Clean(path))
	if err != nil {
		return mobycontainer.PathStat{}, pathError(err, ref, path)
	}
	return mobycontainer.PathStat{Name: s.Name, Size: s.Size, Mode: s.Mode, Mtime: s.Mtime, LinkTarget: s.LinkTarget}, nil
}

// pathError returns docker's error for a missing or invalid path.
func pathError(err error, ref, path string) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return apierror.NotFound("Could not find the file %s in container %s", path, ref)
	case errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP), errors.Is(err, unix.ENAMETOOLONG), errors.Is(err, unix.EINVAL):
		return apierror.Invalid("%v", err)
	}
	return err
}

// ContainerArchive writes a path of a container as a tar archive. Once the path is found, it calls begin for the writer.
func (fsys *Filesystems) ContainerArchive(
	ctx context.Context, ref, path string, begin func(mobycontainer.PathStat) io.Writer,
) error {
	c, err := fsys.containers.Find(ref)
	if err != nil {
		return err
	}

	clean := archive.Clean(path)
	err = fsys.withRoot(ctx, c, path, func(root *archive.Root) error {
		st, err := statPath(root, ref, path)
		if err != nil {
			return err
		}
		return root.Pack(ctx, begin(st), clean, archive.PackOptions{Name: archive.ArchiveName(clean)})
	})
	if err == nil {
		publishEvent(fsys.events, c, events.ActionArchivePath)
	}
	return err
}

// ContainerExtract unpacks a tar archive into a directory of a container.
func (fsys *Filesystems) ContainerExtract(
	ctx context.Context, ref, path string, o api.ExtractOptions, r io.Reader,
) error {
	c, err := fsys.containers.Find(ref)
	if err != nil {
		return err
	}

	spec := c.Spec()
	done, err := fsys.volumes.Mounter.Borrow(&spec)
	if err != nil {
		return err
	}
	defer done()

	unpack := archive.UnpackOptions{KeepKind: o.NoOverwriteDirNonDir}
	if o.CopyUIDGID {
		if unpack.Owner, err = fsys.owner(ctx, c); err != nil {
			return err
		}
	}

	err = fsys.withRoot(ctx, c, path, func(root *archive.Root) error {
		// The trailing slash follows a final symlink: the archive goes into the directory that it points to.
		if _, err := root.Stat(archive.Clean(path + "/")); err != nil {
			if errors.Is(err, unix.ENOTDIR) {
				return archive.ErrNotDirectory
			}
			return pathError(err, ref, path)
		}
		c.Pristine.Store(false)
		return root.Unpack(ctx, r, archive.Clean(path), unpack)
	})
	if errors.Is(err, unix.EROFS) {
		return apierror.Forbidden("container rootfs or the mounted volume is marked read-only: %v", err)
	}
	if err == nil {
		publishEvent(fsys.events, c, events.ActionExtractToDir)
	}
	return err
}

// owner returns the container's user, or nil if it has none set.
func (fsys *Filesystems) owner(ctx context.Context, c *inventory.Container) (*archive.Owner, error) {
	spec := c.Spec()
	if spec.Config.User == "" {
		return nil, nil
	}
	if !c.Status().Running() {
		c.Op.Lock() // its root is mounted for a moment, which a start must not do at the same time
		defer c.Op.Unlock()
	}
	u, _, err := fsys.users.lookup(ctx, &spec, c.Pristine.Load())
	if err != nil {
		return nil, err
	}
	return &archive.Owner{UID: int(u.UID), GID: int(u.GID)}, nil
}

// withRoot calls fn with a container's root: the process's view if it is running, else its layer with its mounts.
// A stopped container cannot be started meanwhile. fn works on path, so the mounts above and below that must answer.
func (fsys *Filesystems) withRoot(
	ctx context.Context, c *inventory.Container, path string, fn func(*archive.Root) error,
) error {
	within := func(inner, outer string) bool { return outer == "/" || strings.HasPrefix(inner+"/", outer+"/") }
	path = filepath.Join("/", path)
	apart := func(m container.Mount) bool {
		return c.Status().Running() && !within(path, m.Target) && !within(m.Target, path)
	}
	if err := fsys.volumes.Storage.Reach(slices.DeleteFunc(slices.Clone(c.Spec().Mounts), apart)...); err != nil {
		return err
	}

	if st := c.Status(); st.Running() {
		err := fsys.files.ProcessFiles(c.ID, st.Pid, fn)
		if !errdefs.IsUnavailable(err) {
			return err
		}
		// The container has just exited. Its cleanup needs the lock taken below, so wait for that first.
		if ended, werr := c.WaitGone(ctx, nil); werr != nil || !ended {
			return errors.Join(err, werr)
		}
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	spec, st := c.Spec(), c.Status()
	switch {
	case c.Removed():
		return apierror.NoSuchContainer(c.ID)
	case st.Running():
		return fsys.files.ProcessFiles(c.ID, st.Pid, fn)
	}

	defer fsys.mounter.unpinSubpaths(c.ID)
	binds, err := fsys.mounter.bindsOf(spec)
	if err != nil {
		return err
	}
	return fsys.files.StoppedFiles(ctx, c.ID, binds, spec.HostConfig.ReadonlyRootfs, fn)
}

// bindsOf returns the bind mounts that a start would make, without a task's secrets and configs, which have gone with its end.
func (mt *mounter) bindsOf(s container.Spec) ([]specs.Mount, error) {
	s.Mounts = slices.DeleteFunc(slices.Clone(s.Mounts), func(m container.Mount) bool {
		inExecRoot := strings.HasPrefix(m.Source, filepath.Clean(mt.execRoot)+"/")
		return m.Type == mount.TypeBind && inExecRoot && absent(m.Source)
	})

	mounts, err := mt.userMounts(&s)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(mounts, func(m specs.Mount) bool { return m.Type != "bind" }), nil
}

// ContainerExport writes a container's whole root file system as a tar.
func (fsys *Filesystems) ContainerExport(ctx context.Context, ref string, w io.Writer) error {
	c, err := fsys.containers.Find(ref)
	if err != nil {
		return err
	}
	if !c.Status().Running() {
		c.Op.Lock()
		defer c.Op.Unlock()
	}
	if err := fsys.files.Export(ctx, c.ID, w); err != nil {
		return err
	}
	publishEvent(fsys.events, c, events.ActionExport)
	return nil
}

func absent(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
