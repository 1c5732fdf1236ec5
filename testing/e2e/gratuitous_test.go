package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestGratuitousARP counts the frames of idle containers, on networks that say how often they advertise their addresses.
func TestGratuitousARP(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	const option = "com.docker.network.advertise_addr_"
	fails(t, h, 1, `advertise_addr_ms "nonsense" must be`, "network", "create", "-o", option+"ms=nonsense", "bad")
	fails(t, h, 1, "advertise_addr_nmsgs must be in the range 0 to 3", "network", "create", "-o", option+"nmsgs=4", "bad")

	for _, count := range []string{"0", "3"} {
		h.MustMinictl("network", "create", "-o", option+"ms=100", "-o", option+"nmsgs="+count, "net"+count)
		h.MustMinictl("run", "-d", "--name", "box"+count, "--network", "net"+count, "busybox", "sleep", "600")
	}
	for _, count := range []string{"3", "0"} {
		l.Eventually(soon, func() error {
			if sent := h.MustMinictl("exec", "box"+count, "cat", "/sys/class/net/eth0/statistics/tx_packets"); strings.TrimSpace(sent) != count {
				return errf("sent %s frames, want %s", sent, count)
			}
			return nil
		})
	}
}
