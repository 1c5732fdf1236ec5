package probe

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// TestDoor sends two probes, of which the firewall drops the first.
func TestDoor(t *testing.T) {
	hosts := netdrivertest.Hosts(t, 2)
	a, b := hosts[0], hosts[1]
	netdrivertest.MustRun(t, b.Path, "nft add table inet test")
	netdrivertest.MustRun(t, b.Path, "nft add chain inet test drops { type filter hook input priority 0 ; }")
	netdrivertest.MustRun(t, b.Path, "nft add rule inet test drops udp dport 7947 udp length > 500 drop")

	for from, to := range map[netip.Addr]netip.Addr{a.Addr: b.Addr, a.Addr6: b.Addr6} {
		at, token := netip.AddrPortFrom(to, 7947), Token{1}
		var door *Door
		b.Do(t, func() (err error) {
			door, err = ListenAtDoor(at, token)
			return err
		})
		a.Do(t, func() error {
			_, err := Send(from, at, token, []int{1000, 200})
			return err
		})

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		var mu sync.Mutex
		sizes := map[bool][]int{}
		door.Run(ctx, func(a Arrival) {
			mu.Lock()
			defer mu.Unlock()

			sizes[a.Accepted] = append(sizes[a.Accepted], a.Size)
			if slices.Contains(sizes[true], 200) && slices.Contains(sizes[false], 200) {
				cancel()
			}
		})
		cancel()

		if !slices.Equal(sizes[false], []int{1000, 200}) || !slices.Equal(sizes[true], []int{200}) {
			t.Errorf("%s: on the wire %v, accepted %v", to, sizes[false], sizes[true])
		}
	}
}
