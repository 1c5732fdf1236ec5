package probe

import (
	"context"
	"encoding/binary"
	"errors"
	"net/netip"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// TestOffloads checks that both probes count as intact whether they arrive with their offloads pending, finished by
// the sender, or finished and merged again by the receiver.
func TestOffloads(t *testing.T) {
	hosts := netdrivertest.Hosts(t, 2)
	a, b := hosts[0], hosts[1]

	for _, features := range []string{"tx on", "tx off rx off", "rx on gro on"} {
		for _, h := range hosts {
			netdrivertest.MustRun(t, h.Path, "ethtool -K eth0 "+features)
		}

		for from, to := range map[netip.Addr]netip.Addr{a.Addr: b.Addr, a.Addr6: b.Addr6} {
			t.Run(features+" "+to.String(), func(t *testing.T) {
				w, token := listen(t, b, netip.AddrPortFrom(to, 4789))
				a.Do(t, func() error {
					s, err := new(Port).Sender(netip.AddrPortFrom(from, 4789))
					if err != nil {
						return err
					}
					return errors.Join(s.Send(to, token), s.Close())
				})

				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()

				missing := map[Offload]bool{ChecksumOffload: true, SegmentationOffload: true}
				w.Run(ctx, func(a Arrival) {
					if delete(missing, a.Offload); len(missing) == 0 {
						cancel()
					}
				})
				if len(missing) > 0 {
					t.Errorf("missing: %v", missing)
				}
			})
		}
	}
}

// TestReadOffload checks that a probe counts only if it is whole, ours, and has its checksum filled in.
func TestReadOffload(t *testing.T) {
	token := Token{1}
	ip := offloadFrame(nl.HardwareAddr{}, token, ChecksumOffload)[10+ethernetHeader:]
	if _, ok := readOffload(ip, token, false); ok {
		t.Error("accepted an unfinished checksum")
	}

	tcp := ip[innerIPHeader:]
	binary.BigEndian.PutUint16(tcp[tcpChecksumAt:], Checksum(tcp))
	if o, ok := readOffload(ip, token, false); !ok || o != ChecksumOffload {
		t.Errorf("finished checksum: %v, %t", o, ok)
	}

	if _, ok := readOffload(ip, Token{2}, true); ok {
		t.Error("accepted another token")
	}
	for n := range ip {
		if _, ok := readOffload(ip[:n], token, true); ok {
			t.Errorf("accepted the first %d bytes", n)
		}
	}
}
