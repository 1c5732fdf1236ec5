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

// This file is the proxy's HTTP/1.1 client. net/http writes the requests and parses the responses. With http.Transport of
// Go 1.26 in its place, this package's tests show:
//
//   - It closes the socket at the first write error, as http.ClientConn does. That loses a response, such as 413, that
//     arrived during an upload: TestResponseOfAnUpstreamThatCutsTheUpload failed in ten runs of ten.
//   - It repeats a GET on each kept connection, also one that crashes the replica: TestSentPOSTIsNeverRepeated saw four
//     sends. Only a dummy body prevents that.
//   - BenchmarkRequest takes a third more processor time: 118 instead of 89 µs, in medians of five runs on an AMD EPYC.

// upstreamConn is an HTTP/1.1 connection to an upstream.
type upstreamConn struct {
	net.Conn
	socket      syscall.Conn     // nil if Conn is not a socket
	headerLimit io.LimitedReader // between Conn and r; limits the size of a response header
	r           *bufio.Reader
	w           *bufio.Writer

	written atomic.Int64 // the bytes of the current request that the socket has accepted
	// lastResponse is when the last response header arrived, or zero on a new connection. The upstream's idle timeout
	// cannot have started earlier.
	lastResponse time.Time
}

func newUpstreamConn(raw net.Conn) *upstreamConn {
	c := &upstreamConn{Conn: raw, headerLimit: io.LimitedReader{R: raw}}
	c.socket, _ = raw.(syscall.Conn)
	c.r = bufio.NewReader(&c.headerLimit)
	c.w = bufio.NewWriter(c)
	return c
}

func (c *upstreamConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.written.Add(int64(n))
	return n, err
}

// http1Call is one request and response on an upstreamConn. It also serves as the response's Body, so that it can
// return the connection to the pool at EOF.
type http1Call struct {
	conn     *upstreamConn
	upstream *upstream
	// detach keeps a cancellation of the request from closing conn. It returns false if that has already happened.
	detach      func() bool
	requestSent atomic.Bool // the whole request has been written
	started     time.Time

	body     io.Reader // the response body
	reusable bool      // the response allows keep-alive
	ended    atomic.Bool
}

// sendHTTP1 sends a request on a pooled or new connection, and returns once the response header has arrived.
func (x *exchange) sendHTTP1(u *upstream, out *http.Request, connectTimeout time.Duration) (*http.Response, error) {
	conn := u.takeIdle(!x.isRetryable())
	if conn == nil {
		raw, err := u.dial(out.Context(), connectTimeout)
		if err != nil {
			return nil, markNotSent(err)
		}
		conn = newUpstreamConn(raw)
	}

	call := &http1Call{conn: conn, upstream: u, started: time.Now()}
	call.detach = context.AfterFunc(out.Context(), func() { conn.Close() })
	conn.written.Store(0)
	conn.headerLimit.N = maxResponseHeaderBytes

	var err error
	if x.body.isStreamed() {
		// The upstream may respond before the body ends, so send and receive concurrently.
		go call.sendStreamed(out)
	} else {
		err = call.send(out, conn.w)
	}
	if err == nil {
		err = call.waitForResponse(x)
	}
	if err != nil {
		err = call.classifyError(err, x.body.isStreamed()) // needs the socket to be still open
		call.Close()
		return nil, err
	}

	resp, err := call.readResponse(out)
	if err != nil {
		call.Close()
		return nil, err
	}
	x.releaseUpstream = func() { call.Close() }
	if isStreamResponse(resp) {
		x.beginStream(u, x.releaseUpstream)
	} else if x.shouldSpoolDownload(resp) {
		x.download = x.proxy.newDownload(call, resp.ContentLength)
		resp.Body = x.download
	}
	return resp, nil
}

// send writes the whole request to w, which is c.conn.w or a wrapper of it.
func (c *http1Call) send(out *http.Request, w io.Writer) error {
	if err := out.Write(w); err != nil {
		// net/http hides a socket error that occurs during the body, but the bufio.Writer remembers that error.
		_, socketErr := c.conn.w.Write(nil)
		return cmp.Or(socketErr, err)
	}

	err := c.conn.w.Flush()
	c.requestSent.Store(err == nil)
	return err
}

// sendStreamed writes a request while its body is still arriving from the client.
func (c *http1Call) sendStreamed(out *http.Request) {
	if out.ContentLength < 0 {
		// Otherwise Request.Write would probe the body in yet another goroutine.
		out.TransferEncoding = []string{"chunked"}
	}
	body := &flushingReader{body: out.Body, w: c.conn.w}
	out.Body = io.NopCloser(body)

	// Hide the bufio.Writer's ReadFrom method, during which flushingReader could not flush.
	w := struct {
		io.Writer
		io.ByteWriter
	}{c.conn.w, c.conn.w}
	err := c.send(out, w)
	// Close only if the body has failed. If the upstream has stopped reading, its response may still be readable.
	if err != nil && body.failed {
		c.conn.Close()
	}
}

// flushingReader flushes w before each read, so that the upstream has all earlier data while the proxy waits for more.
type flushingReader struct {
	body   io.Reader
	w      *bufio.Writer
	failed bool // body has returned an error other than EOF
}

func (f *flushingReader) Read(p []byte) (int, error) {
	if err := f.w.Flush(); err != nil {
		return 0, err
	}
	n, err := f.body.Read(p)
	f.failed = err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, errStopped)
	return n, err
}

var errNoAck = errors.New("the replica's host does not acknowledge the request")

// waitForResponse waits for the first byte of the response, for as long as the upstream's host is alive. TCP takes a
// quarter of an hour to give up on a dead host, so the kernel's retransmissions are checked every second.
func (c *http1Call) waitForResponse(x *exchange) error {
	var unackedFor time.Duration
	for waited := time.Second; ; waited += time.Second {
		_ = c.conn.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := c.conn.r.Peek(1); !errors.Is(err, os.ErrDeadlineExceeded) {
			_ = c.conn.SetReadDeadline(time.Time{})
			return err
		}

		if waited%hangSuspectInterval == hangSuspectDelay {
			x.suspectHang()
		}
		if retransmissions(c.conn.socket) < 3 {
			unackedFor = 0
			continue
		}
		unackedFor += time.Second
		if x.isRetryable() || unackedFor >= ackTimeout {
			return errNoAck
		}
		// This request cannot go elsewhere and keeps waiting, but other requests should avoid the upstream.
		c.upstream.markFailed(errNoAck)
	}
}

// classifyError wraps err in errStaleConn and errNotSent where they apply. It is for a call that has failed before the
// first byte of a response.
func (c *http1Call) classifyError(err error, streamed bool) error {
	written := c.conn.written.Load()
	// A read sees the upstream's FIN as EOF. A write sees the reset that follows a FIN as EPIPE.
	gotFIN := errors.Is(err, io.EOF) || errors.Is(err, syscall.EPIPE)

	notSent := false
	if !streamed {
		// A FIN acknowledges all that the upstream had received when it closed. If every written byte is still
		// unacknowledged, the upstream has not seen the request.
		notSent = written == 0 || (gotFIN && int64(unackedBytes(c.conn.socket)) >= written)
	}

	// A server that lingers after its FIN acknowledges the request without acting on it. Only the timing tells that from a crash.
	metIdleTimeout := c.started.Sub(c.conn.lastResponse) >= minIdleTimeout && time.Since(c.started) < maxRoundTrip
	wasClosedIdle := errors.Is(err, syscall.ECONNRESET) || gotFIN && (notSent || metIdleTimeout)
	isReused := !c.conn.lastResponse.IsZero()
	if wasClosedIdle && isReused {
		c.upstream.recordIdleClose(c.conn)
		err = fmt.Errorf("%w: %w", errStaleConn, err)
	}
	if notSent {
		return markNotSent(err)
	}
	return err
}

// readResponse forwards informational (1xx) responses to the client, and returns the final response.
func (c *http1Call) readResponse(out *http.Request) (*http.Response, error) {
	for {
		c.conn.lastResponse = time.Now()
		resp, err := http.ReadResponse(c.conn.r, out)
		if err != nil {
			return nil, err
		}

		switch status := resp.StatusCode; {
		case status >= http.StatusOK:
			c.conn.headerLimit.N = math.MaxInt64
			c.reusable = !resp.Close
			c.upstream.recordKeepAlive(resp)
			c.body = resp.Body
			resp.Body = c
			if c.body == http.NoBody {
				c.end(true)
			}
			return resp, nil
		case status == http.StatusSwitchingProtocols && out.Header["Upgrade"] != nil:
			c.conn.headerLimit.N = math.MaxInt64
			resp.Body = tunnel{c.conn}
			return resp, nil
		case status == http.StatusSwitchingProtocols || status < http.StatusContinue:
			return nil, fmt.Errorf("unexpected status %d", status)
		case status == http.StatusContinue:
		// Not forwarded: net/http sends the client its own 100 Continue.
		default:
			// ReverseProxy has installed this hook, which writes the response to the client.
			trace := httptrace.ContextClientTrace(out.Context())
			if err := trace.Got1xxResponse(status, textproto.MIMEHeader(resp.Header)); err != nil {
				return nil, err
			}
		}
	}
}

// Read reads the response body.
func (c *http1Call) Read(p []byte) (int, error) {
	n, err := c.body.Read(p)
	if err != nil {
		c.end(errors.Is(err, io.EOF))
	}
	return n, err
}

// Close may be called from any goroutine, and interrupts a Read.
func (c *http1Call) Close() error {
	c.end(false)
	return nil
}

// end returns the connection to the pool if it can carry another request, and otherwise closes the connection.
func (c *http1Call) end(responseComplete bool) {
	if c.ended.Swap(true) {
		return
	}

	isOpen := c.detach()
	isComplete := responseComplete && c.requestSent.Load()
	// Bytes left in the read buffer would be mistaken for the next response.
	if isOpen && isComplete && c.reusable && c.conn.r.Buffered() == 0 {
		c.upstream.putIdle(c.conn)
	} else {
		c.conn.Close()
	}
}
