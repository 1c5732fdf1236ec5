package nl

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	nfnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// From linux/inet_diag.h.
const (
	diagRequestLen, diagStates = 56, 4 // struct inet_diag_req_v2
	diagPort, diagAddr         = 4, 8  // struct inet_diag_msg
)

// Listeners returns the addresses of the listening TCP sockets in the calling thread's network namespace. Unlike /proc/net/tcp,
// it does not search the connections of the whole host.
func Listeners() (all []netip.AddrPort, _ error) {
	for family, addrLen := range map[byte]int{unix.AF_INET: 4, unix.AF_INET6: 16} {
		query := make([]byte, diagRequestLen)
		query[0], query[1] = family, unix.IPPROTO_TCP
		binary.NativeEndian.PutUint32(query[diagStates:], 1<<unix.BPF_TCP_LISTEN)

		req := nfnl.NewNetlinkRequest(nfnl.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP)
		req.AddRawData(query)
		sockets, err := req.Execute(unix.NETLINK_SOCK_DIAG, nfnl.SOCK_DIAG_BY_FAMILY)
		if err != nil {
			return nil, fmt.Errorf("list listening sockets: %w", err)
		}

		for _, s := range sockets {
			addr, _ := netip.AddrFromSlice(s[diagAddr:][:addrLen])
			all = append(all, netip.AddrPortFrom(addr.Unmap(), binary.BigEndian.Uint16(s[diagPort:])))
		}
	}
	return all, nil
}
