package lab

import (
	"fmt"
	"syscall"
	"time"
)

// Stall freezes the host and drops its packets while fn runs, as a live migration does. It ends all other faults of the underlay.
func (h *Host) Stall(fn func()) {
	h.lab.tb.Helper()
	err := h.frozen(func() error {
		h.lab.Isolate(h)
		defer h.lab.HealAll()
		fn()
		return nil
	})
	if err != nil {
		h.lab.tb.Fatalf("lab: stall %s: %v", h.name, err)
	}
}

// DelayFlushes makes each flush of the running daemon take that much longer, until the daemon or the test ends.
func (h *Host) DelayFlushes(delay time.Duration) {
	h.lab.tb.Helper()
	const flushes = "fsync,fdatasync"
	tracer, err := strace(h.dir, h.Running().Pid(), "trace="+flushes, fmt.Sprintf("inject=%s:delay_exit=%d", flushes, delay.Microseconds()))
	if err != nil {
		h.lab.tb.Fatalf("lab: delay the flushes of %s: %v", h.name, err)
	}
	h.lab.tb.Cleanup(func() {
		_ = tracer.Process.Signal(syscall.SIGINT)
		_ = tracer.Wait() // it ends by that signal
	})
}
