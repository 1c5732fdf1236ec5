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
)

// listenPause is how often a container is looked at that shall listen.
const listenPause = 20 * time.Millisecond

// firstPort is how long a container may take to open the first of its ports if some are published: who is led there earlier is
// refused, and big programs take their time.
const firstPort = time.Minute

// awaitServer waits until the container of process pid is ready for those who are led to it, by the given ports or its address. It
// reports false if the process has ended.
func awaitServer(ctx context.Context, pid int, ports []swarm.PortConfig, limit time.Duration) (runs bool) {
	tick := time.NewTicker(listenPause)
	defer tick.Stop()

	for began := time.Now(); ; {
		open, err := servers(pid)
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

// ready reports whether a container is ready that has run for some time: it listens on the wished ports, or on any if there are none.
// After limit it need not, since some have no server, and some are given more ports than they use.
func ready(open map[port]bool, wished []swarm.PortConfig, ran, limit time.Duration) bool {
	if len(open) == 0 && len(wished) > 0 {
		limit = max(limit, firstPort)
	}
	return ran >= limit || listens(open, wished)
}

// listens reports whether all wished ports are open.
func listens(open map[port]bool, wished []swarm.PortConfig) bool {
	for _, p := range wished {
		if !open[port{cmp.Or(p.Protocol, network.TCP), p.TargetPort}] && p.Protocol != network.SCTP { // which has no table of its own kind
			return false
		}
	}
	return len(open) > 0 || len(wished) > 0
}

// port is one that others can reach.
type port struct {
	proto  network.IPProtocol
	number uint32
}

// servers are the ports that are open in a process's network namespace, those for itself alone left out.
func servers(pid int) (map[port]bool, error) {
	open := map[port]bool{}
	for proto, state := range map[network.IPProtocol]string{network.TCP: listening, network.UDP: bound} {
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

// drainPause is how often the connections are counted. The first count comes after one pause: what was on its way when the
// last host stopped leading here has arrived by then.
const drainPause = 100 * time.Millisecond

// drain waits until nobody is connected to what listens in the container of process pid, or until limit is over.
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

// clients counts the TCP connections from elsewhere to what listens in a process's network namespace.
func clients(pid int) (int, error) {
	var c count
	if err := sockets(pid, "tcp", c.add); err != nil {
		return 0, err
	}
	return c.clients(), nil
}

// count tells the clients among connections from those that the container itself has made.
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

// sockets tells of each socket of both families in a process's network namespace.
func sockets(pid int, proto string, tell func(socket)) error {
	for _, family := range []string{proto, proto + "6"} {
		f, err := os.Open(fmt.Sprintf("/proc/%d/net/%s", pid, family))
		if os.IsNotExist(err) && family != proto {
			continue // a kernel without IPv6
		}
		if err != nil {
			return err
		}
		err = readSockets(f, tell)
		_ = f.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

func readSockets(r io.Reader, tell func(socket)) error {
	lines := bufio.NewScanner(r)
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) < 4 {
			continue
		}
		local, localPort, ok := strings.Cut(fields[1], ":")
		remote, _, also := strings.Cut(fields[2], ":")
		if ok && also { // not the heading
			tell(socket{local, localPort, remote, fields[3]})
		}
	}
	return lines.Err()
}

// loopback reports whether an address, as the kernel prints it word by word, is the container itself.
func loopback(ip string) bool {
	const mapped = "0000000000000000FFFF0000"
	ip = strings.TrimPrefix(ip, mapped)
	return len(ip) == 8 && strings.HasSuffix(ip, "7F") || ip == "00000000000000000000000001000000"
}
