package nl

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	nfnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// TCPState is the state of a TCP socket.
type TCPState uint8

// The states in which a socket may wait for its peer.
const (
	Established TCPState = unix.BPF_TCP_ESTABLISHED
	SynSent     TCPState = unix.BPF_TCP_SYN_SENT
	FinWait1    TCPState = unix.BPF_TCP_FIN_WAIT1
	FinWait2    TCPState = unix.BPF_TCP_FIN_WAIT2
	CloseWait   TCPState = unix.BPF_TCP_CLOSE_WAIT
	Closing     TCPState = unix.BPF_TCP_CLOSING
	LastAck     TCPState = unix.BPF_TCP_LAST_ACK

	listening TCPState = unix.BPF_TCP_LISTEN
)

// TCPSocket is one end of a TCP connection. Its durations are only as precise as the kernel's clock tick, which is up
// to 10 ms.
type TCPSocket struct {
	State         TCPState
	Local, Remote netip.AddrPort
	SinceReceived time.Duration // since data last arrived; keepalives do not count
	SinceSent     time.Duration // since data was last sent; keepalives do not count
	SinceAcked    time.Duration // since the peer's last ACK, which may be from the handshake
	Unread        uint32        // bytes; the peer's FIN counts as one
	Queued        uint32        // the bytes that the program has not read, or the peer has not acknowledged
	Retries       uint8         // consecutive retransmissions or probes without an answer
	Inode         uint32        // 0 unless a program has the socket open

	family uint8
	id     diagID
}

// diagID is struct inet_diag_sockid of linux/inet_diag.h.
type diagID struct {
	LocalPort, RemotePort [2]byte
	Local, Remote         [16]byte
	Interface             uint32
	Cookie                [2]uint32
}

// diagRequest is struct inet_diag_req_v2.
type diagRequest struct {
	Family, Protocol, Extensions, _ uint8
	States                          uint32
	ID                              diagID
}

// diagMessage is struct inet_diag_msg.
type diagMessage struct {
	Family, State, _, Retries           uint8
	ID                                  diagID
	_, Unread, Unacknowledged, _, Inode uint32
}

// diagTimes is the start of struct tcp_info. The times are in milliseconds.
type diagTimes struct {
	_                                      [44]byte
	DataSent, _, DataReceived, AckReceived uint32
}

// execute sends a sock_diag(7) request for TCP and returns the response messages.
func (r diagRequest) execute(command, flags int) ([][]byte, error) {
	r.Protocol = unix.IPPROTO_TCP
	body, err := binary.Append(nil, binary.NativeEndian, r)
	if err != nil {
		return nil, err
	}

	request := nfnl.NewNetlinkRequest(command, flags)
	request.AddRawData(body)
	return request.Execute(unix.NETLINK_SOCK_DIAG, 0)
}

// TCPSockets returns the sockets of the calling thread's network namespace that are in one of the states. It needs the module tcp_diag.
func TCPSockets(states ...TCPState) ([]TCPSocket, error) {
	request := diagRequest{Extensions: 1 << (netlink.INET_DIAG_INFO - 1)} // asks for each socket's tcp_info
	for _, state := range states {
		request.States |= 1 << state
	}

	var all []TCPSocket
	for _, family := range []uint8{unix.AF_INET, unix.AF_INET6} {
		request.Family = family
		messages, err := request.execute(nfnl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
		if err != nil {
			return nil, fmt.Errorf("list TCP sockets: %w", err)
		}

		for _, message := range messages {
			socket, err := parseSocket(message)
			if err != nil {
				return nil, fmt.Errorf("list TCP sockets: %w", err)
			}
			all = append(all, socket)
		}
	}
	return all, nil
}

func parseSocket(b []byte) (TCPSocket, error) {
	var m diagMessage
	size, err := binary.Decode(b, binary.NativeEndian, &m)
	if err != nil {
		return TCPSocket{}, err
	}

	var times diagTimes
	for kind, value := range attributes(b[size:]) {
		if kind == netlink.INET_DIAG_INFO {
			_, err = binary.Decode(value, binary.NativeEndian, &times)
		}
	}

	return TCPSocket{
		State:         TCPState(m.State),
		Local:         socketAddr(m.Family, m.ID.Local, m.ID.LocalPort),
		Remote:        socketAddr(m.Family, m.ID.Remote, m.ID.RemotePort),
		SinceReceived: time.Duration(times.DataReceived) * time.Millisecond,
		SinceSent:     time.Duration(times.DataSent) * time.Millisecond,
		SinceAcked:    time.Duration(times.AckReceived) * time.Millisecond,
		Unread:        m.Unread,
		Queued:        m.Unread + m.Unacknowledged,
		Retries:       m.Retries,
		Inode:         m.Inode,
		family:        m.Family,
		id:            m.ID,
	}, err
}

func socketAddr(family uint8, ip [16]byte, port [2]byte) netip.AddrPort {
	addr := netip.AddrFrom16(ip).Unmap()
	if family == unix.AF_INET {
		addr = netip.AddrFrom4([4]byte(ip[:4]))
	}
	return netip.AddrPortFrom(addr, binary.BigEndian.Uint16(port[:]))
}

// Destroy aborts the socket's connection, as ss --kill does. The calling thread must be in the socket's network namespace. The error is
// errors.ErrUnsupported on a kernel without CONFIG_INET_DIAG_DESTROY.
func (s TCPSocket) Destroy() error {
	_, err := diagRequest{Family: s.family, ID: s.id}.execute(nfnl.SOCK_DESTROY, unix.NLM_F_ACK)
	if err != nil && !errors.Is(err, unix.ENOENT) { // its program may have just closed it
		return fmt.Errorf("abort the connection to %s: %w", s.Remote, err)
	}
	return nil
}

// Listeners returns the addresses of the listening TCP sockets in the calling thread's network namespace. Unlike /proc/net/tcp,
// it does not search the connections of the whole host.
func Listeners() (all []netip.AddrPort, _ error) {
	sockets, err := TCPSockets(listening)
	for _, s := range sockets {
		all = append(all, s.Local)
	}
	return all, err
}
