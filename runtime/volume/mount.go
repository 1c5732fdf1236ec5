package volume

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/container"
)

// mountFlags maps mount(8) options to the mount(2) flags that they set or clear.
var mountFlags = map[string]struct {
	flag  uintptr
	clear bool
}{
	"defaults": {}, "rw": {unix.MS_RDONLY, true}, "ro": {unix.MS_RDONLY, false},
	"suid": {unix.MS_NOSUID, true}, "nosuid": {unix.MS_NOSUID, false},
	"dev": {unix.MS_NODEV, true}, "nodev": {unix.MS_NODEV, false},
	"exec": {unix.MS_NOEXEC, true}, "noexec": {unix.MS_NOEXEC, false},
	"atime": {unix.MS_NOATIME, true}, "noatime": {unix.MS_NOATIME, false},
	"diratime": {unix.MS_NODIRATIME, true}, "nodiratime": {unix.MS_NODIRATIME, false},
	"relatime": {unix.MS_RELATIME, false}, "strictatime": {unix.MS_STRICTATIME, false},
	"sync": {unix.MS_SYNCHRONOUS, false}, "async": {unix.MS_SYNCHRONOUS, true},
	"bind": {unix.MS_BIND, false}, "rbind": {unix.MS_BIND | unix.MS_REC, false},
	// These matter only in fstab(5).
	"_netdev": {}, "nofail": {}, "auto": {}, "noauto": {},
}

// mountSpec holds the arguments of mount(2).
type mountSpec struct {
	source, kind, data string
	flags              uintptr
}

// CheckOptions returns errdefs.ErrInvalidArgument, with docker's text, for unknown or incomplete options, and
// errdefs.ErrNotImplemented for unsupported ones.
func CheckOptions(o map[string]string) error {
	_, err := parse(o)
	return err
}

// parse turns the options type, device and o into a mount. It returns nil if there are no options.
func parse(o map[string]string) (*mountSpec, error) {
	if len(o) == 0 {
		return nil, nil
	}

	for _, k := range slices.Sorted(maps.Keys(o)) {
		if !slices.Contains([]string{"type", "device", "o", "size"}, k) {
			return nil, fmt.Errorf("invalid option: %q: %w", k, errdefs.ErrInvalidArgument)
		}
	}

	if _, ok := o["size"]; ok {
		return nil, fmt.Errorf("minictl does not support the volume option size yet; for a tmpfs say o=size=%s: %w",
			o["size"], errdefs.ErrNotImplemented)
	}

	for _, need := range []string{"type", "device"} {
		if _, ok := o[need]; !ok {
			return nil, fmt.Errorf("missing required option: %q: %w", need, errdefs.ErrInvalidArgument)
		}
	}

	m := &mountSpec{source: o["device"], kind: o["type"]}
	var data []string
	for word := range strings.SplitSeq(o["o"], ",") {
		f, ok := mountFlags[word]
		switch {
		case word == "" && !m.smb(): // SMB escapes a comma in a password by doubling it
		case !ok:
			data = append(data, word)
		case f.clear:
			m.flags &^= f.flag
		default:
			m.flags |= f.flag
		}
	}

	m.data = strings.Join(data, ",")
	return m, m.check()
}

// check accepts binds, disks, tmpfs, NFS and SMB.
func (m *mountSpec) check() error {
	switch {
	case (m.flags&unix.MS_BIND != 0 || container.OnDisk(m.kind)) && !path.IsAbs(m.source):
		return fmt.Errorf("invalid option: \"device\": %q is not an absolute path: %w", m.source, errdefs.ErrInvalidArgument)
	case m.flags&unix.MS_BIND != 0:
		if m.data != "" {
			return fmt.Errorf("invalid option: \"o\": a bind takes no %q: %w", m.data, errdefs.ErrInvalidArgument)
		}
		m.kind = "none"
		return nil
	case m.kind == "tmpfs" || container.OnDisk(m.kind):
		return nil
	case m.remote():
		if m.server() == "" {
			return fmt.Errorf("missing required option: \"o\": a volume of type %s needs o=addr=SERVER: %w",
				m.kind, errdefs.ErrInvalidArgument)
		}
		return nil
	case m.kind == "none" || m.kind == "bind":
		return fmt.Errorf("missing required option: \"o\": a volume of type %s needs o=bind: %w", m.kind, errdefs.ErrInvalidArgument)
	}
	return fmt.Errorf("minictl does not support volumes of type %s yet; mount it on the host and use -v /host/dir:/dir: %w",
		m.kind, errdefs.ErrNotImplemented)
}

// Fillable reports whether the volume can be populated from an image. Read-only mounts cannot, and a tmpfs loses its
// contents when it is unmounted.
func (v *Volume) Fillable() bool {
	m, err := parse(v.Options)
	return err == nil && (m == nil || m.kind != "tmpfs" && m.flags&unix.MS_RDONLY == 0)
}

// Mount mounts the file system that the volume's options describe, if any. A volume with Reflinks has a file system of
// its own instead, an XFS in a file, and Mount mounts that. It is idempotent.
func (l *Local) Mount(v *Volume) error {
	if v.Reflinks {
		return l.mountFileSystem(v.Name)
	}

	m, err := parse(v.Options)
	if err != nil {
		return fmt.Errorf("error while mounting volume '%s': %w", l.Path(v.Name), err)
	}
	if m == nil {
		return nil
	}

	at := l.Path(v.Name)
	if on, err := isMountPoint(at); err != nil || on {
		return err
	}

	if m.remote() {
		resolved, err := m.resolve() // the kernel needs the server's IP address, not its name
		if err != nil {
			return fmt.Errorf("error while mounting volume '%s': %w", at, err)
		}
		m = &resolved
	}

	err = unix.Mount(m.source, at, m.kind, m.flags, m.data)
	if err != nil && m.remote() {
		err = m.explain(err) // adds the file system's own message
	}
	if err == nil && m.flags&unix.MS_REC != 0 {
		// Otherwise Unmount would propagate to the mounts inside the source, and unmount them on the host too.
		err = unix.Mount("", at, "", unix.MS_SLAVE|unix.MS_REC, "")
	}
	isBindWithFlags := m.flags&unix.MS_BIND != 0 && m.flags&^uintptr(unix.MS_BIND|unix.MS_REC) != 0
	if err == nil && isBindWithFlags {
		// A new bind inherits its source's flags; changing them takes a remount.
		err = unix.Mount("", at, "", m.flags&^unix.MS_REC|unix.MS_REMOUNT, "")
		if err != nil {
			_ = unix.Unmount(at, unix.MNT_DETACH)
		}
	}
	if err != nil {
		return fmt.Errorf("error while mounting volume '%s': failed to mount local volume: mount %s:%s, flags: 0x%x, data: %s: %w",
			at, m.source, at, m.flags, m.redacted(), err)
	}
	return nil
}

// isMountPoint reports whether dir is a mount point. It does not enter the mount, so a hung server cannot block it.
func isMountPoint(dir string) (bool, error) {
	parent, err := os.OpenFile(path.Dir(dir), unix.O_PATH, 0)
	if err != nil {
		return false, err
	}
	defer parent.Close()

	n, err := archive.Openat2(fd(parent), path.Base(dir), unix.OpenHow{
		Flags: unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_XDEV,
	})
	switch {
	case errors.Is(err, unix.EXDEV): // RESOLVE_NO_XDEV has refused to cross into a mount
		return true, nil
	case err != nil:
		return false, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	return false, unix.Close(n)
}

// Unmount reverses Mount, also if the file system does not answer. A volume's own file system stays mounted. It is idempotent.
func (l *Local) Unmount(v *Volume) error {
	if len(v.Options) == 0 {
		return nil
	}
	at := l.Path(v.Name)
	if on, err := isMountPoint(at); err != nil || !on {
		return ignoreGone(err)
	}
	// Detach, because a host process such as a shell may keep the mount busy.
	if err := unix.Unmount(at, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil {
		return fmt.Errorf("unmount volume %s: %w", v.Name, err)
	}
	return nil
}
