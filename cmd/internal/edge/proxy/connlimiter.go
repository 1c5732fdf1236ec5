package proxy

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// connLimiter knows the clients' connections, and keeps their number and that of their requests within the limits. If it refused the newest,
// a flood would lock everybody out. So it closes those that have kept the proxy waiting longest, and whose sources take the most.
type connLimiter struct {
	maxConns, maxRequests, maxNewConns, maxWaitingConns int

	start         time.Time
	onConnsHalved func() // is told when half of many connections have gone

	streams atomic.Int64 // WebSockets, event streams and calls of gRPC that a replica has answered

	mu            sync.Mutex
	conns         map[*clientConn]int // and the requests of each
	requests      int
	newConns      int  // connections
	peakConns     int  // the most of them since the last ebb
	trimScheduled bool // a timer will call trim
}

func newConnLimiter() *connLimiter {
	return &connLimiter{
		maxConns: maxConns, maxRequests: maxRequests, maxNewConns: maxNewConns, maxWaitingConns: maxWaitingConns,
		start: time.Now(), onConnsHalved: func() {}, conns: map[*clientConn]int{},
	}
}

// now is a time that fits an atomic.
func (g *connLimiter) now() int64 { return int64(time.Since(g.start)) }

type limitedListener struct {
	net.Listener
	limiter *connLimiter
}

func (l limitedListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.limiter.admit(raw), nil
}

func (g *connLimiter) admit(raw net.Conn) *clientConn {
	c := &clientConn{Conn: raw, limiter: g, peer: addrOf(raw.RemoteAddr())}
	c.waitingSince.Store(g.now())
	c.lastTraffic.Store(g.now())

	g.mu.Lock()
	defer g.mu.Unlock()

	if g.newConns >= g.maxNewConns {
		g.evictNewLocked(g.maxNewConns * 7 / 8)
	}
	if len(g.conns) >= g.maxConns {
		g.evictLocked(g.maxConns*31/32, g.maxRequests)
	}
	g.conns[c] = 0
	g.newConns, g.peakConns = g.newConns+1, max(g.peakConns, len(g.conns))
	g.scheduleTrimLocked()
	return c
}

// beginRequest and end enclose a request.
func (g *connLimiter) beginRequest(c *clientConn) {
	c.markActive()
	g.addRequests(c, +1)
}

func (g *connLimiter) endRequest(c *clientConn) {
	c.markWaiting()
	g.addRequests(c, -1)
}

func (g *connLimiter) addRequests(c *clientConn, change int) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if n, ok := g.conns[c]; ok {
		g.conns[c], g.requests = n+change, g.requests+change
		g.clearNewLocked(c)
	}
	if g.requests > g.maxRequests {
		g.evictLocked(g.maxConns, g.maxRequests*31/32)
	}
}

// clearNewLocked takes a connection from the unknown ones. It needs mu.
func (g *connLimiter) clearNewLocked(c *clientConn) {
	if !c.established {
		c.established = true
		g.newConns--
	}
}

// shrink keeps that share of the connections and of the requests.
func (g *connLimiter) shrink(share float64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.evictLocked(int(share*float64(len(g.conns))), int(share*float64(g.requests)))
}

// evictLocked closes connections until no more than so many of them and of requests are left. It needs mu.
func (g *connLimiter) evictLocked(conns, requests int) {
	for _, r := range g.evictionOrderLocked() {
		if len(g.conns) > conns || g.requests > requests && g.conns[r.conn] > 0 {
			g.closeLocked(r.conn)
		}
	}
}

// evictNewLocked leaves so many of those. It needs mu.
func (g *connLimiter) evictNewLocked(left int) {
	for _, r := range g.evictionOrderLocked() {
		if g.newConns > left && !r.conn.established {
			g.closeLocked(r.conn)
		}
	}
}

// scheduleTrimLocked needs mu.
func (g *connLimiter) scheduleTrimLocked() {
	if len(g.conns) > g.maxWaitingConns && !g.trimScheduled {
		g.trimScheduled = true
		time.AfterFunc(waitingThreshold/2, g.trimWaiting)
	}
}

func (g *connLimiter) trimWaiting() {
	g.mu.Lock()
	defer g.mu.Unlock()

	spare := slices.DeleteFunc(g.evictionOrderLocked(), func(r evictionCandidate) bool { return r.waited < waitingThreshold })
	for _, r := range spare[:max(len(spare)-g.maxWaitingConns, 0)] {
		g.closeLocked(r.conn)
	}
	g.trimScheduled = false
	g.scheduleTrimLocked()
}

type evictionCandidate struct {
	conn   *clientConn
	waited time.Duration // for the client; 0 while the proxy or a replica has work to do
	score  float64
}

// evictionOrderLocked returns the connections, the first to close first. It needs mu.
func (g *connLimiter) evictionOrderLocked() []evictionCandidate {
	taken := map[netip.Prefix]int{}
	for c, requests := range g.conns {
		taken[c.sourcePrefix()] += 1 + requests
	}

	all, now := make([]evictionCandidate, 0, len(g.conns)), g.now()
	for c, requests := range g.conns {
		r := evictionCandidate{conn: c}
		if c.activeRequests.Load() <= 0 {
			r.waited = time.Duration(max(now-c.waitingSince.Load(), 0))
		}

		weight := taken[c.sourcePrefix()]
		if c.trusted.Load() { // it speaks for many
			weight = 1
		}
		r.score = float64(weight) * float64(r.waited+time.Duration(1+requests)*time.Millisecond)
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b evictionCandidate) int { return cmp.Compare(b.score, a.score) })
	return all
}

// closeSilent closes the connections without a request that have carried nothing for that long, and returns how many are left.
func (g *connLimiter) closeSilent(silence time.Duration) int {
	g.mu.Lock()
	defer g.mu.Unlock()

	for c, requests := range g.conns {
		if requests == 0 && g.now()-max(c.lastTraffic.Load(), c.waitingSince.Load()) >= int64(silence) {
			g.closeLocked(c)
		}
	}
	return len(g.conns)
}

// closeLocked closes a connection and ends its requests. It needs mu.
func (g *connLimiter) closeLocked(c *clientConn) {
	g.removeLocked(c)
	c.Conn.Close()
	if cancel := c.cancel.Load(); cancel != nil {
		(*cancel)()
	}
}

func (g *connLimiter) removeLocked(c *clientConn) {
	g.requests -= g.conns[c]
	delete(g.conns, c)
	g.clearNewLocked(c)

	if g.peakConns >= 100 && len(g.conns) <= g.peakConns/2 {
		g.peakConns = len(g.conns)
		g.onConnsHalved()
	}
}

// clientConn is a client's connection, below TLS.
type clientConn struct {
	net.Conn
	limiter *connLimiter
	peer    netip.Addr

	established    bool                               // it has made a request; under gate.mu
	cancel         atomic.Pointer[context.CancelFunc] // of its requests
	trusted        atomic.Bool
	activeRequests atomic.Int32 // requests that do not wait for the client
	waitingSince   atomic.Int64 // when the last of them began to
	lastTraffic    atomic.Int64 // when it has last carried something
}

type connKey struct{}

func connContext(ctx context.Context, raw net.Conn) context.Context {
	if secure, ok := raw.(*tls.Conn); ok {
		raw = secure.NetConn()
	}

	c := raw.(*clientConn)
	ctx, cancel := context.WithCancel(context.WithValue(ctx, connKey{}, c))
	c.cancel.Store(&cancel)
	return ctx
}

// markWaiting and work enclose the time for which a request waits for the client.
func (c *clientConn) markWaiting() {
	c.waitingSince.Store(c.limiter.now())
	c.activeRequests.Add(-1)
}

func (c *clientConn) markActive() { c.activeRequests.Add(1) }

// sourcePrefix is what one client is likely to have to itself.
func (c *clientConn) sourcePrefix() netip.Prefix {
	source, _ := c.peer.Prefix(min(c.peer.BitLen(), 64))
	return source
}

func (c *clientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 {
		c.lastTraffic.Store(c.limiter.now())
	}
	return n, err
}

// Write gives up on a client that takes nothing, whatever the protocol.
func (c *clientConn) Write(b []byte) (int, error) {
	c.lastTraffic.Store(c.limiter.now() + int64(stallTimeout)) // not silent meanwhile
	_ = c.Conn.SetWriteDeadline(time.Now().Add(stallTimeout))
	n, err := c.Conn.Write(b)
	c.lastTraffic.Store(c.limiter.now())
	if err != nil {
		c.Close() // or TLS would wait as long again to say goodbye
	}
	return n, err
}

// CloseWrite lets net/http deliver its answer to a client that is still sending.
func (c *clientConn) CloseWrite() error { return closeWrite(c.Conn) }

func (c *clientConn) Close() error {
	c.limiter.mu.Lock()
	c.limiter.removeLocked(c)
	c.limiter.mu.Unlock()
	return c.Conn.Close()
}
