package portmap

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// socket is a file descriptor that reserves a published port, whose traffic NAT rules send to the container. It is not
// a net.Conn, so that ten thousand of them cost only kernel memory.
type socket int

// Close releases the port.
func (s socket) Close() error { return unix.Close(int(s)) }

// binder creates the sockets.
type binder struct {
	dropAll *ebpf.Program // a filter shared by all UDP sockets; nil if eBPF is unavailable
	checked bool          // loading dropAll has been attempted
}

// hold binds a port. For an invalid ip it binds a dual-stack socket. It falls back to IPv4 if the host has no IPv6, or
// if another process has the port on IPv6 only.
func (b *binder) hold(proto string, ip netip.Addr, port uint16) ([]socket, error) {
	if ip.IsValid() {
		s, err := b.bind(proto, ip, port, true)
		return list(s, err)
	}
	s, err := b.bind(proto, netip.IPv6Unspecified(), port, false)
	if err != nil {
		s, err = b.bind(proto, netip.IPv4Unspecified(), port, true)
	}
	return list(s, err)
}

// list converts the result of bind to a slice, which is empty if no socket was needed.
func list(s socket, err error) ([]socket, error) {
	if err != nil || s < 0 {
		return nil, err
	}
	return []socket{s}, nil
}

// bind binds one address and port. For SCTP on a kernel without it, bind returns -1, since nothing can take the port.
//
// For TCP, SO_REUSEADDR keeps connections in TIME_WAIT from blocking the port. It also lets several sockets bind the
// same port, so a conflict shows only at listen.
func (b *binder) bind(proto string, ip netip.Addr, port uint16, v6only bool) (socket, error) {
	kind, number := unix.SOCK_STREAM, unix.IPPROTO_TCP
	switch proto {
	case "udp":
		kind, number = unix.SOCK_DGRAM, unix.IPPROTO_UDP
	case "sctp":
		number = unix.IPPROTO_SCTP
	}

	ip = ip.Unmap()
	domain, sa := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: int(port), Addr: ip.As16()})
	if ip.Is4() {
		domain, sa = unix.AF_INET, &unix.SockaddrInet4{Port: int(port), Addr: ip.As4()}
	}

	fd, err := unix.Socket(domain, kind|unix.SOCK_CLOEXEC, number)
	if proto == "sctp" && (errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.ESOCKTNOSUPPORT)) {
		return -1, nil
	}
	if errors.Is(err, unix.EMFILE) {
		return -1, fmt.Errorf("the daemon may have no more open files, of which each port takes one: raise its limit (LimitNOFILE): %w",
			err)
	}
	if err != nil {
		return -1, fmt.Errorf("socket: %w", err)
	}

	if domain == unix.AF_INET6 {
		err = unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, map[bool]int{true: 1}[v6only])
	}
	if err == nil && proto == "tcp" {
		err = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	}
	if err == nil && proto == "udp" {
		err = b.discardInput(fd)
	}
	if err == nil {
		err = unix.Bind(fd, sa)
	}
	if err == nil && proto == "tcp" {
		err = claimTCP(fd)
	}
	if err != nil {
		return -1, errors.Join(fmt.Errorf("bind: %w", err), unix.Close(fd))
	}
	return socket(fd), nil
}

// claimTCP listens to prove that the port is free, then stops listening. A client that misses the NAT rules is thus
// refused at once and can try the other address family. The socket stays bound, and clearing SO_REUSEADDR makes the
// binding exclusive.
func claimTCP(fd int) error {
	if err := unix.Listen(fd, 0); err != nil {
		return err
	}
	if err := unix.Shutdown(fd, unix.SHUT_RD); err != nil {
		return err
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 0)
}

// discardInput attaches a filter that drops everything sent to a socket, so that datagrams do not queue up unread. All
// sockets share one eBPF program. The fallback is a classic filter, which costs a copy per socket.
func (b *binder) discardInput(fd int) error {
	if !b.checked {
		b.checked = true
		spec := &ebpf.ProgramSpec{Name: "minictl_deaf", Type: ebpf.SocketFilter, License: "MIT",
			Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()}}
		if prog, err := ebpf.NewProgram(spec); err == nil {
			b.dropAll = prog
		}
	}

	if b.dropAll != nil && unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ATTACH_BPF, b.dropAll.FD()) == nil {
		return nil
	}

	nothing := []unix.SockFilter{{Code: unix.BPF_RET | unix.BPF_K, K: 0}}
	prog := unix.SockFprog{Len: uint16(len(nothing)), Filter: &nothing[0]}
	if err := unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &prog); err != nil {
		return fmt.Errorf("attach filter: %w", err)
	}
	return nil
}
