package proxy

import (
	"fmt"
	"io"
	"log"
	"sync"
	"sync/atomic"
	"time"
)

// asyncWriter writes log lines from a background goroutine, so that no request waits for the reader of a log.
type asyncWriter struct {
	lines   chan []byte   // a nil line stops the goroutine
	written chan struct{} // closed when the goroutine has stopped
	dropped atomic.Uint64 // dropped lines that are not reported yet; maintained by logAccess
}

func newAsyncWriter(out io.Writer) *asyncWriter {
	w := &asyncWriter{lines: make(chan []byte, maxLogBacklog), written: make(chan struct{})}
	go func() {
		defer close(w.written)
		for line := <-w.lines; line != nil; line = <-w.lines {
			_, _ = out.Write(line)
		}
	}()
	return w
}

// add queues a line without blocking. It returns false if the queue is full.
func (w *asyncWriter) add(line []byte) bool {
	select {
	case w.lines <- line:
		return true
	default:
		return false
	}
}

// close waits up to a second for the queued lines to be written.
func (w *asyncWriter) close() {
	w.add(nil)
	select {
	case <-w.written:
	case <-time.After(time.Second):
	}
}

// rateLimitedWriter passes on at most maxErrorsPerMinute lines a minute, and later reports how many lines it skipped.
type rateLimitedWriter struct {
	to *asyncWriter

	mu              sync.Mutex
	windowStart     time.Time
	passed, skipped int // lines since windowStart
}

func newRateLimitedLogger(to *asyncWriter) *log.Logger {
	return log.New(&rateLimitedWriter{to: to}, "", 0)
}

// Write takes one line that ends in a newline, as log.Logger writes it.
func (w *rateLimitedWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	if time.Since(w.windowStart) >= time.Minute {
		if w.skipped > 0 {
			w.to.add(fmt.Appendf(nil, "%d more problems were not logged\n", w.skipped))
		}
		w.windowStart = time.Now()
		w.passed = 0
		w.skipped = 0
	}

	if w.passed == maxErrorsPerMinute {
		w.skipped++
	} else {
		w.passed++
		w.to.add(fmt.Appendf(nil, "%.4096s\n", line[:len(line)-1]))
	}
	return len(line), nil
}
