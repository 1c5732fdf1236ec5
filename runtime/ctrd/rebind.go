package ctrd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// RebindSocket replaces the socket that is mounted at target, in the container of process pid, with the one now at source.
// A bind mount keeps the file that it was made of, while a server that restarts must create a new one.
func (r *Runtime) RebindSocket(id string, pid int, source, target string, readOnly bool) error {
	done := make(chan error, 1)
	go onDisposableThread(func() error { return rebindSocket(id, pid, source, target, readOnly) }, done)
	if err := <-done; err != nil {
		return fmt.Errorf("mount %s on %s: %w", source, target, err)
	}
	return nil
}

// rebindSocket moves its thread into the container's mount namespace, so the thread must not be reused afterwards.
func rebindSocket(id string, pid int, source, target string, readOnly bool) error {
	current, err := os.Stat(source)
	if err != nil {
		return err
	}

	// Only a detached mount can be carried into another namespace.
	detached, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return os.NewSyscallError("open_tree", err)
	}
	defer unix.Close(detached)

	if err := enterMounts(id, pid); err != nil {
		return err
	}
	name, err := enterParent(target)
	if err != nil {
		return err
	}

	mounted, err := os.Lstat(name)
	switch {
	case err != nil || os.SameFile(mounted, current): // if it is the same file, the new socket is mounted already
		return err
	case mounted.Mode().Type() != fs.ModeSocket:
		return errors.New("the container has something other than a socket there")
	}

	// Nothing can be mounted on top of a deleted file.
	if err := unix.Unmount(name, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
		return os.NewSyscallError("umount", err)
	}
	if err := unix.MoveMount(detached, "", unix.AT_FDCWD, name, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return os.NewSyscallError("move_mount", err)
	}

	err = unix.Mount("", name, "", unix.MS_PRIVATE, "")
	if err == nil && readOnly {
		err = unix.Mount("", name, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, "")
	}
	return os.NewSyscallError("mount", err)
}

// enterMounts moves this thread into the mount namespace of a process, and to its root.
func enterMounts(id string, pid int) error {
	ns, err := processFile(id, pid, "ns/mnt", unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer ns.Close()

	// setns refuses a thread that shares its root and working directory with other threads, as Go's threads do.
	if err := unix.Unshare(unix.CLONE_FS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	return os.NewSyscallError("setns", unix.Setns(int(ns.Fd()), unix.CLONE_NEWNS))
}

// enterParent changes to the directory of a mount point and returns its name there. A container can rename the
// directories above a mount point, but not the mount point itself.
func enterParent(path string) (name string, err error) {
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return "", err
	}
	return filepath.Base(path), os.NewSyscallError("chdir", unix.Chdir(filepath.Dir(path)))
}
