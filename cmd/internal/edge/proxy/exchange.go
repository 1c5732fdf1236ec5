package proxy

import (
	"bufio"
	"net"
	"net/http"
	"strconv"
	"time"
)

// exchange is the state of one request and its response. For httputil.ReverseProxy it is both the ResponseWriter (this
// file) and the RoundTripper (balance.go).
type exchange struct {
	proxy  *Proxy
	table  *table // the routing table when the request arrived
	conn   *clientConn
	w      http.ResponseWriter
	req    *http.Request // as received from the client
	body   requestBody
	origin origin
	start  time.Time

	route           *route    // nil if no route matches
	upstreamPath    string    // the escaped path to send to the upstream
	preferred       *upstream // the upstream of the client's session, if any
	upstream        *upstream // the upstream of the latest attempt
	releaseUpstream func()    // releases the upstream connection; nil until an upstream has responded
	responsesBefore uint64    // see suspectHang
	download        *download // nil unless the response may go through the spool
	endStream       func()    // nil unless the response is a long-lived stream

	isRestricted bool   // auth or allow applies to the request
	user         string // whose password the request has

	status        int   // 0 until the response header is written
	contentLength int64 // of the response; 0 if unknown
	written       int64 // the bytes of the response body so far
	proxyErr      error // set if the proxy has failed the request itself
}

func (x *exchange) Header() http.Header { return x.w.Header() }

func (x *exchange) WriteHeader(status int) {
	if status < http.StatusOK {
		if x.req.ProtoAtLeast(1, 1) { // HTTP/1.0 has no informational responses
			x.w.WriteHeader(status)
		}
		return
	}

	h := x.Header()
	if _, ok := h["Content-Type"]; !ok {
		h["Content-Type"] = nil // keeps net/http from guessing a type
	}
	if length := h["Content-Length"]; len(length) > 0 {
		x.contentLength, _ = strconv.ParseInt(length[0], 10, 64)
	}

	if x.mustCloseConn() {
		h.Set("Connection", "close") // for HTTP/2, net/http turns this header into a GOAWAY
	}
	x.recordStatus(status)
	x.w.WriteHeader(status)
}

// mustCloseConn reports whether the client's connection must not be reused after this response.
func (x *exchange) mustCloseConn() bool {
	if x.proxy.retiring.Load() || x.proxy.draining.Load() {
		return true // the proxy is shutting down
	}
	// With HTTP/1, the rest of the request body could be mistaken for the next request.
	return x.req.ProtoMajor == 1 && x.body.hasUnreadData()
}

// recordStatus records the response status for the access log and the route's metrics.
func (x *exchange) recordStatus(status int) {
	x.status = status
	if x.route != nil {
		took := time.Since(x.start)
		x.route.counts.add(status, x.proxyErr != nil, took)
		x.recordOutcome(x.start.Add(took))
	}
}

// Write sends a part of the response body. It flushes at once, because the upstream may take long to send the next part.
func (x *exchange) Write(b []byte) (int, error) {
	x.written += int64(len(b))
	x.beginWrite()
	n, err := x.w.Write(b)
	if x.written == x.contentLength {
		// net/http flushes the last part when the handler returns. Leave the write deadline in place for that flush.
		x.conn.markActive()
		return n, err
	}

	if err == nil {
		err = http.NewResponseController(x.w).Flush()
	}
	x.endWrite()
	return n, err
}

// FlushError is called by http.ResponseController, in practice to send the header ahead of the body.
func (x *exchange) FlushError() error {
	flushedByWrite := x.written > 0 && x.written != x.contentLength
	if flushedByWrite {
		return nil
	}
	return http.NewResponseController(x.w).Flush()
}

// beginWrite marks the request as waiting for the client, and limits that wait.
func (x *exchange) beginWrite() {
	x.conn.markWaiting()
	if x.req.ProtoMajor == 2 {
		// An HTTP/2 client can stall a single stream, which the socket's write deadline does not detect.
		_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(stallTimeout))
	}
}

// endWrite undoes beginWrite.
func (x *exchange) endWrite() {
	x.conn.markActive()
	if x.req.ProtoMajor == 2 {
		_ = http.NewResponseController(x.w).SetWriteDeadline(time.Time{})
	}
}

// Hijack implements http.Hijacker, for protocol upgrades such as WebSocket.
func (x *exchange) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	x.body.stop()
	conn, rw, err := http.NewResponseController(x.w).Hijack()
	if err == nil {
		x.recordStatus(http.StatusSwitchingProtocols)
	}
	return conn, rw, err
}

// finish releases the resources of the exchange, and writes the access log entry.
func (x *exchange) finish() {
	if x.download != nil {
		x.proxy.releaseDownload(x.download)
	}
	if x.releaseUpstream != nil {
		x.releaseUpstream()
	}
	if x.endStream != nil {
		x.endStream()
	}
	x.body.stop()
	if x.table.AccessLog {
		x.logAccess()
	}
}
