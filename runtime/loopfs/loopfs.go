// Package loopfs keeps an XFS with reflinks (copy-on-write clones of files) in a file, and mounts it through a loop
// device.
//
// All of the file's blocks are allocated in advance. Otherwise a full disk would fail writes that XFS has already accepted.
package loopfs

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/diskspace"
)

// ErrNoMkfs means that the package xfsprogs is not installed. Only Create needs it.
var ErrNoMkfs = errors.New("mkfs.xfs is not installed")

// ErrNotMounted means that the file system is not at its mount point.
var ErrNotMounted = errors.New("the file system is not mounted")

// FileSystem is the path of a file, and of the directory that it is mounted on.
type FileSystem struct{ File, Dir string }

// Exists reports whether the file is there.
func (fs FileSystem) Exists() bool {
	_, err := os.Lstat(fs.File)
	return err == nil
}

// Create makes an empty file system of size bytes. After a failure, the caller must remove the file.
func (fs FileSystem) Create(size int64) error {
	mkfs, err := exec.LookPath("mkfs.xfs")
	if err != nil {
		return ErrNoMkfs
	}
	disk := diskspace.At(filepath.Dir(fs.File))
	st, err := disk()
	if err != nil {
		return err
	}
	if st.Type != unix.EXT4_SUPER_MAGIC && st.Type != unix.XFS_SUPER_MAGIC {
		return errors.New("the disk has neither ext4 nor XFS, so it cannot reserve the space for a file system in a file")
	}
	if err := diskspace.Fits(disk, size); err != nil {
		return err
	}

	file, err := os.OpenFile(fs.File, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.Truncate(size); err != nil {
		return err
	}

	// -K skips the discarding of blocks. maxpct=100 lets inodes take any share of the space.
	out, err := exec.Command(mkfs, "-q", "-K", "-m", "reflink=1", "-i", "maxpct=100", fs.File).CombinedOutput()
	if err != nil {
		return fmt.Errorf("mkfs.xfs: %w: %s", err, bytes.TrimSpace(out))
	}
	return allocate(file, size)
}

// statBlockSize is the unit of Stat_t.Blocks, in bytes.
const statBlockSize = 512

// allocate durably extends a file to at least size bytes, and fills its holes.
func allocate(file *os.File, size int64) error {
	var st unix.Stat_t
	if err := unix.Fstat(fd(file), &st); err != nil {
		return err
	}
	if st.Size >= size && st.Blocks*statBlockSize >= st.Size {
		return nil
	}

	size = max(size, st.Size)
	err := diskspace.Fits(diskspace.Of(fd(file)), max(0, size-st.Blocks*statBlockSize))
	if err == nil {
		err = unix.Fallocate(fd(file), 0, 0, size)
	}
	if err != nil {
		return fmt.Errorf("allocate %s: %w", file.Name(), err)
	}
	return file.Sync()
}

func fd(f *os.File) int { return int(f.Fd()) }

// IsMounted reports whether this file system, and no other, is at the mount point.
func (fs FileSystem) IsMounted() bool {
	m, err := fs.openMounted()
	if err == nil {
		m.close()
	}
	return err == nil
}

// Mount mounts File on Dir, unless it is mounted there already.
func (fs FileSystem) Mount() error {
	m, err := fs.openMounted()
	if err == nil {
		m.close()
	}
	if !errors.Is(err, ErrNotMounted) {
		return err
	}

	file, err := os.OpenFile(fs.File, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := allocate(file, 0); err != nil { // a tool that has copied the file may have left holes
		return err
	}

	device, err := attach(file)
	if err != nil {
		return fmt.Errorf("attach %s to a loop device: %w", fs.File, err)
	}
	defer device.Close()

	// nouuid is needed because a copy of the data root has the same UUID. attach prevents two mounts of one file.
	switch err := unix.Mount(device.Name(), fs.Dir, "xfs", 0, "nouuid"); {
	case errors.Is(err, unix.ENODEV):
		return fmt.Errorf("mount %s: the kernel lacks the module xfs", fs.File)
	case err != nil:
		return fmt.Errorf("mount %s: %w. The kernel's log says why. To check the file:\n    xfs_repair -n -f %[1]s", fs.File, err)
	}
	return nil
}

// Unmount is idempotent. The loop device is released when the last process has left the file system.
func (fs FileSystem) Unmount() error {
	if _, err := os.Lstat(fs.Dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	err := unix.Unmount(fs.Dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	if err != nil && !errors.Is(err, unix.EINVAL) { // EINVAL means that nothing is mounted there
		return &os.PathError{Op: "unmount", Path: fs.Dir, Err: err}
	}
	return nil
}

// mounted holds the parts of a mounted file system open, so that a concurrent rename or unmount cannot mix up two of them.
type mounted struct{ file, device, root *os.File }

func (fs FileSystem) openMounted() (_ *mounted, err error) {
	m := &mounted{}
	defer func() {
		if err != nil {
			m.close()
		}
	}()

	if m.file, err = os.OpenFile(fs.File, os.O_RDWR, 0); err != nil {
		return nil, err
	}
	if m.root, err = os.Open(fs.Dir); err != nil {
		return nil, err
	}
	if m.device, err = deviceOf(m.root); err != nil {
		return nil, err
	}
	if !isAttached(m.device, m.file) {
		return nil, ErrNotMounted
	}
	return m, nil
}

func (m *mounted) close() {
	for _, f := range []*os.File{m.root, m.device, m.file} {
		_ = f.Close() // nothing is buffered
	}
}

// The ioctls of XFS, from xfs_fs.h.
const (
	xfsGetGeometry = 0x80705864 // XFS_IOC_FSGEOMETRY_V1
	xfsGrowData    = 0x4010586e // XFS_IOC_FSGROWFSDATA
)

// xfsGeometry has the layout of the kernel's struct xfs_fsop_geom_v1. The fields that grow does not need are blank.
type xfsGeometry struct {
	blockSize    uint32
	_            [6]uint32
	inodePercent uint32
	blocks       uint64
	_            [72]byte
}

// xfsGrowth is the kernel's struct xfs_growfs_data. blocks is the new total.
type xfsGrowth struct {
	blocks       uint64
	inodePercent uint32
}

// grow adds bytes to the file system. The file grows first, so a crash leaves only unused space, which the next call takes up.
func (m *mounted) grow(bytes int64) error {
	var geometry xfsGeometry
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, m.root.Fd(), xfsGetGeometry, uintptr(unsafe.Pointer(&geometry))); errno != 0 {
		return errno
	}
	growth := xfsGrowth{blocks: geometry.blocks + uint64(bytes)/uint64(geometry.blockSize), inodePercent: geometry.inodePercent}

	if err := allocate(m.file, int64(growth.blocks)*int64(geometry.blockSize)); err != nil {
		return err
	}
	if err := unix.IoctlSetInt(fd(m.device), unix.LOOP_SET_CAPACITY, 0); err != nil {
		return err
	}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, m.root.Fd(), xfsGrowData, uintptr(unsafe.Pointer(&growth))); errno != 0 {
		return errno
	}
	return nil
}
