package survey

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// resolver is the address of the embedded DNS server in every container.
const resolver = "127.0.0.11"

// maxResolvConf bounds how much of a container's resolv.conf is read, in bytes.
const maxResolvConf = 64 << 10

// foreignNameserver returns the first server in the resolv.conf below root, unless it is on loopback: that is the
// embedded resolver, or a cache that may forward to it.
func foreignNameserver(root string) netip.Addr {
	for line := range strings.Lines(readResolvConf(root)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "nameserver" {
			if server, _ := netip.ParseAddr(f[1]); !server.IsLoopback() {
				return server.WithZone("") // a zone is arbitrary text from the container
			}
			break
		}
	}
	return netip.Addr{}
}

// readResolvConf returns the resolv.conf below root, or "" if it cannot be read. The container controls the path, so
// links must not lead out of root, and a FIFO or device must not be opened.
func readResolvConf(root string) string {
	dir, err := os.Open(root)
	if err != nil {
		return ""
	}
	defer dir.Close()

	how := unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS}
	fd, err := unix.Openat2(int(dir.Fd()), "etc/resolv.conf", &how)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)

	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return ""
	}

	f, err := os.Open(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return ""
	}
	defer f.Close()

	text, _ := io.ReadAll(io.LimitReader(f, min(st.Size, maxResolvConf))) // a partial read may still have the line
	return string(text)
}
