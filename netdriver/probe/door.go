package probe

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"sync"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Door watches for probes, which are VXLAN test packets from another host, at a UDP port whose program ignores them,
// such as WireGuard's. No VXLAN device can receive on that port, so Door uses a raw socket: the kernel gives it a copy
// of each packet that has passed the firewall (raw(7)).
type Door struct {
	token          Token    // only probes that carry this token are reported
	six            bool     // IPv6
	wire, accepted *os.File // sockets that see the probes before and after the firewall
	close          sync.Once
}

// ListenAtDoor starts to watch a port, in the IP version of its address.
func ListenAtDoor(at netip.AddrPort, t Token) (_ *Door, err error) {
	d := &Door{token: t, six: at.Addr().Is6()}
	if d.wire, err = sniffWire(at); err == nil {
		d.accepted, err = sniffAccepted(at)
	}
	if err != nil {
		return nil, fmt.Errorf("watch for probes at %s: %w", at, errors.Join(err, d.Close()))
	}
	return d, nil
}

// Run calls seen for each probe until ctx ends. The calls may be concurrent.
func (d *Door) Run(ctx context.Context, seen func(Arrival)) {
	defer context.AfterFunc(ctx, func() { d.Close() })()

	var wg sync.WaitGroup
	wg.Go(func() { readWire(d.wire, d.token, seen) })

	readPackets(d.accepted, func(packet []byte, _ bool) {
		// Find the encapsulated frame. outer expects an IP header, which an IPv6 raw socket does not deliver.
		_, frame := outer(packet)
		if d.six {
			frame = packet[min(len(packet), udpHeader+tunnelHeader):]
		}

		if size, ok := read(frame, d.token); ok {
			seen(Arrival{Size: size, Accepted: true})
		}
	})
	wg.Wait()
}

// Close ends the watch and makes Run return.
func (d *Door) Close() (err error) {
	d.close.Do(func() { err = closeAll(d.wire, d.accepted) })

	return err
}

// sniffAccepted opens a raw socket for the probes to a port. Its packets start with the IP header only in IPv4.
func sniffAccepted(at netip.AddrPort) (*os.File, error) {
	family := unix.AF_INET
	rules, err := filter(at.Port(), false)
	if at.Addr().Is6() {
		family = unix.AF_INET6
		// Pass only packets with this port and the probes' VNI, which is the upper 24 bits of its word. The filter
		// returns the number of bytes to keep: the whole packet, or none.
		rules, err = bpf.Assemble([]bpf.Instruction{
			bpf.LoadAbsolute{Off: dstPortAt, Size: 2},
			bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: uint32(at.Port()), SkipTrue: 3},
			bpf.LoadAbsolute{Off: vniAt, Size: 4}, bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: vni << 8, SkipTrue: 1},
			bpf.RetConstant{Val: 1 << 16}, bpf.RetConstant{},
		})
	}
	if err != nil {
		return nil, err
	}

	fd, err := unix.Socket(family, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.IPPROTO_UDP)
	if err != nil {
		return nil, fmt.Errorf("open raw socket: %w", err)
	}
	if err := attach(fd, rules); err != nil {
		return nil, errors.Join(fmt.Errorf("set up raw socket: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), "packets"), nil
}
