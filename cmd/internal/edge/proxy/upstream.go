package proxy

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var errUpstreamRemoved = errors.New("the replica is withdrawn")

// upstream is one port of one, and the connections to it.
type upstream struct {
	addr        netip.AddrPort
	dialer      dialFunc
	inTable     context.Context // ends with its withdrawal, under mu
	markRemoved context.CancelFunc

	pending  atomic.Int32              // requests that wait for its answer's header
	failedAt atomic.Pointer[time.Time] // nil once it has answered again

	mu        sync.Mutex
	idle      []*upstreamConn // idle, the newest last
	idleTimer *time.Timer
	// safeIdleTime is for how long after an answer the replica will not close the connection. Servers do that from two seconds on, and a
	// request that meets their close can be neither answered nor repeated. It shrinks if this one is seen to be quicker.
	safeIdleTime time.Duration
	http2Conns   []*http.ClientConn // of HTTP/2
	http2Streams int                // on those
}

func newUpstream(addr netip.AddrPort, dial dialFunc) *upstream {
	r := &upstream{addr: addr, dialer: dial, safeIdleTime: maxSafeIdleTime}
	r.inTable, r.markRemoved = context.WithCancel(context.Background())
	return r
}

// remove closes the idle connections and ends the dials. No request gets a connection afterwards, and none is kept.
func (r *upstream) remove() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.markRemoved()
	r.closeOldestIdleLocked(len(r.idle))
	r.closeHTTP2IfDrainedLocked()
}

// closeIdle closes the idle connections after one has failed: they may all lead to a process or a host that is gone.
func (r *upstream) closeIdle() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closeOldestIdleLocked(len(r.idle))
}

// markFailed notes a failure, and reports whether it is news.
func (r *upstream) markFailed() bool {
	r.closeIdle()
	return r.failedAt.Swap(new(time.Now())) == nil && r.inTable.Err() == nil
}

// isUnhealthy reports whether it has failed lately. After that time one request at once finds out whether it is back.
func (r *upstream) isUnhealthy() bool {
	failed := r.failedAt.Load()
	return failed != nil && (time.Since(*failed) < unhealthyDuration || r.pending.Load() > 0)
}

func (r *upstream) markHealthy() {
	if r.failedAt.Load() != nil {
		r.failedAt.Store(nil)
	}
}

func (r *upstream) dial(ctx context.Context, patience time.Duration) (net.Conn, error) {
	if r.inTable.Err() != nil {
		return nil, errUpstreamRemoved
	}

	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	defer context.AfterFunc(r.inTable, cancel)()

	conn, err := r.dialer(ctx, r.addr)
	if err == nil && r.inTable.Err() != nil {
		conn.Close()
		return nil, errUpstreamRemoved
	}
	return conn, err
}

// takeIdle returns a kept connection, or nil.
func (r *upstream) takeIdle(onlyFresh bool) *upstreamConn {
	for {
		r.mu.Lock()
		if len(r.idle) == 0 {
			r.mu.Unlock()
			return nil
		}
		l, fresh := r.idle[len(r.idle)-1], r.safeIdleTime
		r.idle = slices.Delete(r.idle, len(r.idle)-1, len(r.idle))
		r.mu.Unlock()

		switch {
		case isReadable(l.socket):
			r.recordIdleClose(l)
			l.Close()
		case onlyFresh && time.Since(l.lastResponse) >= fresh:
			l.Close() // the new one takes its place
			return nil
		default:
			return l
		}
	}
}

// recordIdleClose notes that the replica has closed a kept connection, at some time until now.
func (r *upstream) recordIdleClose(l *upstreamConn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.safeIdleTime = max(min(r.safeIdleTime, time.Since(l.lastResponse)/4), minSafeIdleTime)
}

func (r *upstream) putIdle(l *upstreamConn) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.inTable.Err() != nil || len(r.idle) >= maxIdleConns {
		l.Close()
		return
	}
	r.idle = append(r.idle, l)
	if r.idleTimer == nil {
		r.idleTimer = time.AfterFunc(idleConnTimeout/4, r.closeExpired)
	}
}

func (r *upstream) closeExpired() {
	r.mu.Lock()
	defer r.mu.Unlock()

	old := 0
	for old < len(r.idle) && time.Since(r.idle[old].lastResponse) >= idleConnTimeout {
		old++
	}
	r.closeOldestIdleLocked(old)

	if len(r.idle) > 0 {
		r.idleTimer.Reset(idleConnTimeout / 4)
	} else {
		r.idleTimer = nil
	}
}

// closeOldestIdleLocked closes the n oldest. It needs mu.
func (r *upstream) closeOldestIdleLocked(n int) {
	closeAll(r.idle[:n])
	r.idle = slices.Delete(r.idle, 0, n)
}
