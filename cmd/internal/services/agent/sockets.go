package agent

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"os"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/netdriver/sockets"
)

// listenPause is the interval at which awaitServer polls.
const listenPause = 20 * time.Millisecond

// firstPort is how long a container with published ports may take to open any port. Large programs start slowly, and
// would refuse the connections routed to them earlier.
const firstPort = time.Minute

// awaitServer waits until the container of process pid is ready for traffic. It returns false if the process has
// exited.
func awaitServer(ctx context.Context, pid int, ports []swarm.PortConfig, limit time.Duration) (runs bool) {
	l := listing{pid: pid}
	for began := time.Now(); ; {
		open, err := l.servers()
		if errors.Is(err, os.ErrNotExist) {
			return false
		}
		if err != nil || ctx.Err() != nil || ready(open, ports, time.Since(began), limit) {
			return true
		}
		if !wait.Sleep(ctx, listenPause) {
			return true
		}
	}
}

// ready reports whether a container listens on all wanted ports, or on any port if none are wanted. After limit it is
// ready regardless, since it may have no server or use only some of its ports.
func ready(open map[port]bool, wanted []swarm.PortConfig, ran, limit time.Duration) bool {
	if len(open) == 0 && len(wanted) > 0 {
		limit = max(limit, firstPort)
	}
	return ran >= limit || listens(open, wanted)
}

// listens reports whether all wanted ports are open.
func listens(open map[port]bool, wanted []swarm.PortConfig) bool {
	for _, p := range wanted {
		// SCTP sockets are not listed like those of TCP and UDP, so they count as open.
		if !open[port{cmp.Or(p.Protocol, network.TCP), p.TargetPort}] && p.Protocol != network.SCTP {
			return false
		}
	}
	return len(open) > 0 || len(wanted) > 0
}

// port is a listening port.
type port struct {
	proto  network.IPProtocol
	number uint32
}

// relistAfter is when sockets are listed again although their number is the same: one may have closed as another opened.
const relistAfter = 500 * time.Millisecond

// listing remembers a container's servers. To list its sockets, the kernel searches those of the whole host, which is slow.
// Their numbers cost nothing.
type listing struct {
	pid    int
	open   map[port]bool
	counts map[string]int
	at     time.Time
}

func (l *listing) servers() (_ map[port]bool, err error) {
	if counts := sockets.Counts(l.pid); len(counts) == 0 || !maps.Equal(counts, l.counts) || time.Since(l.at) > relistAfter {
		l.counts, l.at = counts, time.Now()
		l.open, err = servers(l.pid)
	}
	return l.open, err
}

// servers returns the non-loopback listening ports in a process's network namespace.
func servers(pid int) (map[port]bool, error) {
	open := map[port]bool{}
	add := func(proto network.IPProtocol, a netip.AddrPort) {
		if !a.Addr().IsLoopback() {
			open[port{proto, uint32(a.Port())}] = true
		}
	}

	tcp, err := sockets.Listeners(pid)
	if err != nil {
		return nil, err
	}
	for _, a := range tcp {
		add(network.TCP, a)
	}

	return open, sockets.Each(pid, "udp", func(s sockets.Socket) {
		if s.State == sockets.Bound {
			add(network.UDP, s.Local)
		}
	})
}

// drainPause is the interval at which drain counts connections. It also waits once before the first count, for
// connections that were in flight during the withdrawal.
const drainPause = 100 * time.Millisecond

// drain waits up to limit for some connections to close.
func drain(ctx context.Context, limit time.Duration, open func() (int, error)) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for range wait.Every(ctx, drainPause) {
		if n, err := open(); err != nil || n == 0 {
			return
		}
	}
}

// clients counts the inbound, non-loopback TCP connections in a process's network namespace.
func clients(pid int, skipIdle bool) (int, error) {
	if sockets.HasNoConnection(pid) {
		return 0, nil
	}

	var c count
	if skipIdle {
		c.skip = idleConnections(pid)
	}
	if err := sockets.Each(pid, "tcp", c.add); err != nil {
		return 0, err
	}
	return c.clients(), nil
}

// requests counts the connections to one address of a process's network namespace that may still carry a request or its answer.
func requests(pid int, at netip.Addr) (n int, err error) {
	err = sockets.Each(pid, "tcp", func(s sockets.Socket) {
		isOpen := s.State == sockets.Accepting || s.State == sockets.Established || s.State == sockets.Flushing
		if s.Local.Addr() == at && (isOpen || s.IsSending()) {
			n++
		}
	})
	return n, err
}

// count separates inbound connections from outbound ones, by whether their local port is listening.
type count struct {
	skip    map[connectionID]bool
	servers map[uint16]bool
	peers   map[uint16]int
}

func (c *count) add(s sockets.Socket) {
	if c.servers == nil {
		c.servers, c.peers = map[uint16]bool{}, map[uint16]int{}
	}
	switch {
	case c.skip[connectionID{s.Local, s.Remote}]:
	case s.State == sockets.Listening:
		c.servers[s.Local.Port()] = true
	case s.Remote.Addr().IsLoopback():
	case s.State == sockets.Established, s.IsSending(): // a server may close long before its client has the answer
		c.peers[s.Local.Port()]++
	}
}

func (c *count) clients() (n int) {
	for port, peers := range c.peers {
		if c.servers[port] {
			n += peers
		}
	}
	return n
}
