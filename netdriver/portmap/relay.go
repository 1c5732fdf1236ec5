package portmap

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver"
)

// Target is the container address to which a reserved port is proxied. The proxy serves the IPv6 clients that NAT
// cannot: clients of ::1, and clients of a container without IPv6. The container sees the host's address for a client
// at ::1, and one of the firewall's relay sources for any other. The connections end with the daemon.
type Target struct {
	Proto    string // tcp or udp
	HostIP   netip.Addr
	HostPort uint16 // with HostIP, as reserved
	To       netip.AddrPort
	// Broadcasts passes IPv4 broadcasts to a UDP port on to the NAT rules; see broadcast.go.
	Broadcasts bool
}

const (
	dialTimeout = 10 * time.Second // for connecting to the container
	backlog     = 128              // the listen backlog of each port

	// acceptPause keeps the relay from spinning while the process has no free descriptor. The connection then stays in the
	// backlog, so epoll reports it again at once.
	acceptPause = 10 * time.Millisecond
)

// relay is the userland proxy. One goroutine polls all of its sockets.
type relay struct {
	mu        sync.Mutex
	poll      *os.File // an epoll instance (epoll(7)); nil until the first port needs it
	listeners map[socket]*listener
}

// listener is a reserved socket that is being proxied. The relay's mutex guards it.
type listener struct {
	sock  socket
	proto string
	owner string
	to    netip.AddrPort
	open  map[net.Conn]bool // the active connections
	udp   map[udpClient]*udpFlow

	port       uint16 // the host's
	broadcasts bool

	clientOf map[net.Conn]net.Conn // by TCP connection to the container
}

// Relay replaces the proxy targets of the ports that were reserved under the name owner, and resets the connections of
// the removed targets. It skips ports without a socket, such as one that another process took while the daemon was
// down.
func (a *Allocator) Relay(owner string, targets []Target) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	r := &a.relay
	r.mu.Lock()
	defer r.mu.Unlock()

	want := map[socket]Target{}
	for _, t := range targets {
		for _, c := range a.held[slot{t.Proto, t.HostPort}] {
			if c.ip == t.HostIP {
				for _, s := range c.socks {
					want[s] = t
				}
			}
		}
	}

	for s, l := range r.listeners {
		if t, ok := want[s]; l.owner == owner && (!ok || t.To != l.to) {
			if err := errors.Join(r.close(l), a.bind.deactivate(l.proto, s)); err != nil {
				return fmt.Errorf("stop relaying port %d: %w", l.to.Port(), err)
			}
		}
	}

	var errs []error
	for s, t := range want {
		if l := r.listeners[s]; l != nil {
			l.broadcasts = t.Broadcasts
			continue
		}
		if err := r.listen(s, owner, t); err != nil {
			errs = append(errs, fmt.Errorf("relay port %s: %w", show(t.HostIP, t.HostPort), err))
		}
	}
	return errors.Join(errs...)
}

// listen starts proxying a reserved socket.
func (r *relay) listen(s socket, owner string, t Target) error {
	if err := r.start(); err != nil {
		return err
	}
	if err := activate(s, t); err != nil {
		return err
	}
	l := &listener{sock: s, proto: t.Proto, owner: owner, to: t.To, open: map[net.Conn]bool{}, clientOf: map[net.Conn]net.Conn{}}
	l.port, l.broadcasts = t.HostPort, t.Broadcasts
	if err := r.control(unix.EPOLL_CTL_ADD, s); err != nil {
		return err
	}
	r.listeners[s] = l
	return nil
}

// activate makes a reserved socket receive traffic. A socket that only reserves a port does not listen (TCP), or has a
// filter that drops all datagrams (UDP).
func activate(s socket, t Target) error {
	if err := unix.SetNonblock(int(s), true); err != nil {
		return err
	}

	if t.Proto == "tcp" {
		// As in bind, ignore connections in TIME_WAIT. A listening port cannot be shared.
		if err := unix.SetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
			return err
		}
		return unix.Listen(int(s), backlog)
	}

	// Replies must come from the address that the client used. A socket for IPv4 alone lacks the second option.
	if err := unix.SetsockoptInt(int(s), unix.IPPROTO_IP, unix.IP_PKTINFO, 1); err != nil {
		return err
	}
	if err := unix.SetsockoptInt(int(s), unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1); err != nil && !errors.Is(err, unix.ENOPROTOOPT) {
		return err
	}
	return unix.SetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
}

// deactivate undoes activate.
func (b *binder) deactivate(proto string, s socket) error {
	if proto == "tcp" {
		if err := unix.Shutdown(int(s), unix.SHUT_RD); err != nil {
			return err
		}
		return unix.SetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_REUSEADDR, 0)
	}
	return b.discardInput(int(s))
}

// start creates the epoll instance and its goroutine on first use. Both live as long as the process.
func (r *relay) start() error {
	if r.poll != nil {
		return nil
	}
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return fmt.Errorf("epoll: %w", err)
	}
	if err := unix.SetNonblock(fd, true); err != nil { // so that Go's poller can wait on it
		return errors.Join(err, unix.Close(fd))
	}
	r.poll, r.listeners = os.NewFile(uintptr(fd), "epoll"), map[socket]*listener{}
	go r.wait(r.poll)
	return nil
}

// control adds a socket to the epoll instance or removes it, depending on op.
func (r *relay) control(op int, s socket) error {
	raw, err := r.poll.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	err = raw.Control(func(fd uintptr) {
		failed = unix.EpollCtl(int(fd), op, int(s), &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(s)})
	})
	return errors.Join(err, failed)
}

// wait dispatches readable sockets.
func (r *relay) wait(poll *os.File) {
	raw, err := poll.SyscallConn()
	events := make([]unix.EpollEvent, 64)
	for err == nil {
		n := 0
		err = raw.Read(func(fd uintptr) bool {
			n, _ = unix.EpollWait(int(fd), events, 0) // does not block, so it fails only on bad arguments
			return n > 0
		})
		for _, e := range events[:max(n, 0)] {
			if err := r.accept(socket(e.Fd)); errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) {
				time.Sleep(acceptPause) //nolint:forbidigo // no event says that a descriptor is free
			}
		}
	}
}

// accept handles one connection or a batch of datagrams. Epoll is level-triggered and reports the rest again.
func (r *relay) accept(s socket) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	l := r.listeners[s]
	switch {
	case l == nil: // it was closed meanwhile
	case l.proto == "udp":
		r.forwardDatagrams(l)
	default:
		fd, from, err := unix.Accept4(int(s), unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC)
		if err != nil {
			return err
		}

		c, err := fileConn(fd)
		if err != nil {
			return err
		}

		a, ok := from.(*unix.SockaddrInet6)
		if !ok || netip.AddrFrom16(a.Addr).Is4In6() {
			reset(c) // IPv4 clients may reach the container only through the firewall's NAT rules
			return nil
		}
		if t, ok := c.(*net.TCPConn); ok {
			_ = t.SetKeepAlive(true) // detect vanished clients
		}

		l.open[c] = true
		go r.proxy(l, c, netip.AddrFrom16(a.Addr))
	}
	return nil
}

// fileConn converts fd to a connection and takes ownership of it.
func fileConn(fd int) (net.Conn, error) {
	f := os.NewFile(uintptr(fd), "relayed")
	defer f.Close()
	return net.FileConn(f)
}

// dial connects to the container for a client. Unless the client is the host itself, the socket's priority has the firewall replace
// the connection's source, which would look internal to the container.
func (l *listener) dial(client netip.Addr) (net.Conn, error) {
	dialer := net.Dialer{Timeout: dialTimeout}
	if !client.IsLoopback() {
		dialer.Control = func(_, _ string, raw syscall.RawConn) error {
			var failed error
			err := raw.Control(func(fd uintptr) {
				failed = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, netdriver.RelayedPriority)
			})
			return errors.Join(err, failed)
		}
	}
	return dialer.Dial(l.proto, l.to.String())
}

// proxy copies between a client and the container until both are done or the listener closes.
func (r *relay) proxy(l *listener, client net.Conn, from netip.Addr) {
	backend, err := l.dial(from)
	if err != nil || !r.track(l, client, backend) {
		reset(client)
		r.forget(l, client, backend)
		return
	}

	var wg sync.WaitGroup
	for _, pair := range [][2]net.Conn{{backend, client}, {client, backend}} {
		wg.Go(func() {
			to, ok1 := pair[0].(*net.TCPConn)
			from, ok2 := pair[1].(*net.TCPConn)
			if !ok1 || !ok2 {
				return
			}
			if _, err := to.ReadFrom(from); err != nil { // pass the failure on to both ends
				reset(client)
				reset(backend)
				return
			}
			_ = to.CloseWrite() // fails if it is closed already
		})
	}
	wg.Wait()
	r.forget(l, client, backend)
}

// reset closes a connection, with an RST if it is TCP.
func reset(c net.Conn) {
	if t, ok := c.(*net.TCPConn); ok {
		_ = t.SetLinger(0)
	}
	_ = c.Close()
}

// track registers a connection to be closed with its listener. It returns false if the listener is already closed.
func (r *relay) track(l *listener, client, backend net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.listeners[l.sock] != l {
		return false
	}
	l.open[backend] = true
	l.clientOf[backend] = client
	return true
}

// forget closes and unregisters connections.
func (r *relay) forget(l *listener, conns ...net.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range conns {
		if c != nil {
			_ = c.Close()
			delete(l.open, c)
			delete(l.clientOf, c)
		}
	}
}

// hasSentAll reports whether the peer of a TCP connection has closed its side.
func hasSentAll(c net.Conn) (closed bool) {
	t, ok := c.(*net.TCPConn)
	if !ok {
		return false
	}
	if raw, err := t.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails if the connection is closed already
			events := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
			n, err := unix.Poll(events, 0)
			closed = err == nil && n > 0
		})
	}
	return closed
}

// close removes a listener and resets its connections. A connection that the container has closed is left to finish, because the
// container's last data may still be in the relay. r.mu must be held.
func (r *relay) close(l *listener) error {
	delete(r.listeners, l.sock)
	for backend, client := range l.clientOf {
		if hasSentAll(backend) {
			delete(l.open, backend)
			delete(l.open, client)
		}
	}
	for c := range l.open {
		reset(c)
	}
	return r.control(unix.EPOLL_CTL_DEL, l.sock)
}

// drop closes the listeners of sockets that are about to be released.
func (r *relay) drop(socks []socket) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range socks {
		if l := r.listeners[s]; l != nil {
			_ = r.close(l) // closing the socket removes it from epoll anyway
		}
	}
}
