//go:build failpoint

package failpoint

import (
	"os"
	"syscall"
)

// ClockFile holds the seconds by which the wall clock is ahead, as an int64. A test may change them at any time.
const ClockFile = "/run/minictl-clock"

// UseClock shifts every later time.Now of this process by what ClockFile says then. Linux has no namespace for the wall
// clock, and a changed package time would have the whole standard library compiled again.
func UseClock() {
	f, err := os.Open(ClockFile)
	if err != nil {
		return
	}
	defer f.Close()

	if seconds, err := syscall.Mmap(int(f.Fd()), 0, 8, syscall.PROT_READ, syscall.MAP_SHARED); err == nil {
		shiftClock(&seconds[0])
	}
}

// shiftClock puts a wrapper in the place of the vDSO's clock_gettime, through which the runtime reads its clocks.
func shiftClock(seconds *byte)
