package server

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/moby/moby/api/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Frame types of the multiplexed stream: the first byte of its 8-byte header.
const (
	stdoutFrame = 1
	stderrFrame = 2
)

// frame wraps text in one frame. TTY output is not framed.
func frame(tty bool, kind byte, text string) []byte {
	if tty {
		return []byte(text)
	}
	head := make([]byte, 8, 8+len(text))
	head[0] = kind
	binary.BigEndian.PutUint32(head[4:], uint32(len(text)))
	return append(head, text...)
}

// hijacked is a connection taken over from net/http.
type hijacked struct {
	net.Conn
	in io.Reader // starts with what net/http had read ahead
}

// dropBody discards the JSON body that some clients send with attach, so that it does not reach stdin. A chunked body
// is left alone, because it may last as long as the connection.
func (c *call) dropBody() {
	if c.ContentLength > 0 {
		_, _ = io.Copy(io.Discard, io.LimitReader(c.Body, maxJSONBody))
	}
}

// protocolHTTP2 is what BuildKit's clients upgrade to.
const protocolHTTP2 = "h2c"

// hijack takes over the connection. It answers 101, or 200 if the client did not ask for an upgrade.
func hijack(w http.ResponseWriter, c *call, contentType string) (*hijacked, error) {
	upgrade := c.Header.Get("Upgrade") != ""
	header := w.Header().Clone()
	conn, buf, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, fmt.Errorf("take over connection: %w", err)
	}

	if rec, ok := w.(*recorder); ok {
		rec.begun = true // net/http can no longer respond
	}

	_ = conn.SetDeadline(time.Time{})
	status := "HTTP/1.1 200 OK\r\n"
	if upgrade {
		status = "HTTP/1.1 101 UPGRADED\r\n"
		header.Set("Connection", "Upgrade")
		header.Set("Upgrade", "tcp")
		if c.Header.Get("Upgrade") == protocolHTTP2 { // a proxy on the way insists on what was asked for
			header.Set("Upgrade", protocolHTTP2)
		}
	} else {
		contentType = types.MediaTypeRawStream
	}

	header.Set("Content-Type", contentType)
	_, _ = buf.WriteString(status)
	_ = header.Write(buf)
	_, _ = buf.WriteString("\r\n")

	if err := buf.Flush(); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("answer upgrade: %w", err)
	}
	return &hijacked{Conn: conn, in: buf.Reader}, nil
}

// drainTime is how long the client has to close after the last output. Closing with unread input makes the kernel reset
// the connection, and the client would see an error instead of EOF.
const drainTime = 2 * time.Second

// hangupCheck is the interval at which a connection is polled for a hangup.
const hangupCheck = time.Second

// pump copies both ways until the output ends, the client disconnects or ctx ends. It then closes the connection and s.
// A half-close by the client closes only stdin.
func (h *hijacked) pump(ctx context.Context, s api.Stream, stdin bool) {
	closeStream := sync.OnceFunc(func() { _ = s.Close() })
	stop := context.AfterFunc(ctx, func() { closeStream(); _ = h.Close() })
	defer stop()

	done := make(chan struct{})
	var helpers sync.WaitGroup
	helpers.Go(func() { h.watchHangup(done, closeStream) })
	helpers.Go(func() {
		h.copyInput(s, stdin)
		if hungUp(h.Conn) {
			closeStream() // no need to wait for the watcher
		}
		if stdin {
			_ = s.CloseWrite()
		}
	})

	_, _ = io.Copy(h.Conn, s)
	close(done)
	closeStream()
	if half, ok := h.Conn.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_ = h.SetReadDeadline(time.Now().Add(drainTime))
	} else {
		_ = h.Close()
	}
	helpers.Wait()
	_ = h.Close()
}

// copyInput reads until the client half-closes, and forwards the input to s if stdin is set.
func (h *hijacked) copyInput(s api.Stream, stdin bool) {
	if stdin {
		_, _ = io.Copy(struct{ io.Writer }{s}, h.in)
	}
	_, _ = io.Copy(io.Discard, h.in) // the process may have closed its stdin; the client may go on typing
}

// watchHangup calls gone if the client disconnects before done is closed. Reading cannot detect that: EOF may be a
// half-close, and no read is pending while stdin is full or the process has not started.
func (h *hijacked) watchHangup(done <-chan struct{}, gone func()) {
	tick := time.NewTicker(hangupCheck)
	defer tick.Stop()
	for !hungUp(h.Conn) {
		select {
		case <-done:
			return
		case <-tick.C:
		}
	}
	gone()
}

// flush sends buffered output. It ignores errors, which the next write reports anyway.
func flush(w http.ResponseWriter) { _ = http.NewResponseController(w).Flush() }

// flushWriter flushes after each write and records whether the response has begun.
type flushWriter struct {
	w     http.ResponseWriter
	begun bool
}

// begin sends the header unless it has been sent.
func (f *flushWriter) begin() {
	if f.begun {
		return
	}
	f.begun = true
	f.w.WriteHeader(http.StatusOK)
	flush(f.w)
}

// Write writes b and flushes it.
func (f *flushWriter) Write(b []byte) (int, error) {
	f.begun = true
	n, err := f.w.Write(b)
	flush(f.w)
	return n, err
}
