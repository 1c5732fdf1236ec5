package nl

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// solicitedTime bounds the wait for a multicast group: the kernel joins it from a work queue, normally within a
// millisecond.
const solicitedTime = 10 * time.Second

// AwaitSolicited waits until a device in the calling thread's namespace answers neighbour solicitations (RFC 4861) for
// addrs. The device must be up. The kernel joins an address's solicited-node group asynchronously, and a solicitation
// missed before that is retried only after a second. IPv4 addresses need no wait.
func AwaitSolicited(ctx context.Context, device string, addrs ...netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, solicitedTime)
	defer cancel()

	for _, a := range addrs {
		backoff := wait.Backoff{Min: 200 * time.Microsecond, Max: 20 * time.Millisecond} // a late work queue means a busy host
		// Poll until the group is joined. The file is missing on a kernel without IPv6.
		for a.Is6() {
			b, err := os.ReadFile("/proc/thread-self/net/igmp6")
			if errors.Is(err, os.ErrNotExist) || (err == nil && joined(string(b), device, a)) {
				break
			}
			if err != nil {
				return fmt.Errorf("read multicast groups: %w", err)
			}
			if !backoff.Sleep(ctx) {
				return fmt.Errorf("wait until %s answers neighbour solicitations for %s: %w", device, a, ctx.Err())
			}
		}
	}
	return nil
}

// joined reports whether device is in a's solicited-node group (RFC 4291 section 2.7.1). The list is the content of
// /proc/net/igmp6, whose lines start with index, device and group.
func joined(list, device string, a netip.Addr) bool {
	ip := a.As16()
	group := "ff0200000000000000000001ff" + hex.EncodeToString(ip[13:])
	for line := range strings.Lines(list) {
		if f := strings.Fields(line); len(f) > 2 && f[1] == device && f[2] == group {
			return true
		}
	}
	return false
}
