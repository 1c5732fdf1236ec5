package probe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// htons converts to network byte order.
func htons(v uint16) uint16 { return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, v)) }

// sniff opens a socket that captures one protocol on all interfaces of the current namespace (packet(7)).
func sniff(kind int, protocol uint16, program []bpf.RawInstruction) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_PACKET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0) // captures nothing until bound
	if err != nil {
		return nil, fmt.Errorf("open packet socket: %w", err)
	}

	err = unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1)
	if err == nil && len(program) > 0 {
		err = attach(fd, program)
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: htons(protocol)})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up packet socket: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "packets"), nil
}

// attach sets a socket's filter.
func attach(fd int, rules []bpf.RawInstruction) error {
	program := make([]unix.SockFilter, len(rules))
	for i, r := range rules {
		program[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
}

// sniffWire opens a socket that captures the probes (VXLAN test packets) to a port before the firewall sees them.
func sniffWire(at netip.AddrPort) (*os.File, error) {
	protocol := uint16(unix.ETH_P_IP)
	if at.Addr().Is6() {
		protocol = unix.ETH_P_IPV6
	}

	rules, err := filter(at.Port(), at.Addr().Is6())
	if err != nil {
		return nil, err
	}
	return sniff(unix.SOCK_DGRAM, protocol, rules)
}

// readWire reports the probes that carry the token t on a socket from sniffWire, until the socket is closed.
func readWire(wire *os.File, t Token, seen func(Arrival)) {
	readPackets(wire, func(packet []byte, _ bool) {
		from, frame := outer(packet)
		if size, ok := read(frame, t); ok {
			seen(Arrival{Size: size, From: from})
		}
	})
}

// closeAll closes the sockets that are not nil.
func closeAll(sockets ...*os.File) (err error) {
	for _, f := range sockets {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}

// readPackets calls do for each packet until the socket is closed. trusted means that the kernel would not verify the
// packet's checksum, because the card has done so or the packet never crossed a wire.
func readPackets(from *os.File, do func(packet []byte, trusted bool)) {
	raw, err := from.SyscallConn()
	if err != nil {
		return
	}

	// Longer packets are truncated. That is harmless: only the start of a probe for the MTU matters, and a probe for
	// the card's offloads, whose checksum is verified, fits whole.
	packet, control := make([]byte, 4096), make([]byte, 64)
	for {
		var n, controlLen int
		closed := raw.Read(func(fd uintptr) bool {
			n, controlLen, _, _, err = unix.Recvmsg(int(fd), packet, control, 0)
			return !errors.Is(err, unix.EAGAIN)
		})

		switch {
		case closed != nil:
			return
		case err == nil:
			do(packet[:n], status(control[:controlLen])&(unix.TP_STATUS_CSUMNOTREADY|unix.TP_STATUS_CSUM_VALID) != 0)
		case !errors.Is(err, unix.ENETDOWN) && !errors.Is(err, unix.EINTR): // the socket stays usable after these two
			return
		}
	}
}

// status returns tp_status from a PACKET_AUXDATA control message.
func status(control []byte) uint32 {
	if len(control) < unix.CmsgLen(4) {
		return 0
	}
	return binary.NativeEndian.Uint32(control[unix.CmsgLen(0):])
}
