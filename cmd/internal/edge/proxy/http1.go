package proxy

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"os"
	"sync/atomic"
	"syscall"
	"time"
)

// upstreamConn is a connection of HTTP/1.1 to a replica. net/http writes its requests and parses its answers, but neither of that package's
// clients would do. http.Transport repeats a POST that has an Idempotency-Key. It and http.ClientConn close the socket at the first
// error: that loses an answer such as 413 which came during an upload, and the kernel's word on whether the request has arrived.
// Their two goroutines a connection also cost an eighth of a request's processor time.
type upstreamConn struct {
	net.Conn
	socket      syscall.Conn
	headerLimit io.LimitedReader // below r, for the header
	r           *bufio.Reader
	w           *bufio.Writer

	written      atomic.Int64 // of this request
	lastResponse time.Time    // when the last header came; the replica's idle time has not begun before. Zero for a new connection.
}

func newUpstreamConn(conn net.Conn) *upstreamConn {
	l := &upstreamConn{Conn: conn, headerLimit: io.LimitedReader{R: conn}}
	l.socket, _ = conn.(syscall.Conn)
	l.r, l.w = bufio.NewReader(&l.headerLimit), bufio.NewWriter(l)
	return l
}

func (l *upstreamConn) Write(b []byte) (int, error) {
	n, err := l.Conn.Write(b)
	l.written.Add(int64(n))
	return n, err
}

// http1Call is the use of a link for one request. It is the body of the answer.
type http1Call struct {
	*upstreamConn
	upstream    *upstream
	detach      func() bool // from the request's context, which closes the link
	requestSent atomic.Bool // all of the request

	body     io.Reader
	reusable bool // if the body is read to its end
	ended    bool
}

func (x *exchange) sendHTTP1(r *upstream, out *http.Request, patience time.Duration) (*http.Response, error) {
	l := r.takeIdle(!x.isRetryable())
	if l == nil {
		conn, err := r.dial(out.Context(), patience)
		if err != nil {
			return nil, markNotSent(err)
		}
		l = newUpstreamConn(conn)
	}

	c := &http1Call{upstreamConn: l, upstream: r, detach: context.AfterFunc(out.Context(), func() { l.Close() })}
	l.written.Store(0)
	l.headerLimit.N = maxResponseHeaderBytes

	var err error
	if x.body.isStreamed() {
		go c.sendStreamed(out, &x.body)
	} else {
		err = c.send(out, l.w)
	}
	if err == nil {
		err = c.waitForResponse(x.isRetryable())
	}
	if err != nil {
		defer c.Close()
		return nil, c.classifyError(err, x.body.isStreamed())
	}

	answer, err := c.readResponse(out)
	if err != nil {
		c.Close()
		return nil, err
	}
	x.releaseUpstream = func() { c.Close() }
	return answer, nil
}

func (c *http1Call) send(out *http.Request, w io.Writer) error {
	if err := out.Write(w); err != nil {
		_, cause := c.w.Write(nil) // net/http hides the socket's error during a body, and the buffer keeps it
		return cmp.Or(cause, err)
	}

	err := c.w.Flush()
	c.requestSent.Store(err == nil)
	return err
}

// sendStreamed sends a request while its answer is awaited, which may come before the end of the body.
func (c *http1Call) sendStreamed(out *http.Request, b *requestBody) {
	if out.ContentLength < 0 {
		out.TransferEncoding = []string{"chunked"} // or Write would try the body in yet another goroutine
	}
	out.Body = io.NopCloser(flushingReader{b, c.w})

	// Without its ReadFrom, during which it cannot be flushed.
	w := struct {
		io.Writer
		io.ByteWriter
	}{c.w, c.w}
	if c.send(out, w) != nil && b.readError() != nil {
		c.upstreamConn.Close()
	}
}

// flushingReader passes on what has come before it waits for more.
type flushingReader struct {
	body io.Reader
	w    *bufio.Writer
}

func (f flushingReader) Read(p []byte) (int, error) {
	if err := f.w.Flush(); err != nil {
		return 0, err
	}
	return f.body.Read(p)
}

var errNoAck = errors.New("the replica's host does not acknowledge the request")

// waitForResponse waits for the answer's first byte for as long as the replica's host lives. TCP would take a quarter of an hour to doubt that.
func (c *http1Call) waitForResponse(repeatable bool) error {
	for deaf := time.Duration(0); ; {
		_ = c.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := c.r.Peek(1); !errors.Is(err, os.ErrDeadlineExceeded) {
			_ = c.SetReadDeadline(time.Time{})
			return err
		}

		if retransmissions(c.socket) < 3 {
			deaf = 0
			continue
		}
		if deaf += time.Second; repeatable || deaf >= ackTimeout {
			return errNoAck
		}
		c.upstream.markFailed()
	}
}

// classifyError marks the error of a request that has got no byte of an answer.
func (c *http1Call) classifyError(err error, streamed bool) error {
	// The replica's FIN confirms all that it had got when it closed. To a write, the reset that follows a FIN is EPIPE.
	written, fin := c.written.Load(), errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE)
	missed := !streamed && (written == 0 || fin && int64(unackedBytes(c.socket)) >= written)

	if (fin || errors.Is(err, syscall.ECONNRESET)) && !c.lastResponse.IsZero() {
		c.upstream.recordIdleClose(c.upstreamConn)
		err = fmt.Errorf("%w: %w", errStaleConn, err)
	}
	if missed {
		return markNotSent(err)
	}
	return err
}

// readResponse passes on informational answers, and returns the final one.
func (c *http1Call) readResponse(out *http.Request) (*http.Response, error) {
	for {
		c.lastResponse = time.Now()
		answer, err := http.ReadResponse(c.r, out)
		if err != nil {
			return nil, err
		}

		switch status := answer.StatusCode; {
		case status >= http.StatusOK:
			c.headerLimit.N = math.MaxInt64
			c.body, c.reusable, answer.Body = answer.Body, !answer.Close, c
			if c.body == http.NoBody {
				c.end(true)
			}
			return answer, nil
		case status == http.StatusSwitchingProtocols && out.Header["Upgrade"] != nil:
			c.headerLimit.N = math.MaxInt64
			answer.Body = tunnel{c.upstreamConn}
			return answer, nil
		case status == http.StatusSwitchingProtocols || status < http.StatusContinue:
			return nil, fmt.Errorf("unexpected status %d", status)
		case status != http.StatusContinue:
			if err := httptrace.ContextClientTrace(out.Context()).Got1xxResponse(status, textproto.MIMEHeader(answer.Header)); err != nil {
				return nil, err
			}
		}
	}
}

func (c *http1Call) Read(p []byte) (int, error) {
	n, err := c.body.Read(p)
	if err != nil {
		c.end(errors.Is(err, io.EOF))
	}
	return n, err
}

func (c *http1Call) Close() error {
	c.end(false)
	return nil
}

func (c *http1Call) end(complete bool) {
	if c.ended {
		return
	}
	c.ended = true

	if c.detach() && complete && c.reusable && c.requestSent.Load() && c.r.Buffered() == 0 {
		c.upstream.putIdle(c.upstreamConn)
	} else {
		c.upstreamConn.Close()
	}
}

// tunnel is a link after an upgrade. It copies through smaller buffers than io.Copy's, since most WebSockets are idle.
type tunnel struct{ conn *upstreamConn }

const tunnelBuffer = 8 << 10

func (t tunnel) Read(p []byte) (int, error)  { return t.conn.r.Read(p) }
func (t tunnel) Write(p []byte) (int, error) { return t.conn.Write(p) }
func (t tunnel) Close() error                { return t.conn.Close() }

// CloseWrite passes on the client's end, which the replica has some time to follow.
func (t tunnel) CloseWrite() error {
	_ = t.conn.SetReadDeadline(time.Now().Add(stallTimeout))
	return closeWrite(t.conn.Conn)
}

func (t tunnel) ReadFrom(client io.Reader) (int64, error) {
	return io.CopyBuffer(t.conn, client, make([]byte, tunnelBuffer))
}

// WriteTo fails even at the replica's end, or ReverseProxy would wait for the client's.
func (t tunnel) WriteTo(client io.Writer) (int64, error) {
	n, err := io.CopyBuffer(client, struct{ io.Reader }{t}, make([]byte, tunnelBuffer))
	return n, errors.Join(err, io.EOF)
}
