package proxy

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// accessLogEntry is a line of the access log. It has no query, which often holds secrets.
type accessLogEntry struct {
	Time     time.Time  `json:"time"`
	Client   netip.Addr `json:"client"`
	Method   string     `json:"method"`
	Host     string     `json:"host"`
	Path     string     `json:"path"`
	Protocol string     `json:"protocol"`
	Secure   bool       `json:"https"`
	Status   int        `json:"status"`
	Bytes    int64      `json:"bytes"`
	Seconds  float64    `json:"seconds"`
	Route    string     `json:"route,omitempty"`
	Service  string     `json:"service,omitempty"`
	Upstream string     `json:"replica,omitempty"`
	Error    string     `json:"error,omitempty"`
	Agent    string     `json:"agent,omitempty"`
	Dropped  uint64     `json:"dropped,omitempty"` // lines before this one
}

func (x *exchange) logAccess() {
	e := accessLogEntry{
		Time: x.start.UTC(), Client: x.origin.client, Method: truncate(x.req.Method), Host: truncate(x.req.Host), Path: truncate(escapedPath(x.req.URL)),
		Protocol: x.req.Proto, Secure: x.origin.secure, Status: x.status, Bytes: x.written,
		Seconds: float64(time.Since(x.start).Microseconds()) / 1e6, Agent: truncate(x.req.UserAgent()), Dropped: x.proxy.accessWriter.dropped.Swap(0),
	}
	if x.route != nil {
		e.Route, e.Service = x.route.key, x.route.service.name
	}
	if x.upstream != nil {
		e.Upstream = x.upstream.addr.String()
	}
	if x.proxyErr != nil {
		e.Error = truncate(x.proxyErr.Error())
	}

	line, _ := json.Marshal(e)
	if !x.proxy.accessWriter.add(append(line, '\n')) {
		x.proxy.accessWriter.dropped.Add(e.Dropped + 1)
	}
}

func truncate(text string) string { return text[:min(len(text), 1024)] }

// asyncWriter writes lines in the background, so that no request waits for a log.
type asyncWriter struct {
	lines   chan []byte // nil ends the writing
	written chan struct{}
	dropped atomic.Uint64
}

func newAsyncWriter(w io.Writer) *asyncWriter {
	b := &asyncWriter{lines: make(chan []byte, maxLogBacklog), written: make(chan struct{})}
	go func() {
		defer close(b.written)
		for line := <-b.lines; line != nil; line = <-b.lines {
			_, _ = w.Write(line)
		}
	}()
	return b
}

func (b *asyncWriter) add(line []byte) bool {
	select {
	case b.lines <- line:
		return true
	default:
		return false
	}
}

func (b *asyncWriter) close() {
	b.add(nil)
	select {
	case <-b.written:
	case <-time.After(time.Second):
	}
}

// rateLimitedWriter passes maxComplaints lines a minute.
type rateLimitedWriter struct {
	to *asyncWriter

	mu              sync.Mutex
	minute          time.Time // its start
	passed, skipped int
}

func newRateLimitedLogger(to *asyncWriter) *log.Logger {
	return log.New(&rateLimitedWriter{to: to}, "", 0)
}

func (t *rateLimitedWriter) Write(line []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if time.Since(t.minute) >= time.Minute {
		if t.skipped > 0 {
			t.to.add(fmt.Appendf(nil, "%d more problems were not logged\n", t.skipped))
		}
		t.minute, t.passed, t.skipped = time.Now(), 0, 0
	}

	if t.passed == maxErrorsPerMinute {
		t.skipped++
	} else {
		t.passed++
		t.to.add(fmt.Appendf(nil, "%.4096s\n", line[:len(line)-1]))
	}
	return len(line), nil
}
