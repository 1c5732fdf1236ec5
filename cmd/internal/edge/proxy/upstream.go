package proxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

var errUpstreamRemoved = errors.New("the replica is withdrawn")

// upstream is a target for requests: one port of one replica of a service. It holds the passive health state and the
// connection pools. See pool.go for the HTTP/1 pool, and grpc.go for the HTTP/2 pool.
type upstream struct {
	addr        netip.AddrPort
	dialer      dialFunc
	inTable     context.Context // canceled, under mu, when the upstream is removed from the routing table
	markRemoved context.CancelFunc

	pending   pendingRequests
	responses atomic.Uint64                   // the number of responses to clients' requests so far
	failure   atomic.Pointer[upstreamFailure] // the last one; nil if the upstream has responded since
	hang      hangState
	gives5xx  atomic.Bool // its last response was a server error

	keepsAlive     atomic.Bool // a response has left its connection open
	keepAliveProbe sync.Once   // see hasConcurrentUpstream

	mu        sync.Mutex      // guards the fields below
	idle      []*upstreamConn // idle HTTP/1 connections, oldest first
	idleTimer *time.Timer     // calls closeExpired; nil if not running
	// safeIdleTime is how long after a response the upstream can be expected to keep the connection open. Servers close
	// idle connections after as little as two seconds, and a POST that races with the close can be neither answered nor
	// retried. The time shrinks if this upstream is seen to close sooner.
	safeIdleTime time.Duration
	http2Conns   []*http.ClientConn
	http2Streams int // the number of gRPC calls in progress on http2Conns
}

type upstreamFailure struct {
	at          time.Time
	unreachable bool // see isUnreachable
}

func newUpstream(addr netip.AddrPort, dial dialFunc) *upstream {
	u := &upstream{addr: addr, dialer: dial, safeIdleTime: maxSafeIdleTime}
	u.inTable, u.markRemoved = context.WithCancel(context.Background())
	return u
}

// remove takes the upstream out of service: it cancels the dials in progress and closes the idle connections.
// Requests in progress may finish, but their connections are not reused, and no new request gets a connection.
func (u *upstream) remove() {
	u.mu.Lock()
	defer u.mu.Unlock()

	u.markRemoved()
	u.closeOldestIdleLocked(len(u.idle))
	u.closeHTTP2IfDrainedLocked()
}

func (u *upstream) isRemoved() bool { return u.inTable.Err() != nil }

// markFailed records a failure. It reports whether the failure is worth logging: the upstream had no failure on record,
// and is still in the table.
func (u *upstream) markFailed(err error) (isNewFailure bool) {
	u.closeIdle()
	previous := u.failure.Swap(&upstreamFailure{at: time.Now(), unreachable: isUnreachable(err)})
	return previous == nil && !u.isRemoved()
}

// recentFailure returns the failure because of which requests should prefer other upstreams, or nil.
func (u *upstream) recentFailure() *upstreamFailure {
	failure := u.failure.Load()
	// After unhealthyDuration, one request at a time may probe whether the upstream has recovered.
	if failure != nil && time.Since(failure.at) >= unhealthyDuration && u.pending.count.Load() == 0 {
		return nil
	}
	return failure
}

// isSound reports whether the upstream is in service, and nothing speaks against it.
func (u *upstream) isSound() bool {
	return !u.isRemoved() && u.recentFailure() == nil && !u.hang.isHung()
}

// markHealthy records that the upstream has responded.
func (u *upstream) markHealthy() {
	u.responses.Add(1)
	u.hang.reset()
	if u.failure.Load() != nil {
		u.failure.Store(nil)
	}
}

// recordKeepAlive notes whether the upstream's final response leaves the connection open.
func (u *upstream) recordKeepAlive(resp *http.Response) {
	if !resp.Close && !u.keepsAlive.Load() {
		u.keepsAlive.Store(true)
	}
}

// dial opens a new connection. It fails if the upstream is removed before or during the dial.
func (u *upstream) dial(ctx context.Context, timeout time.Duration) (net.Conn, error) {
	if u.isRemoved() {
		return nil, errUpstreamRemoved
	}

	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stop := context.AfterFunc(u.inTable, cancel)
	defer stop()

	conn, err := u.dialer(ctx, u.addr)
	if err == nil && u.isRemoved() {
		conn.Close()
		return nil, errUpstreamRemoved
	}
	return conn, err
}
