package cluster

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// idleTime is longer than the period of all that this package does in clusters of these sizes.
const idleTime = 2 * time.Minute

// idle returns the kbit/s at the leader and at the average follower while nothing happens, in both directions and with headers.
// Each network has eight addresses for each host, and every manager reads them afresh twice a minute, as the daemon does.
func idle(t *testing.T, size, networks int) (leader, follower float64) {
	t.Helper()
	bubble(t, func(t *testing.T) {
		all := managers(t, size)
		for i := range networks * size * 8 {
			put(t, all[0], fmt.Sprint("address/n/", i), strings.Repeat("x", 100))
		}
		pass(30 * time.Second)

		count := func(sign float64) {
			for _, h := range all {
				kbits := sign * float64(lan.Traffic(h.addr.Addr()).Bytes) * 8 / 1000 / idleTime.Seconds()
				if h.LocalStore.Leads() {
					leader += kbits
				} else {
					follower += kbits / float64(size-1)
				}
			}
		}

		count(-1)
		for range idleTime / (30 * time.Second) {
			for _, h := range all {
				if _, _, err := h.LocalStore.Store().Range(t.Context(), "address/", true); err != nil {
					t.Fatal(err)
				}
			}
			pass(30 * time.Second)
		}
		count(1)

		t.Logf("%d managers, %d networks: %.1f kbit/s at the leader, %.1f at a follower", size, networks, leader, follower)
	})
	return leader, follower
}

func TestIdleBudget(t *testing.T) {
	three, follower := idle(t, 3, 1)
	six, _ := idle(t, 6, 1)
	if three > 40 || follower > 25 || six > 70 {
		t.Errorf("want at most 40 and 25 kbit/s among three managers, and 70 at the leader of six")
	}

	if more, _ := idle(t, 3, 31); more > 1.25*three {
		t.Errorf("30 more networks cost %.2f times as much, want at most 1.25", more/three)
	}

	if twelve, _ := idle(t, 12, 0); (twelve-six)/6 > 5 { // heartbeats at a voter's pace alone take 8
		t.Errorf("each further manager costs the leader %.1f kbit/s, want at most 5", (twelve-six)/6)
	}
}
