package ctrd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	goruntime "runtime"
	"strconv"

	"github.com/containerd/errdefs"
	specs "github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// ProcessFiles calls fn with the root that a container's process sees, including volumes and tmpfs mounts. It returns
// errdefs.ErrUnavailable if the process has exited.
func (r *Runtime) ProcessFiles(id string, pid int, fn func(*archive.Root) error) error {
	dir, err := processFile(id, pid, "root", unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return fmt.Errorf("open the container's root: %w: %w", err, errdefs.ErrUnavailable)
	}
	root := archive.From(dir)
	defer root.Close()
	return fn(root)
}

// processFile opens /proc/PID/name. It first pins /proc/PID and checks its cgroup, because the PID may have been reused
// by a process whose root is the host's.
func processFile(id string, pid int, name string, flags int) (*os.File, error) {
	proc, err := os.Open("/proc/" + strconv.Itoa(pid))
	if err != nil {
		return nil, err
	}
	defer proc.Close()

	fd, err := unix.Openat(int(proc.Fd()), "cgroup", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}

	f := os.NewFile(uintptr(fd), "cgroup")
	text, err := io.ReadAll(io.LimitReader(f, 1<<16))
	_ = f.Close()
	if err != nil {
		return nil, err
	}
	if !bytes.Contains(text, []byte("/"+id)) {
		return nil, fmt.Errorf("process %d is not the container's", pid)
	}

	fd, err = unix.Openat(int(proc.Fd()), name, flags|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

// StoppedFiles calls fn with the root of a container that has no task, with binds mounted on top. The binds live in a
// temporary mount namespace, so other processes do not see them and a crash leaks none.
func (r *Runtime) StoppedFiles(ctx context.Context, id string, binds []specs.Mount, readOnly bool, fn func(*archive.Root) error) error {
	return r.RootFS(ctx, id, func(dir string) error {
		done := make(chan error, 1)
		go onDisposableThread(func() error { return withBinds(dir, binds, readOnly, fn) }, done)
		return <-done
	})
}

// onDisposableThread runs fn on a thread that exits afterwards. It avoids the main thread, which cannot exit and whose
// namespaces /proc/self shows.
func onDisposableThread(fn func() error, done chan<- error) {
	goruntime.LockOSThread() // never unlocked: the thread ends with this goroutine
	if unix.Gettid() != unix.Getpid() {
		done <- fn()
		return
	}
	// This is the main thread. Keeping it locked forces the new goroutine onto another thread.
	inner := make(chan error, 1)
	go onDisposableThread(fn, inner)
	err := <-inner
	goruntime.UnlockOSThread()
	done <- err
}

// withBinds moves this thread into a new mount namespace, mounts binds below dir, and calls fn. The thread must not be
// reused afterwards.
func withBinds(dir string, binds []specs.Mount, readOnly bool, fn func(*archive.Root) error) error {
	if err := errors.Join(unix.Unshare(unix.CLONE_FS|unix.CLONE_NEWNS), unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")); err != nil {
		return fmt.Errorf("make a mount namespace: %w", err)
	}

	root, err := archive.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	for _, b := range binds {
		if err := bind(root, b); err != nil {
			return fmt.Errorf("bind %s to %s: %w", b.Source, b.Destination, err)
		}
	}

	if readOnly { // after the binds: their mount points may have to be made
		if err := unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""); err != nil {
			return fmt.Errorf("make the root read-only: %w", err)
		}
	}
	return fn(root)
}

// bind mounts b into root. A missing source is skipped.
func bind(root *archive.Root, b specs.Mount) error {
	st, err := os.Stat(b.Source)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	target, err := root.Mountpoint(b.Destination, st.IsDir())
	if err != nil {
		return err
	}
	defer target.Close()

	// Mounting through the descriptor keeps a symlink in the container from redirecting the mount to a host's path.
	path := "/proc/self/fd/" + strconv.Itoa(int(target.Fd()))
	if err := unix.Mount(b.Source, path, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
		return err
	}

	for _, o := range b.Options {
		if o != "ro" {
			continue
		}
		// target still refers to the file under the new mount, so reopen the path.
		top, err := root.Mountpoint(b.Destination, st.IsDir())
		if err != nil {
			return err
		}
		defer top.Close()
		return unix.Mount("", "/proc/self/fd/"+strconv.Itoa(int(top.Fd())), "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
	}
	return nil
}

// Export writes a container's whole root file system to w as a tar, without what is mounted into it.
func (r *Runtime) Export(ctx context.Context, id string, w io.Writer) error {
	return r.ReadRootFS(ctx, id, func(dir string) error {
		root, err := archive.Open(dir)
		if err != nil {
			return err
		}
		defer root.Close()
		return root.Pack(ctx, w, "/", archive.PackOptions{OneMount: true})
	})
}

// Usage returns the disk usage of a container's writable layer, in bytes.
func (r *Runtime) Usage(ctx context.Context, id string) (int64, error) {
	u, err := r.snapshotterOf(ctx, id).Usage(r.ctx(ctx), id)
	if err != nil {
		return 0, fmt.Errorf("size of container: %w", err)
	}
	return u.Size, nil
}
