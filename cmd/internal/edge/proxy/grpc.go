package proxy

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"
)

// isGRPC reports whether a request needs HTTP/2 all the way. gRPC-Web does not.
func isGRPC(r *http.Request) bool {
	if r.ProtoMajor != 2 {
		return false
	}
	rest, ok := strings.CutPrefix(r.Header.Get("Content-Type"), "application/grpc")
	return ok && (rest == "" || rest[0] == '+' || rest[0] == ';')
}

func (x *exchange) sendGRPC(r *upstream, out *http.Request, patience time.Duration) (*http.Response, error) {
	conn, err := r.reserveStream(out.Context(), patience)
	if err != nil {
		return nil, markNotSent(err)
	}

	answer, err := conn.RoundTrip(out)
	if err != nil {
		r.releaseStream()
		return nil, err
	}
	x.releaseUpstream = r.releaseStream
	return answer, nil
}

// reserveStream returns a connection with room for a call, after which the caller hangs up.
func (r *upstream) reserveStream(ctx context.Context, patience time.Duration) (*http.ClientConn, error) {
	if conn := r.reservePooledStream(nil); conn != nil {
		return conn, nil
	}

	transport := &http.Transport{
		Protocols: &http.Protocols{}, DisableCompression: true, IdleConnTimeout: idleConnTimeout, MaxResponseHeaderBytes: maxResponseHeaderBytes,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: maxUnreadBytes / 2},
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := r.dial(ctx, patience)
			if socket, ok := conn.(syscall.Conn); ok {
				setAckTimeout(socket)
			}
			return conn, err
		},
	}
	transport.Protocols.SetUnencryptedHTTP2(true)
	added, err := transport.NewClientConn(ctx, "http", r.addr.String())
	if err != nil {
		return nil, err
	}

	conn := r.reservePooledStream(added)
	if conn != added {
		added.Close()
	}
	if conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

// reservePooledStream adds a connection only if the others are full: a burst of calls dials many at once.
func (r *upstream) reservePooledStream(added *http.ClientConn) *http.ClientConn {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.inTable.Err() != nil {
		return nil
	}

	r.http2Conns = slices.DeleteFunc(r.http2Conns, func(c *http.ClientConn) bool { return c.Err() != nil })
	for _, conn := range r.http2Conns {
		if conn.Reserve() == nil {
			r.http2Streams++
			return conn
		}
	}

	if added == nil || added.Reserve() != nil {
		return nil
	}
	r.http2Conns, r.http2Streams = append(r.http2Conns, added), r.http2Streams+1
	return added
}

func (r *upstream) releaseStream() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.http2Streams--
	r.closeHTTP2IfDrainedLocked()
}

// closeHTTP2IfDrainedLocked follows the last call to a replica that is withdrawn. It needs mu.
func (r *upstream) closeHTTP2IfDrainedLocked() {
	if r.http2Streams == 0 && r.inTable.Err() != nil {
		closeAll(r.http2Conns)
		r.http2Conns = nil
	}
}
