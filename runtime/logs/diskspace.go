//go:build linux

package logs

import (
	"fmt"
	"time"

	"github.com/minictl/minictl/runtime/diskspace"
)

// A log that is never rotated could fill the disk, and then nothing else on the host could be started or written.
const (
	// smallLog is the size in bytes up to which a log may use the disk's reserve: so small a log did not fill the disk.
	smallLog = 16 << 20
	// checkEvery is the number of bytes written between checks of the free space.
	checkEvery = 1 << 20
)

// mayGrow returns diskspace.ErrFull if a large unrotated log would grow into the disk's reserve.
func (w *Writer) mayGrow() error {
	if w.limits.MaxSize > 0 || w.size < max(smallLog, w.nextCheck) {
		return nil
	}
	if err := diskspace.Grow(w.disk); err != nil {
		return diskspace.ErrFull // without the advice: the notice in the log is one line
	}
	w.nextCheck = w.size + checkEvery
	return nil
}

// stop drops the buffered entries. The first time, it writes a notice to the log, using the reserve.
func (w *Writer) stop(err error) {
	first := w.dropped == 0
	w.drop(0, err)
	if !first {
		return
	}

	text := fmt.Appendf(nil, "minictl: from here on log entries are lost, until there is room: %v\n", err)
	line := appendEntry(nil, Entry{Time: time.Now(), Stream: Stderr, Line: text})
	if n, err := w.file.Write(line); err != nil || n < len(line) {
		_ = w.file.Truncate(w.size)
		return
	}
	w.size += int64(len(line))
}
