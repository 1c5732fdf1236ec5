package userspace

import (
	"cmp"
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
)

// A train is a batch of packets that the kernel sends or receives as one datagram (UDP_SEGMENT and UDP_GRO in udp(7)).
// All packets but the last have the same size.
const (
	maxTrain      = 64
	maxTrainBytes = 65507 // the largest UDP payload over IPv4
)

// socketBuffer is how many bytes wait in the kernel, in each direction, while the process waits for a processor.
const socketBuffer = 7 << 20

// socket is a UDP socket on all addresses of one family.
type socket struct {
	udp    *net.UDPConn
	raw    syscall.RawConn
	trains atomic.Bool // sending with UDP_SEGMENT works

	control [128]byte // the buffer of receive for control messages
}

func listen(six bool, port uint16) (*socket, error) {
	network, level, pktinfoOption := "udp4", unix.IPPROTO_IP, unix.IP_PKTINFO
	if six {
		network, level, pktinfoOption = "udp6", unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO
	}

	udp, err := net.ListenUDP(network, &net.UDPAddr{Port: int(port)})
	if err != nil {
		return nil, err
	}

	s := &socket{udp: udp}
	if s.raw, err = udp.SyscallConn(); err == nil {
		err = s.set(level, pktinfoOption, 1)
	}
	if err != nil {
		return nil, errors.Join(err, udp.Close())
	}

	// These options only improve speed, so errors are ignored. The forced sizes need privileges that a container lacks.
	for _, size := range []int{unix.SO_RCVBUF, unix.SO_SNDBUF, unix.SO_RCVBUFFORCE, unix.SO_SNDBUFFORCE} {
		_ = s.set(unix.SOL_SOCKET, size, socketBuffer)
	}
	_ = s.set(unix.SOL_UDP, unix.UDP_GRO, 1)
	s.trains.Store(s.set(unix.SOL_UDP, unix.UDP_SEGMENT, 0) == nil)
	return s, nil
}

func (s *socket) set(level, option, value int) error {
	var failed error
	err := s.raw.Control(func(fd uintptr) { failed = unix.SetsockoptInt(int(fd), level, option, value) })
	return cmp.Or(err, failed)
}

func (s *socket) port() uint16 { return s.udp.LocalAddr().(*net.UDPAddr).AddrPort().Port() }

// receive waits for a packet, and returns a batch of the queued packets. Each buffer has room for a whole train.
func (s *socket) receive(bufs [][]byte, sizes []int, from []conn.Endpoint) (n int, err error) {
	var failed error
	err = s.raw.Read(func(fd uintptr) (done bool) {
		for n == 0 || len(bufs)-n >= maxTrain { // read on only while the free buffers can take a whole train
			size, controlSize, _, sender, err := unix.Recvmsg(int(fd), bufs[n], s.control[:], 0)
			if errors.Is(err, unix.EAGAIN) {
				return n > 0
			}
			failed = err
			if err != nil {
				break
			}

			own, each := parseControl(s.control[:controlSize])
			e := &endpoint{peer: addrPort(sender), own: own}
			// Give each packet of a train its own buffer. The 1 keeps Chunk from panicking on an empty datagram.
			for packet := range slices.Chunk(bufs[n][:size], cmp.Or(each, size, 1)) {
				if n < len(bufs) {
					sizes[n], from[n] = copy(bufs[n], packet), e
					n++
				}
			}
		}
		return true
	})

	if n > 0 {
		return n, nil
	}
	return 0, cmp.Or(err, failed)
}

// parseControl returns the address that a datagram was sent to, and the size of its packets if it is a train.
func parseControl(control []byte) (own netip.Addr, each int) {
	for len(control) >= unix.SizeofCmsghdr {
		header, data, rest, err := unix.ParseOneSocketControlMessage(control)
		if err != nil {
			break
		}

		control = rest
		switch {
		case header.Level == unix.IPPROTO_IP && header.Type == unix.IP_PKTINFO:
			own = netip.AddrFrom4([4]byte(data[unsafe.Offsetof(unix.Inet4Pktinfo{}.Spec_dst):]))
		case header.Level == unix.IPPROTO_IPV6 && header.Type == unix.IPV6_PKTINFO:
			own = netip.AddrFrom16([16]byte(data))
		case header.Level == unix.SOL_UDP && header.Type == unix.UDP_GRO:
			each = int(binary.NativeEndian.Uint32(data))
		}
	}
	return own, each
}

// send sends packets, in trains where it can.
func (s *socket) send(packets [][]byte, to *endpoint) error {
	for len(packets) > 0 {
		train := packets[:trainLength(packets)]
		packets = packets[len(train):]

		if len(train) > 1 && s.trains.Load() {
			err := s.write(train, to)
			if err == nil {
				continue
			}
			if errors.Is(err, unix.EIO) { // the interface computes no checksums
				s.trains.Store(false)
			}
		}

		// Send the packets one by one: the kernel rejects a train whose packets exceed the path MTU, but fragments
		// single packets. Retry without the source address, which the kernel rejects if the host no longer has that
		// address.
		for one := range slices.Chunk(train, 1) {
			err := s.write(one, to)
			if err != nil && to.SrcIP().IsValid() {
				to = &endpoint{peer: to.peer}
				err = s.write(one, to)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// trainLength returns how many of the first packets can travel together.
func trainLength(packets [][]byte) int {
	each, n := len(packets[0]), 1
	for n < min(len(packets), maxTrain) && len(packets[n-1]) == each && len(packets[n]) <= each && (n+1)*each <= maxTrainBytes {
		n++
	}
	return n
}

// write sends one datagram.
func (s *socket) write(train [][]byte, to *endpoint) error {
	var control []byte
	switch own := to.SrcIP(); {
	case own.Is4():
		control = unix.PktInfo4(&unix.Inet4Pktinfo{Spec_dst: own.As4()})
	case own.Is6():
		control = unix.PktInfo6(&unix.Inet6Pktinfo{Addr: own.As16()})
	}
	if len(train) > 1 {
		control = append(control, segmentSize(len(train[0]))...)
	}

	var failed error
	err := s.raw.Write(func(fd uintptr) (done bool) {
		_, failed = unix.SendmsgBuffers(int(fd), train, control, sockaddr(to.peer), 0)
		return !errors.Is(failed, unix.EAGAIN)
	})
	return cmp.Or(err, failed)
}

// segmentSize returns the control message that makes a datagram a train.
func segmentSize(each int) []byte {
	message := make([]byte, unix.CmsgSpace(2))
	header := (*unix.Cmsghdr)(unsafe.Pointer(&message[0]))
	header.Level, header.Type = unix.SOL_UDP, unix.UDP_SEGMENT
	header.SetLen(unix.CmsgLen(2))
	binary.NativeEndian.PutUint16(message[unix.CmsgLen(0):], uint16(each))
	return message
}

func sockaddr(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}

func addrPort(a unix.Sockaddr) netip.AddrPort {
	switch a := a.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr), uint16(a.Port))
	}
	return netip.AddrPort{}
}
