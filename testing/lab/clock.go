package lab

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// clockLink is where the failpoint build looks for its clock. It leads to clockFile in the host's directory, which
// outlives a Halt as a hardware clock does.
const clockLink, clockFile = "/run/minictl-clock", "clock"

// SetClock puts the host's wall clock ahead of the true time by offset, in whole seconds, or behind it if that is
// negative. It takes effect at once and survives reboots. Only the failpoint build has such a clock: shims, the proxy,
// containers and the times of files keep the machine's.
func (h *Host) SetClock(offset time.Duration) {
	h.lab.tb.Helper()
	if s, ok := h.lab.tb.(interface{ Skip(...any) }); ok && offset != 0 && runtime.GOARCH != "amd64" {
		s.Skip("lab: hosts have clocks of their own only on amd64")
	}

	h.clock = offset
	if err := errors.Join(h.writeClock(), h.checkClock()); err != nil {
		h.lab.tb.Fatalf("lab: set the clock of %s: %v", h.name, err)
	}
}

// writeClock stores the offset in one step, since daemons read it meanwhile.
func (h *Host) writeClock() error {
	f, err := os.OpenFile(filepath.Join(h.dir, clockFile), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()

	if err := f.Truncate(8); err != nil {
		return err
	}
	seconds, err := unix.Mmap(int(f.Fd()), 0, 8, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}

	atomic.StoreInt64((*int64)(unsafe.Pointer(&seconds[0])), int64(h.clock/time.Second))
	return unix.Munmap(seconds)
}

// checkClock returns an error if the daemon ignores a wrong clock, so that no test passes for that reason.
func (h *Host) checkClock() error {
	p := h.Running()
	if p == nil || h.clock == 0 {
		return nil
	}

	maps, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", p.Pid())) // empty if it has ended
	if len(maps) > 0 && !bytes.Contains(maps, []byte(filepath.Join(h.name, clockFile))) {
		return errors.New("its daemon has no clock of its own: use bin/minictl-failpoint")
	}
	return nil
}
