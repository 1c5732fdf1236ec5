package portmap

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// Listen starts listening on a TCP port that was reserved under the name owner, and returns duplicates of the sockets
// for the process that will accept the connections. The caller closes the duplicates. Connections queue until Refuse or
// the port's release, even if that process exits.
func (a *Allocator) Listen(owner string, port uint16) (files []*os.File, err error) {
	err = a.eachSocket(owner, port, func(fd int) error {
		// Accepted connections inherit the option. Without it they would block the port after its release.
		err := errors.Join(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.SetNonblock(fd, true),
			unix.Listen(fd, math.MaxUint16)) // net.core.somaxconn caps it
		if err != nil {
			return err
		}

		dup, err := duplicate(uintptr(fd))
		if err == nil {
			files = append(files, os.NewFile(uintptr(dup), "listener"))
		}
		return err
	})
	if err != nil {
		for _, f := range files {
			f.Close()
		}
		return nil, fmt.Errorf("listen on port %d: %w", port, err)
	}
	return files, nil
}

// Refuse undoes Listen, for the duplicates too. The port stays reserved.
func (a *Allocator) Refuse(owner string, port uint16) error {
	return a.eachSocket(owner, port, claimTCP) // claimTCP leaves a socket bound, but not listening
}

// Adopt reserves a TCP port by duplicating f, a socket that Listen returned in an earlier daemon. Adopt rejects any
// other file, and does nothing if the owner already holds the socket's address.
func (a *Allocator) Adopt(owner string, port uint16, f *os.File) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}

	var s socket
	var failed error
	if err := errors.Join(raw.Control(func(fd uintptr) { s, failed = duplicate(fd) }), failed); err != nil {
		return fmt.Errorf("adopt port %d: %w", port, err)
	}

	at := listensAt(int(s))
	if at.Port() != port || !at.Addr().IsUnspecified() {
		return errors.Join(fmt.Errorf("adopt port %d: the file is not its listener", port), s.Close())
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	tcp := slot{"tcp", port}
	if a.has(tcp, owner, at.Addr()) {
		return s.Close()
	}
	a.held[tcp] = append(a.held[tcp], claim{owner, at.Addr(), []socket{s}})
	return nil
}

// eachSocket calls fn for each socket that reserves an owner's TCP port.
func (a *Allocator) eachSocket(owner string, port uint16, fn func(fd int) error) error {
	a.mu.Lock()
	defer a.mu.Unlock()

	var errs []error
	for _, c := range a.held[slot{"tcp", port}] {
		for _, s := range c.socks {
			if c.owner == owner {
				errs = append(errs, fn(int(s)))
			}
		}
	}
	return errors.Join(errs...)
}

func duplicate(fd uintptr) (socket, error) {
	dup, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
	return socket(dup), err
}

// listensAt returns the address of a TCP listener, and an invalid one for anything else.
func listensAt(fd int) netip.AddrPort {
	proto, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL)
	listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
	if proto != unix.IPPROTO_TCP || listens != 1 {
		return netip.AddrPort{}
	}

	name, _ := unix.Getsockname(fd)
	return addrPortOf(name)
}
