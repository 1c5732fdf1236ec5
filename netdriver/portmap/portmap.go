// Package portmap allocates host ports. It keeps a socket bound to each reserved port, so that no other container or
// process can take it.
//
// NAT normally redirects packets before they reach these sockets. Where it cannot, Allocator.Relay proxies them.
package portmap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
)

// Request asks for one host port. An invalid HostIP means all addresses of both families, while 0.0.0.0 and :: mean all
// addresses of one.
type Request struct {
	Proto  string // tcp, udp or sctp
	HostIP netip.Addr
	// First and Last give the range from which the first free port is taken. If both are 0, the port is the next free
	// one in net.ipv4.ip_local_port_range.
	First, Last   uint16
	ContainerPort uint16
	PrivateOnly   bool // passed on to the mapping
}

// choices returns how many ports would satisfy the request.
func (r Request) choices() int {
	if r.First == 0 {
		return math.MaxUint16
	}
	return int(r.Last) - int(r.First) + 1
}

// Allocator tracks port reservations in the network namespace it is used in. It is safe for concurrent use. Each
// reservation has an owner, which is a name that the caller chooses, such as a container's name.
type Allocator struct {
	mu   sync.Mutex
	held map[slot][]claim
	bind binder            // opens the sockets that reserve the ports
	last map[string]uint16 // the last ephemeral port allocated, by protocol

	relay relay // the userland proxy behind Relay
}

// slot is a port number of one protocol. It can have several claims on distinct addresses.
type slot struct {
	proto string
	port  uint16
}

// claim is one owner's reservation of a slot on one host address.
type claim struct {
	owner string
	ip    netip.Addr
	socks []socket
}

// New returns an empty Allocator.
func New() *Allocator {
	return &Allocator{held: map[slot][]claim{}, last: map[string]uint16{}}
}

// Reserve reserves a port for every request, or for none. It returns errdefs.ErrAlreadyExists, naming the holder, if a
// port is taken, and errdefs.ErrInvalidArgument if the host does not have an address.
func (a *Allocator) Reserve(ctx context.Context, owner string, reqs []Request) ([]netdriver.PortMapping, error) {
	a.mu.Lock()
	defer a.mu.Unlock()

	// Requests with the fewest possible ports go first, so that no other request takes their port.
	order := make([]int, len(reqs))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(i, j int) int { return cmp.Compare(reqs[i].choices(), reqs[j].choices()) })

	got := make([]netdriver.PortMapping, len(reqs))
	for _, i := range order {
		m, err := a.reserve(ctx, owner, reqs[i])
		if err != nil {
			// Roll back. The entries of got that are still zero match no claim.
			for _, m := range got {
				a.drop(slot{m.Proto, m.HostPort}, func(c claim) bool { return c.owner == owner && c.ip == m.HostIP })
			}
			return nil, err
		}
		got[i] = m
	}
	return got, nil
}

// Restore reserves an owner's ports again after a daemon restart. It records even those that it cannot bind, since
// their NAT rules are still in force. The error names the ports that another process took in the meantime.
func (a *Allocator) Restore(owner string, ports []netdriver.PortMapping) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	var errs []error
	for _, m := range ports {
		s := slot{m.Proto, m.HostPort}
		if m.HostPort == 0 || a.has(s, owner, m.HostIP) { // port 0 is not translated, so there is nothing to hold
			continue
		}
		socks, err := a.bind.hold(m.Proto, m.HostIP, m.HostPort)
		if err != nil {
			errs = append(errs, fmt.Errorf("hold port %s again: %w", show(m.HostIP, m.HostPort), err))
		}
		a.held[s] = append(a.held[s], claim{owner, m.HostIP, socks})
		a.advance(m.Proto, m.HostPort) // new ephemeral ports start after this one
	}
	return errors.Join(errs...)
}

// Rename transfers an owner's ports to its new name.
func (a *Allocator) Rename(old, owner string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, claims := range a.held {
		for i := range claims {
			if claims[i].owner == old {
				claims[i].owner = owner
			}
		}
	}
}

// Release frees all ports of an owner.
func (a *Allocator) Release(owner string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for s := range a.held {
		a.drop(s, func(c claim) bool { return c.owner == owner })
	}
}

// ReleasePort frees one port of an owner. Unlike Release, it does not scan all reservations.
func (a *Allocator) ReleasePort(owner, proto string, port uint16) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.drop(slot{proto, port}, func(c claim) bool { return c.owner == owner })
}

// reserve claims the first free port that satisfies r. a.mu must be held.
func (a *Allocator) reserve(ctx context.Context, owner string, r Request) (netdriver.PortMapping, error) {
	ports, err := a.candidates(r)
	if err != nil {
		return netdriver.PortMapping{}, err
	}

	var refused error
	for port := range ports {
		if err := ctx.Err(); err != nil {
			return netdriver.PortMapping{}, err
		}

		err := a.take(owner, r, port)
		if err == nil {
			if r.First == 0 {
				a.last[r.Proto] = port
			}
			return netdriver.PortMapping{Proto: r.Proto, HostIP: r.HostIP, HostPort: port,
				ContainerPort: r.ContainerPort, PrivateOnly: r.PrivateOnly}, nil
		}
		if !errdefs.IsAlreadyExists(err) {
			return netdriver.PortMapping{}, err
		}
		refused = err
	}

	if r.First != 0 && r.First == r.Last {
		return netdriver.PortMapping{}, refused
	}

	return netdriver.PortMapping{}, errdefs.ErrResourceExhausted.WithMessage(
		fmt.Sprintf("all %s ports of %s are allocated: last tried: %v", r.Proto, describe(r), refused))
}

// take claims one port, or returns an error that names its holder.
func (a *Allocator) take(owner string, r Request, port uint16) error {
	s := slot{r.Proto, port}
	for _, c := range a.held[s] {
		if overlap(c.ip, r.HostIP) {
			return errdefs.ErrAlreadyExists.WithMessage(fmt.Sprintf(
				"Bind for %s failed: port is already allocated: %s holds it", show(r.HostIP, port), c.owner))
		}
	}

	socks, err := a.bind.hold(r.Proto, r.HostIP, port)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		who := cmp.Or(holder(r.Proto, r.HostIP, port), "a process of this host")
		command := fmt.Sprintf("ss -anp 'sport = :%d'", port)
		if strings.HasPrefix(who, "docker") { // docker-proxy, or dockerd without it
			command = fmt.Sprintf("docker ps --filter publish=%d/%s", port, r.Proto)
		}
		return errdefs.ErrAlreadyExists.WithMessage(fmt.Sprintf("Bind for %s failed: port is already allocated: "+
			"%s holds it, see %s", show(r.HostIP, port), who, command))
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf(
			"Bind for %s failed: this host does not have that address", show(r.HostIP, port)))
	case err != nil:
		return fmt.Errorf("Bind for %s failed: %w", show(r.HostIP, port), err)
	}

	a.held[s] = append(a.held[s], claim{owner, r.HostIP, socks})
	return nil
}

func (a *Allocator) has(s slot, owner string, ip netip.Addr) bool {
	for _, c := range a.held[s] {
		if c.owner == owner && c.ip == ip {
			return true
		}
	}
	return false
}

// drop closes and forgets the claims on s that match.
func (a *Allocator) drop(s slot, match func(claim) bool) {
	var keep []claim
	for _, c := range a.held[s] {
		if match(c) {
			a.relay.drop(c.socks)
			closeAll(c.socks)
		} else {
			keep = append(keep, c)
		}
	}
	a.held[s] = keep
	if len(keep) == 0 {
		delete(a.held, s)
	}
}

// overlap reports whether binds to the two addresses would conflict.
func overlap(x, y netip.Addr) bool {
	x, y = x.Unmap(), y.Unmap()
	switch {
	case !x.IsValid() || !y.IsValid():
		return true
	case x.Is4() != y.Is4():
		return false
	}
	return x == y || x.IsUnspecified() || y.IsUnspecified()
}

func show(ip netip.Addr, port uint16) string {
	if !ip.IsValid() {
		ip = netip.IPv4Unspecified()
	}
	return netip.AddrPortFrom(ip, port).String()
}

func describe(r Request) string {
	if r.First == 0 {
		return "the local port range"
	}
	return fmt.Sprintf("%d-%d", r.First, r.Last)
}

func closeAll(socks []socket) {
	for _, s := range socks {
		_ = s.Close() // nothing was ever written to it
	}
}
