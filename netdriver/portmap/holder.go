package portmap

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/prometheus/procfs"

	"github.com/minictl/minictl/netdriver/sockets"
)

// holder describes the process that has a port bound, as in "nginx (pid 812)". It returns "" if it finds none, for
// example because the process is in another PID namespace.
func holder(proto string, ip netip.Addr, port uint16) string {
	inodes := map[string]bool{}
	_ = sockets.Each(sockets.Here, proto, func(s sockets.Socket) { // SCTP's are listed elsewhere
		at := s.Local.Addr()
		if at == netip.IPv6Unspecified() {
			at = netip.Addr{} // assume dual-stack: IPV6_V6ONLY is not listed
		}

		if s.Local.Port() == port && (proto != "tcp" || s.State == sockets.Listening) && overlap(at, ip) {
			inodes[fmt.Sprintf("socket:[%d]", s.Inode)] = true
		}
	})

	if len(inodes) == 0 {
		return ""
	}

	processes, _ := procfs.AllProcs() // without them the holder is unknown
	for _, process := range processes {
		targets, _ := process.FileDescriptorTargets() // it may have exited
		if !slices.ContainsFunc(targets, func(target string) bool { return inodes[target] }) {
			continue
		}
		if name, err := process.Comm(); err == nil {
			return fmt.Sprintf("%s (pid %d)", name, process.PID)
		}
	}
	return ""
}
