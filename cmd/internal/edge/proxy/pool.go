package proxy

import (
	"slices"
	"time"
)

// takeIdle takes the most recently used HTTP/1 connection from the upstream's pool. It returns nil if the caller has to
// dial. A request that cannot be retried sets onlyFresh, to avoid a connection that the upstream may be about to close.
func (u *upstream) takeIdle(onlyFresh bool) *upstreamConn {
	for {
		u.mu.Lock()
		if len(u.idle) == 0 {
			u.mu.Unlock()
			return nil
		}
		last := len(u.idle) - 1
		conn := u.idle[last]
		u.idle = slices.Delete(u.idle, last, last+1)
		safeIdleTime := u.safeIdleTime
		u.mu.Unlock()

		switch {
		case isReadable(conn.socket):
			// The upstream has closed the connection, or sent bytes that belong to no request. Try the next connection.
			u.recordIdleClose(conn)
			conn.Close()
		case onlyFresh && time.Since(conn.lastResponse) >= safeIdleTime:
			// The connection that the caller dials will take this connection's place in the pool.
			conn.Close()
			return nil
		default:
			return conn
		}
	}
}

// recordIdleClose lowers safeIdleTime, the estimate of how long the upstream keeps idle connections open, after the
// upstream has closed conn.
func (u *upstream) recordIdleClose(conn *upstreamConn) {
	u.mu.Lock()
	defer u.mu.Unlock()

	// The close may have happened at any time since the last response, so rely on only a part of that time.
	estimate := time.Since(conn.lastResponse) / 4
	u.safeIdleTime = max(min(u.safeIdleTime, estimate), minSafeIdleTime)
}

// putIdle returns conn to the pool, or closes conn if the pool is full or the upstream has left the routing table.
func (u *upstream) putIdle(conn *upstreamConn) {
	u.mu.Lock()
	defer u.mu.Unlock()

	if u.isRemoved() || len(u.idle) >= maxIdleConns {
		conn.Close()
		return
	}
	u.idle = append(u.idle, conn)
	if u.idleTimer == nil {
		u.idleTimer = time.AfterFunc(idleConnTimeout/4, u.closeExpired)
	}
}

// closeExpired closes the connections that have been idle for idleConnTimeout. It reschedules itself until the pool is empty.
func (u *upstream) closeExpired() {
	u.mu.Lock()
	defer u.mu.Unlock()

	expired := 0
	for expired < len(u.idle) && time.Since(u.idle[expired].lastResponse) >= idleConnTimeout {
		expired++
	}
	u.closeOldestIdleLocked(expired)

	if len(u.idle) > 0 {
		u.idleTimer.Reset(idleConnTimeout / 4)
	} else {
		u.idleTimer = nil
	}
}

// closeIdle empties the pool. After one connection has failed, all may lead to a process or host that is gone.
func (u *upstream) closeIdle() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closeOldestIdleLocked(len(u.idle))
}

// closeOldestIdleLocked closes the n oldest idle connections. The caller must hold u.mu.
func (u *upstream) closeOldestIdleLocked(n int) {
	closeAll(u.idle[:n])
	u.idle = slices.Delete(u.idle, 0, n)
}
