package probe

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// MaxPackets bounds one Send.
const MaxPackets = 64

// Send sends one probe, a VXLAN test packet that the receiving host recognizes by t, of each size. Sizes are in bytes
// and include the outer IP header; 0 means the smallest. Send reports which probes left this host, whose firewall
// (EPERM) or interface MTU (EMSGSIZE) may reject them.
func Send(from netip.Addr, to netip.AddrPort, t Token, sizes []int) (left []bool, err error) {
	if len(sizes) > MaxPackets {
		return nil, fmt.Errorf("send probes to %s: %d packets, at most %d", to, len(sizes), MaxPackets)
	}

	c, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(from, 0)))
	if err != nil {
		return nil, fmt.Errorf("send probes to %s: %w", to, err)
	}
	defer c.Close()
	if err := Unfragmented(c, from.Is6()); err != nil {
		return nil, fmt.Errorf("send probes to %s: %w", to, err)
	}

	left = make([]bool, len(sizes))
	for i, size := range sizes {
		_, err := c.WriteToUDPAddrPort(payload(t, size, from.Is6()), to)
		switch {
		case err == nil:
			left[i] = true
		case !errors.Is(err, unix.EPERM) && !errors.Is(err, unix.EMSGSIZE):
			return left, fmt.Errorf("send probes to %s: %w", to, err)
		}
	}
	return left, nil
}

// Unfragmented sets the don't-fragment bit on a socket and ignores the cached path MTU (ip(7), IP_PMTUDISC_PROBE).
func Unfragmented(c syscall.Conn, six bool) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}

	level, option, value := unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_PROBE
	if six {
		level, option, value = unix.IPPROTO_IPV6, unix.IPV6_MTU_DISCOVER, unix.IPV6_PMTUDISC_PROBE
	}

	var set error
	err = raw.Control(func(fd uintptr) {
		set = os.NewSyscallError("setsockopt", unix.SetsockoptInt(int(fd), level, option, value))
	})
	return errors.Join(err, set)
}
