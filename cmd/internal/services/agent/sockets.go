package agent

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/netdriver/nl"
)

// listenPause is the interval at which awaitServer polls.
const listenPause = 20 * time.Millisecond

// firstPort is how long a container with published ports may take to open any port. Large programs start slowly, and
// would refuse the connections routed to them earlier.
const firstPort = time.Minute

// awaitServer waits until the container of process pid is ready for traffic. It returns false if the process has
// exited.
func awaitServer(ctx context.Context, pid int, ports []swarm.PortConfig, limit time.Duration) (runs bool) {
	tick := time.NewTicker(listenPause)
	defer tick.Stop()

	l := listing{pid: pid}
	for began := time.Now(); ; {
		open, err := l.servers()
		if os.IsNotExist(err) {
			return false
		}
		if err != nil || ctx.Err() != nil || ready(open, ports, time.Since(began), limit) {
			return true
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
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
	counts string
	at     time.Time
}

func (l *listing) servers() (_ map[port]bool, err error) {
	if counts := socketCounts(l.pid); counts == "" || counts != l.counts || time.Since(l.at) > relistAfter {
		l.counts, l.at = counts, time.Now()
		l.open, err = servers(l.pid)
	}
	return l.open, err
}

// socketCounts returns the numbers of sockets in a process's network namespace by protocol, or "" if it cannot.
func socketCounts(pid int) (counts string) {
	for _, file := range []string{"sockstat", "sockstat6"} {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, file))
		counts += inUse(string(text))
	}
	return counts
}

// inUse returns the part of a sockstat file that is about one namespace. The other fields count the whole host.
func inUse(sockstat string) (counts string) {
	for line := range strings.Lines(sockstat) {
		if f := strings.Fields(line); len(f) > 2 && f[1] == "inuse" {
			counts += f[0] + f[2]
		}
	}
	return counts
}

// servers returns the non-loopback listening ports in a process's network namespace.
func servers(pid int) (map[port]bool, error) {
	open := map[port]bool{}
	states := map[network.IPProtocol]string{network.UDP: bound}
	if err := tcpServers(pid, open); err != nil {
		states[network.TCP] = listening // slower, but needs no kernel module
	}

	for proto, state := range states {
		err := sockets(pid, string(proto), func(s socket) {
			number, err := strconv.ParseUint(s.localPort, 16, 16)
			if err == nil && s.state == state && !loopback(s.local) {
				open[port{proto, uint32(number)}] = true
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return open, nil
}

// tcpServers adds the non-loopback TCP ports to open.
func tcpServers(pid int, open map[port]bool) error {
	return nl.Enter(fmt.Sprintf("/proc/%d/ns/net", pid), func() error {
		all, err := nl.Listeners()
		for _, a := range all {
			if !a.Addr().IsLoopback() {
				open[port{network.TCP, uint32(a.Port())}] = true
			}
		}
		return err
	})
}

// drainPause is the interval at which drain counts connections. It also waits once before the first count, for
// connections that were in flight during the withdrawal.
const drainPause = 100 * time.Millisecond

// drain waits up to limit for the inbound connections of pid's container to close.
func drain(ctx context.Context, pid int, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(drainPause)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if n, err := clients(pid); err != nil || n == 0 {
			return
		}
	}
}

// clients counts the inbound, non-loopback TCP connections in a process's network namespace.
func clients(pid int) (int, error) {
	var c count
	if err := sockets(pid, "tcp", c.add); err != nil {
		return 0, err
	}
	return c.clients(), nil
}

// count separates inbound connections from outbound ones, by whether their local port is listening.
type count struct {
	servers map[string]bool
	peers   map[string]int
}

func (c *count) add(s socket) {
	if c.servers == nil {
		c.servers, c.peers = map[string]bool{}, map[string]int{}
	}
	switch {
	case s.state == listening:
		c.servers[s.localPort] = true
	case s.state == established && !loopback(s.remote):
		c.peers[s.localPort]++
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

// States of sockets in /proc/net/tcp and udp (include/net/tcp_states.h).
const (
	established = "01"
	bound       = "07" // of UDP, without a peer
	listening   = "0A"
)

// socket is a line of /proc/net/tcp and the like, in its hexadecimal digits.
type socket struct{ local, localPort, remote, state string }

// sockets calls visit for each IPv4 and IPv6 socket in a process's network namespace.
func sockets(pid int, proto string, visit func(socket)) error {
	for _, family := range []string{proto, proto + "6"} {
		f, err := os.Open(fmt.Sprintf("/proc/%d/net/%s", pid, family))
		if os.IsNotExist(err) && family != proto {
			continue // a kernel without IPv6
		}
		if err != nil {
			return err
		}
		err = readSockets(f, visit)
		_ = f.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func readSockets(r io.Reader, visit func(socket)) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) < 4 {
			continue
		}
		local, localPort, ok := strings.Cut(fields[1], ":")
		remote, _, also := strings.Cut(fields[2], ":")
		if ok && also { // not the heading
			visit(socket{local, localPort, remote, fields[3]})
		}
	}
	return lines.Err()
}

// loopback reports whether an address in /proc/net's little-endian hex form is a loopback address.
func loopback(ip string) bool {
	const mapped = "0000000000000000FFFF0000"
	ip = strings.TrimPrefix(ip, mapped)
	return len(ip) == 8 && strings.HasSuffix(ip, "7F") || ip == "00000000000000000000000001000000"
}
