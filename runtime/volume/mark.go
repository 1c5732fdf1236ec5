package volume

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
)

// Data outside the daemon's data root can be missing or replaced while the volume's record stays, as when a disk is not
// mounted. To detect that, the directory gets a mark: a random ID in an extended attribute, which the record also
// stores.

// Device returns the directory or the disk that holds the volume's data, or "" if its options name none on this host.
func (v *Volume) Device() string {
	if Portable(v.Options) {
		return ""
	}
	return v.Options["device"]
}

// External reports whether a volume has a device, or a disk of its own below the data root.
func (l *Local) External(v *Volume) bool {
	if len(v.Options) > 0 {
		return v.Device() != ""
	}

	var home, own unix.Stat_t
	return unix.Stat(l.dir, &home) == nil && unix.Stat(l.Path(v.Name), &own) == nil && home.Dev != own.Dev
}

// Mark durably marks a directory, and returns the mark and the ID of the file system. An existing mark is kept, since
// several volumes may share a device. A directory in memory gets no mark, since it is meant to be empty after a boot.
func Mark(name string) (mark, system string, err error) {
	if inMemory(name) {
		return "", "", nil
	}

	dir, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return "", "", err
	}
	defer dir.Close()

	// This fails if the directory has a mark already, or cannot store one. The last line covers both cases.
	if unix.Fsetxattr(fd(dir), archive.VolumeMark, []byte(rand.Text()), unix.XATTR_CREATE) == nil {
		if err := dir.Sync(); err != nil {
			return "", "", fmt.Errorf("mark %s: %w", name, err)
		}
	}
	return cmp.Or(markOf(name), fingerprint(name)), systemOf(name), nil
}

// Renew gives a new mark to a volume's device directory that has been removed and created again. Such an empty
// directory looks like the mount point of a missing disk, but is still on the file system that was marked, v.System.
// With the new mark it counts as other data. If marking fails, the disk still counts as missing, and the mount is
// refused.
func (l *Local) Renew(v *Volume) {
	if dir := v.Device(); dir != "" && v.System != "" && l.Look(*v, false).Unmounted && systemOf(dir) == v.System {
		_, _, _ = Mark(dir)
	}
}

// Inherited reports whether a volume's device may hold data that an earlier version of minictl has left without a mark.
// This version sets Unused on a new volume until it is marked.
func (v *Volume) Inherited() bool { return v.Device() != "" && v.Mark == "" && !v.Unused }

// vacant reports whether a directory without a mark may be the mount point of a disk that is not mounted.
func vacant(dir string) bool {
	is, err := empty(dir)
	if !is {
		return errors.Is(err, fs.ErrNotExist)
	}

	mounted, _ := mountinfo.Mounted(dir)
	return !mounted && !inMemory(dir) && markOf(dir) == ""
}

func inMemory(dir string) bool {
	var system unix.Statfs_t
	return unix.Statfs(dir, &system) == nil && slices.Contains([]uint32{unix.TMPFS_MAGIC, unix.RAMFS_MAGIC}, uint32(system.Type))
}

func systemOf(dir string) string {
	var system unix.Statfs_t
	if unix.Statfs(dir, &system) != nil {
		return ""
	}
	return fmt.Sprintf("%x-%x-%x", uint32(system.Type), uint32(system.Fsid.Val[0]), uint32(system.Fsid.Val[1]))
}

func markOf(dir string) string {
	b := make([]byte, 64)
	n, err := unix.Getxattr(dir, archive.VolumeMark, b)
	if err != nil {
		return ""
	}
	return string(b[:n])
}

// fingerprint replaces the mark for a directory that cannot store the extended attribute. It consists of the file
// system's type and, on file systems with stable inode numbers, the directory's inode number.
func fingerprint(dir string) string {
	var system unix.Statfs_t
	var st unix.Stat_t
	if unix.Statfs(dir, &system) != nil || unix.Stat(dir, &st) != nil {
		return ""
	}

	if !slices.Contains([]uint32{unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC}, uint32(system.Type)) {
		st.Ino = 0
	}
	return fmt.Sprintf("%x-%d", uint32(system.Type), st.Ino)
}

// Look returns the volume's record, with Substitute set if other data has replaced the marked data, or Unmounted set if
// the data is missing. For a block device that is not mounted, Look only checks that the device exists. The argument
// mounted says whether the daemon has mounted the volume.
func (l *Local) Look(v Volume, mounted bool) Volume {
	if v.Mark == "" {
		v.Unmounted = v.Inherited() && vacant(v.Device())
		return v
	}

	dir := l.Path(v.Name)
	if v.Device() != "" && !mounted {
		dir = v.Device()
	}

	v.Substitute, v.Unmounted = "", false
	info, err := os.Stat(dir)
	if v.Unmounted = err != nil; v.Unmounted || info.Mode()&fs.ModeDevice != 0 {
		return v
	}

	switch mark, fallback := markOf(dir), fingerprint(dir); {
	case mark == v.Mark || fallback == v.Mark: // the expected data
	case mark != "": // other data, which its own mark identifies
		v.Substitute = mark
	default: // without a mark, an empty directory means a missing disk, and any file means other data
		if v.Unmounted, _ = empty(dir); !v.Unmounted {
			v.Substitute = fallback
		}
	}
	return v
}
