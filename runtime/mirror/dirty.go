package mirror

import (
	"os"

	"golang.org/x/sys/unix"
)

const (
	// maxDirty is how many files are synced one by one. For more, syncing the file system is faster, although that also
	// waits for other programs' writes.
	maxDirty = 128
	// writeBehind is the number of bytes after which writeback is started, to keep the final sync short.
	writeBehind = 8 << 20
)

// dirty tracks the files that the receiver of a directory has changed and must sync to disk.
type dirty struct {
	fds   []int // duplicated descriptors, so that callers can close their files before sync
	bytes int   // written since writeback was last started
}

func (d *dirty) wrote(f *os.File, bytes int) {
	if d.bytes += bytes; d.bytes >= writeBehind {
		d.bytes = 0
		_ = unix.SyncFileRange(fd(f), 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only a hint
	}
}

func (d *dirty) add(f *os.File) error {
	if len(d.fds) > maxDirty {
		return nil // sync will sync the whole file system
	}

	n, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	if err == nil {
		d.fds = append(d.fds, n)
	}
	return err
}

func (d *dirty) sync(root *os.File) error {
	if len(d.fds) > maxDirty {
		return os.NewSyscallError("syncfs", unix.Syncfs(fd(root)))
	}

	for _, n := range d.fds {
		if err := unix.Fsync(n); err != nil {
			return os.NewSyscallError("fsync", err)
		}
	}
	return nil
}

func (d *dirty) close() {
	for _, n := range d.fds {
		_ = unix.Close(n)
	}
}
