package probe

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// last is the size of the probe that marks the end of a series.
const last = 99

// TestArrivals checks where probes are seen when the sender's or the receiver's firewall drops them.
func TestArrivals(t *testing.T) {
	hosts := netdrivertest.Hosts(t, 2)
	a, b := hosts[0], hosts[1]
	for _, six := range []bool{false, true} {
		from, to, whole := a.Addr, b.Addr, []int{smallest(six), 1500}
		if six {
			from, to = a.Addr6, b.Addr6
		}

		for _, c := range []struct {
			name           string
			at             netdrivertest.Host
			hook           string
			left           []bool
			wire, accepted []int
		}{
			{"open", a, "", []bool{true, true, false}, whole, whole},
			{"the watcher drops them", b, "input", []bool{true, true, false}, whole, nil},
			{"the sender drops them", a, "output", []bool{false, false, false}, nil, nil},
		} {
			t.Run(fmt.Sprintf("%s, %s", c.name, to), func(t *testing.T) {
				w, token := listen(t, b, netip.AddrPortFrom(to, 4789))
				if c.hook != "" {
					netdrivertest.MustRun(t, c.at.Path, "nft add table inet test")
					netdrivertest.MustRun(t, c.at.Path, fmt.Sprintf("nft add chain inet test drops { type filter hook %s priority 0 ; }", c.hook))
					netdrivertest.MustRun(t, c.at.Path, "nft add rule inet test drops udp dport 4789 drop")
				}

				a.Do(t, func() error {
					left, err := Send(from, netip.AddrPortFrom(to, 4789), token, []int{0, 1500, 1501})
					if !slices.Equal(left, c.left) {
						t.Errorf("left: %v, want %v", left, c.left)
					}
					return err
				})

				if c.hook != "" {
					netdrivertest.MustRun(t, c.at.Path, "nft delete table inet test")
				}

				a.Do(t, func() error { return sendLast(netip.AddrPortFrom(to, 4789), token) })
				wire, accepted := seen(t, w, from)
				if !slices.Equal(wire, c.wire) || !slices.Equal(accepted, c.accepted) {
					t.Errorf("by the wire %v, taken %v, want %v and %v", wire, accepted, c.wire, c.accepted)
				}
			})
		}
	}
}

func listen(t *testing.T, h netdrivertest.Host, at netip.AddrPort) (w *Watch, token Token) {
	t.Helper()
	rand.Read(token[:])
	var port Port
	h.Do(t, func() (err error) {
		w, err = port.Listen(at, token)
		return err
	})
	t.Cleanup(func() { w.Close() })
	return w, token
}

func sendLast(to netip.AddrPort, token Token) error {
	c, err := net.Dial("udp", to.String())
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Write(payload(token, last, to.Addr().Is6()))
	return err
}

// seen returns the sizes of the probes that arrived before the last one.
func seen(t *testing.T, w *Watch, from netip.Addr) (wire, accepted []int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()

	ended := 0
	w.Run(ctx, func(a Arrival) {
		switch {
		case a.Size == last:
			if ended++; ended == 2 {
				cancel()
			}
		case a.Accepted:
			accepted = append(accepted, a.Size)
		case a.From == from:
			wire = append(wire, a.Size)
		}
	})

	if ended != 2 {
		t.Errorf("the last packet was seen %d times, want by the wire and taken", ended)
	}
	return wire, accepted
}
