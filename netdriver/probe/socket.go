package probe

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// htons converts to network byte order.
func htons(v uint16) uint16 { return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, v)) }

// sniff opens a socket that captures one protocol on all interfaces of the current namespace (packet(7)).
func sniff(kind int, protocol uint16, program []unix.SockFilter) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_PACKET, kind|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0) // captures nothing until bound
	if err != nil {
		return nil, fmt.Errorf("open packet socket: %w", err)
	}

	err = unix.SetsockoptInt(fd, unix.SOL_PACKET, unix.PACKET_AUXDATA, 1)
	if err == nil && len(program) > 0 {
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
	}
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: htons(protocol)})
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set up packet socket: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "packets"), nil
}

// readPackets calls do for each packet until the socket is closed. trusted means that the kernel would not verify the
// packet's checksum, because the card has done so or the packet never crossed a wire.
func readPackets(from *os.File, do func(packet []byte, trusted bool)) {
	raw, err := from.SyscallConn()
	if err != nil {
		return
	}

	// Only the headers of a plain probe matter, and an offload probe fits whole.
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
		case !errors.Is(err, unix.ENETDOWN) && !errors.Is(err, unix.EINTR):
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
