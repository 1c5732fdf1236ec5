package proxy

import (
	"bufio"
	"net"
	"net/http"
	"strconv"
	"time"
)

// exchange is a request and its answer. To ReverseProxy it is both the ResponseWriter and the RoundTripper.
type exchange struct {
	proxy  *Proxy
	table  *table
	conn   *clientConn
	w      http.ResponseWriter
	req    *http.Request
	body   requestBody
	origin origin
	start  time.Time

	route           *route
	upstreamPath    string    // escaped, for the replica
	upstream        *upstream // the last that was tried
	releaseUpstream func()    // ends the use of the connection to it
	isStream        bool      // it counts among the gate's

	status                 int
	contentLength, written int64 // of the answer's body; the first is 0 if it is not known
	proxyErr               error // why the proxy has answered itself
}

func (x *exchange) Header() http.Header { return x.w.Header() }

func (x *exchange) WriteHeader(status int) {
	if status < http.StatusOK {
		if x.req.ProtoAtLeast(1, 1) {
			x.w.WriteHeader(status)
		}
		return
	}

	h := x.Header()
	if _, ok := h["Content-Type"]; !ok {
		h["Content-Type"] = nil // or net/http would guess one
	}
	if length := h["Content-Length"]; len(length) > 0 {
		x.contentLength, _ = strconv.ParseInt(length[0], 10, 64)
	}

	// With HTTP/1, what is left of the request's body must not be taken for the next request. With HTTP/2 this is a GOAWAY.
	if x.proxy.retiring.Load() || x.req.ProtoMajor == 1 && x.body.hasUnreadData() {
		h.Set("Connection", "close")
	}
	x.recordStatus(status)
	x.w.WriteHeader(status)
}

func (x *exchange) recordStatus(status int) {
	x.status = status
	if x.route != nil {
		x.route.counts.add(status, x.proxyErr != nil, time.Since(x.start))
	}
}

// Write holds nothing back while the replica takes its time over the rest.
func (x *exchange) Write(b []byte) (int, error) {
	x.written += int64(len(b))
	x.beginWrite()
	n, err := x.w.Write(b)
	if x.written == x.contentLength { // net/http sends it when the handler returns, and the deadline is still for that
		x.conn.markActive()
		return n, err
	}

	if err == nil {
		err = http.NewResponseController(x.w).Flush()
	}
	x.endWrite()
	return n, err
}

// FlushError has only the header to send. It is for http.ResponseController.
func (x *exchange) FlushError() error {
	if x.written > 0 && x.written != x.contentLength {
		return nil
	}
	return http.NewResponseController(x.w).Flush()
}

// beginWrite and resume enclose a write. The connection's own deadline does not see a stream of HTTP/2 that its client has stopped.
func (x *exchange) beginWrite() {
	x.conn.markWaiting()
	if x.req.ProtoMajor == 2 {
		_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(stallTimeout))
	}
}

func (x *exchange) endWrite() {
	x.conn.markActive()
	if x.req.ProtoMajor == 2 {
		_ = http.NewResponseController(x.w).SetWriteDeadline(time.Time{})
	}
}

func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	x.body.stop()
	conn, rw, err := http.NewResponseController(x.w).Hijack()
	if err == nil {
		x.recordStatus(http.StatusSwitchingProtocols)
	}
	return conn, rw, err
}

func (x *exchange) finish() {
	if x.releaseUpstream != nil {
		x.releaseUpstream()
	}
	if x.isStream {
		x.proxy.limiter.streams.Add(-1)
	}
	x.body.stop()
	if x.table.AccessLog {
		x.logAccess()
	}
}
