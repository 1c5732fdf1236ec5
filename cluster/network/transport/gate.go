package transport

import (
	"net"
	"net/netip"
	"slices"
	"sync"
)

// maxStrangers limits concurrent unauthenticated connections, including those of joining hosts. It exceeds what a whole
// cluster opens when it restarts.
const maxStrangers = 256

// gate tracks unauthenticated connections. When there are too many, it evicts the oldest one from the origin that has
// the most. A flood from elsewhere therefore cannot keep a joining host out.
type gate struct {
	mu      sync.Mutex
	callers []caller // the oldest first
}

type caller struct {
	conn net.Conn
	from netip.Prefix
}

// enter adds a connection and returns the one to evict, if any.
func (g *gate) enter(conn net.Conn) (evicted net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.callers = append(g.callers, caller{conn, origin(conn.RemoteAddr())})
	if len(g.callers) <= maxStrangers {
		return nil
	}

	calls := map[netip.Prefix]int{}
	for _, c := range g.callers {
		calls[c.from]++
	}
	most := 0
	for i, c := range g.callers {
		if calls[c.from] > calls[g.callers[most].from] {
			most = i
		}
	}
	evicted = g.callers[most].conn
	g.callers = slices.Delete(g.callers, most, most+1)
	return evicted
}

// leave removes a connection that has closed or authenticated. It is idempotent.
func (g *gate) leave(conn net.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.callers = slices.DeleteFunc(g.callers, func(c caller) bool { return c.conn == conn })
}

// origin returns the addresses that one machine may control: an IPv4 address or an IPv6 /64.
func origin(a net.Addr) netip.Prefix {
	tcp, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Prefix{}
	}
	addr, bits := tcp.AddrPort().Addr().Unmap().WithZone(""), 32
	if addr.Is6() {
		bits = 64
	}
	p, _ := addr.Prefix(bits) // cannot fail, since bits suits the address family
	return p
}
