package gossip

import (
	"fmt"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// When all members answer too late for a probe, none is suspected. Suspicions would take more than 30 packets a second from each.
func TestBusyMembersCauseNoStorm(t *testing.T) {
	for _, n := range []int{25, 50} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const busy = 10 * time.Second

				w := newWire()
				var ms []*member
				for i := 1; i <= n; i++ {
					ms = append(ms, start(t, w, i, n, metaOf("c", "1.a")))
				}
				defer stopAll(t, ms)

				see(t, time.Minute, "all see all", func() bool { return allSee(ms, everybody) })
				<-time.After(10 * time.Second) // for the news of the joins

				w.packets.Store(0)
				w.late.Store(int64(800 * time.Millisecond))
				<-time.After(busy)

				each := float64(w.packets.Load()) / float64(n) / busy.Seconds()
				if t.Logf("%.1f packets a second from each", each); each > 15 {
					t.Error("want at most 15")
				}
				if !allSee(ms, everybody) {
					t.Error("a member was given up")
				}
			})
		})
	}
}

func TestOnlyALiveHostGetsGrace(t *testing.T) {
	const wait, grace = probeInterval - probeTimeout, time.Second

	for up, want := range map[bool]time.Duration{false: wait, true: wait + grace} {
		synctest.Test(t, func(t *testing.T) {
			near, _ := net.Pipe()
			c, began := &graceConn{near, grace, func() bool { return up }}, time.Now()
			if err := c.SetDeadline(began.Add(-time.Second)); err != nil {
				t.Fatal(err)
			}

			for range 2 {
				if _, err := c.Read(make([]byte, 1)); !os.IsTimeout(err) || time.Since(began) != want {
					t.Errorf("up: %v: %v after %v, want a timeout after %v", up, err, time.Since(began), want)
				}
			}
		})
	}
}
