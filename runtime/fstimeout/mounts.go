package fstimeout

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// hasServer reports whether a type of file system gets its answers from a program or another machine.
func hasServer(kind string) bool {
	kind, _, _ = strings.Cut(kind, ".") // fuse.sshfs
	return slices.Contains([]string{"nfs", "nfs4", "cifs", "smb3", "ceph", "lustre", "9p", "virtiofs", "fuse", "fuseblk", "autofs"}, kind)
}

// mountTable knows the mounts that have a server. It reads the kernel's table only when that has changed.
type mountTable struct {
	mu      sync.Mutex
	file    *os.File
	devices map[string]string // "major:minor" by mount point
}

// served maps the mount points that have a server to their devices. The map must not be modified. It is empty if /proc
// cannot be read.
func (t *mountTable) served() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.file == nil {
		const name = "/proc/self/mountinfo"
		// With os.Open, Go's poller would consume the POLLPRI event that signals a change.
		fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return nil
		}
		t.file = os.NewFile(uintptr(fd), name)
	}

	changed, err := unix.Poll([]unix.PollFd{{Fd: int32(t.file.Fd()), Events: unix.POLLPRI}}, 0)
	if t.devices == nil || changed > 0 || err != nil {
		t.devices = readServed(t.file)
	}
	return t.devices
}

// readServed parses a mountinfo file into the map that served returns. It returns nil on error.
func readServed(f io.ReadSeeker) map[string]string {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return nil
	}
	all, err := mountinfo.GetMountsFromReader(f, nil)
	if err != nil {
		return nil
	}

	devices := map[string]string{}
	for _, m := range all {
		delete(devices, m.Mountpoint)
		if hasServer(m.FSType) { // a later mount covers an earlier one
			devices[m.Mountpoint] = fmt.Sprint(m.Major, ":", m.Minor)
		}
	}
	return devices
}

func (t *mountTable) has(device string) bool {
	return slices.Contains(slices.Collect(maps.Values(t.served())), device)
}

// maxLinks is how many symlinks the kernel follows in one path.
const maxLinks = 40

// deviceOf returns the device of the innermost mount in served that a path leads through, or "". It stops following
// symlinks at the first such mount, so that no server is contacted.
func deviceOf(served map[string]string, path string) (device string) {
	// at is the part of the path that is resolved so far. A symlink's target is put in front of the remaining names.
	at, rest := "/", strings.Split(path, "/")
	for links := 0; len(rest) > 0; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		if d := served[next]; d != "" {
			device = d
		}

		if device == "" && links < maxLinks {
			if to, err := os.Readlink(next); err == nil {
				links++
				rest = append(strings.Split(to, "/"), rest...)
				next = at
				if filepath.IsAbs(to) {
					next = "/"
				}
			}
		}
		at = next
	}
	return device
}
