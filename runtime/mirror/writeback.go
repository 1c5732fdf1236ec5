package mirror

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// dirtyTime is how long the kernel keeps written data in memory by default, before it writes it to disk.
const dirtyTime = 35 * time.Second

// writeback writes the files that a pass reads to disk.
type writeback struct {
	isReliable map[uint64]bool // by device: its file system changes a file's times when a clean page is written to
	numRecent  int             // of the files that may have had dirty pages
}

// trapMappedWrites makes the next write through mmap(2) change the file's timestamps, and reports whether it could. Only
// a write to a clean page does, so the dirty ones are written back. That is not enough on all file systems. age is the time since the
// file has changed.
func (w *writeback) trapMappedWrites(f *os.File, device uint64, age time.Duration) bool {
	if !w.isReliableOn(f, device) {
		return false
	}

	if age < dirtyTime {
		w.numRecent++
		if w.numRecent == maxDirty {
			_ = unix.Syncfs(fd(f)) // only spares the further files their own waits for the disk
		}
	}
	return unix.SyncFileRange(fd(f), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT) == nil
}

func (w *writeback) isReliableOn(f *os.File, device uint64) bool {
	if isReliable, isKnown := w.isReliable[device]; isKnown {
		return isReliable
	}

	var st unix.Statfs_t
	if unix.Fstatfs(fd(f), &st) != nil {
		return false
	}
	switch uint32(st.Type) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		w.isReliable[device] = true
	default:
		w.isReliable[device] = false
	}
	return w.isReliable[device]
}
