package portmap

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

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
			inodes["socket:["+s.Inode+"]"] = true
		}
	})

	if len(inodes) == 0 {
		return ""
	}

	fds, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is well formed
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && inodes[to] {
			pid := strings.Split(fd, "/")[2]
			name, err := os.ReadFile("/proc/" + pid + "/comm")
			if err != nil {
				continue
			}
			return fmt.Sprintf("%s (pid %s)", strings.TrimSpace(string(name)), pid)
		}
	}
	return ""
}
