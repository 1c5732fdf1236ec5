// Package sandbox creates containers' network namespaces and configures their interfaces.
//
// A namespace is kept alive by a bind mount, not by a process. It exists before the container starts and survives
// restarts of the daemon or the container. The mounted file is its only record.
package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// Create creates a network namespace and mounts it at path, whose last element becomes the sandbox's ID. As in docker,
// lo is up and IPv6 is disabled on new interfaces until an endpoint needs it. Create keeps a live namespace at path,
// and reuses a stale file left by a crash.
func Create(ctx context.Context, path string) (netdriver.Sandbox, error) {
	s := netdriver.Sandbox{ID: filepath.Base(path), Path: path}
	if err := ctx.Err(); err != nil {
		return s, err
	}
	if Exists(path) {
		return s, nil
	}

	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return s, fmt.Errorf("create sandbox %s: %w", s.ID, err)
	}

	unlock, err := lock(dir)
	if err != nil {
		return s, fmt.Errorf("create sandbox %s: %w", s.ID, err)
	}
	defer unlock()

	if Exists(path) { // another caller made it while we waited
		return s, nil
	}

	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o444)
	if err != nil {
		return s, fmt.Errorf("create sandbox %s: %w", s.ID, err)
	}
	f.Close()

	done := make(chan error, 1)
	go func() { done <- unshare(path) }()
	if err := <-done; err != nil {
		return s, errors.Join(fmt.Errorf("create sandbox %s: %w", s.ID, err), Remove(path))
	}
	return s, nil
}

// unshare creates the namespace and must run in its own goroutine. If the thread cannot return to its original
// namespace, it stays locked and exits with the goroutine.
func unshare(path string) error {
	runtime.LockOSThread()
	home, err := os.Open(nl.Self)
	if err != nil {
		runtime.UnlockOSThread()
		return err
	}
	defer home.Close()

	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("unshare the network namespace: %w", err)
	}

	err = setUp(path)
	if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
		runtime.UnlockOSThread()
	}
	return err
}

// setUp prepares the calling thread's new namespace. It mounts it last, so that a mounted namespace is always ready.
func setUp(path string) error {
	c, err := nl.Here()
	if err != nil {
		return err
	}
	defer c.Close()

	if err := nl.SetSysctl("net/ipv6/conf/default/disable_ipv6", "1"); err != nil && !errdefs.IsNotFound(err) {
		return err
	}

	lo, err := c.Link("lo")
	if err != nil {
		return err
	}

	if err := c.SetUp(lo.Index); err != nil {
		return err
	}
	if err := unix.Mount(nl.Self, path, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mount the network namespace at %s: %w", path, err)
	}
	return nil
}

// Remove unmounts and unlinks a namespace, if it exists. The kernel deletes its devices with the last reference.
func Remove(path string) error {
	for {
		err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
			break // no mount is left; a crash may have stacked several
		}
		if err != nil {
			return fmt.Errorf("remove sandbox %s: unmount: %w", filepath.Base(path), err)
		}
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove sandbox %s: %w", filepath.Base(path), err)
	}
	return nil
}

// List returns the sorted names of the sandboxes in dir, including stale files. A missing directory counts as empty.
func List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list sandboxes: %w", err)
	}

	var ids []string
	for _, e := range entries {
		if !e.IsDir() {
			ids = append(ids, e.Name())
		}
	}

	slices.Sort(ids)
	return ids, nil
}

// Do runs fn on a dedicated thread inside the sandbox at path. It returns ErrNotFound if there is none.
func Do(path string, fn func() error) error { return nl.Enter(path, fn) }

// Exists reports whether a namespace is mounted at path. It is false for a stale file.
func Exists(path string) bool {
	var st unix.Statfs_t
	return unix.Statfs(path, &st) == nil && st.Type == unix.NSFS_MAGIC
}

// lock serializes the creation of sandboxes in dir, also across processes.
func lock(dir string) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", dir, err)
	}
	return func() { f.Close() }, nil
}

// ShareDir makes dir a shared mount point, as `ip netns add` does. Otherwise the first `ip netns add` would bind-mount
// dir over itself, hiding a second reference to every namespace in it that Remove could not release.
func ShareDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return shareError(dir, err)
	}
	err := unix.Mount("", dir, "none", unix.MS_SHARED|unix.MS_REC, "")
	if !errors.Is(err, unix.EINVAL) { // EINVAL: not a mount point yet
		return shareError(dir, err)
	}
	if err := unix.Mount(dir, dir, "none", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return shareError(dir, err)
	}
	return shareError(dir, unix.Mount("", dir, "none", unix.MS_SHARED|unix.MS_REC, ""))
}

// UnshareDir undoes ShareDir if dir is empty. Call it after the daemon has stopped, because even a concurrent path
// lookup in dir makes the mount busy, and a busy mount is left in place.
func UnshareDir(dir string) error {
	if left, err := List(dir); err != nil || len(left) > 0 {
		return err
	}
	err := unix.Unmount(dir, unix.UMOUNT_NOFOLLOW)
	if errors.Is(err, unix.EBUSY) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
		return nil // in use again, not a mount point, or gone
	}
	if err != nil {
		return fmt.Errorf("unshare directory %s: %w", dir, err)
	}
	return nil
}

// shareError adds context to a non-nil error of ShareDir.
func shareError(dir string, err error) error {
	if err != nil {
		return fmt.Errorf("share directory %s: %w", dir, err)
	}
	return nil
}
