// Package streaming carries the API's long answers as docker does: connections that are taken over, output in frames, and lines of
// progress.
package streaming

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/moby/moby/api/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Conn is a connection taken over from net/http.
type Conn struct {
	net.Conn
	In io.Reader // starts with what net/http had read ahead
}

// ProtocolHTTP2 is what BuildKit's clients upgrade to.
const ProtocolHTTP2 = "h2c"

// Hijack takes over the connection. It answers 101, or 200 if the client did not ask for an upgrade.
func Hijack(w http.ResponseWriter, r *http.Request, contentType string) (*Conn, error) {
	upgrade := r.Header.Get("Upgrade") != ""
	header := w.Header().Clone()
	conn, buf, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return nil, fmt.Errorf("take over connection: %w", err)
	}

	status := "HTTP/1.1 200 OK\r\n"
	if upgrade {
		status = "HTTP/1.1 101 UPGRADED\r\n"
		header.Set("Connection", "Upgrade")
		header.Set("Upgrade", "tcp")
		if r.Header.Get("Upgrade") == ProtocolHTTP2 { // a proxy on the way insists on what was asked for
			header.Set("Upgrade", ProtocolHTTP2)
		}
	} else {
		contentType = types.MediaTypeRawStream
	}

	header.Set("Content-Type", contentType)
	answer := bytes.NewBufferString(status)
	_ = header.Write(answer)
	answer.WriteString("\r\n")

	if err := writeHeader(conn, answer.Bytes()); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("answer upgrade: %w", err)
	}
	return &Conn{Conn: conn, In: buf.Reader}, nil
}

// drainTime is how long the client has to close after the last output. Closing with unread input makes the kernel reset
// the connection, and the client would see an error instead of EOF.
const drainTime = 2 * time.Second

// hangupCheck is the interval at which a connection is polled for a hangup.
const hangupCheck = time.Second

// Pump copies both ways until the output ends, the client disconnects or ctx ends. It then closes the connection and s.
// A half-close by the client closes only stdin.
func (h *Conn) Pump(ctx context.Context, s api.Stream, stdin bool) {
	closeStream := sync.OnceFunc(func() { _ = s.Close() })
	stop := context.AfterFunc(ctx, func() {
		closeStream()
		_ = h.Close()
	})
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

	copyStream(h.Conn, s)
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

// copyStream copies until either side fails. It hides their ReadFrom and WriteTo, which would use buffers as small as 4 KiB.
func copyStream(to io.Writer, from io.Reader) {
	_, _ = io.CopyBuffer(struct{ io.Writer }{to}, struct{ io.Reader }{from}, make([]byte, 128<<10))
}

// copyInput reads until the client half-closes, and forwards the input to s if stdin is set.
func (h *Conn) copyInput(s api.Stream, stdin bool) {
	if stdin {
		copyStream(s, h.In)
	}
	_, _ = io.Copy(io.Discard, h.In) // the process may have closed its stdin; the client may go on typing
}

// watchHangup calls gone if the client disconnects before done is closed. Reading cannot detect that: EOF may be a
// half-close, and no read is pending while stdin is full or the process has not started.
func (h *Conn) watchHangup(done <-chan struct{}, gone func()) {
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
