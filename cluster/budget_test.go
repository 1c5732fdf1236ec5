package cluster

import (
	"slices"
	"testing"
	"time"
)

// idleTime is longer than the period of all that this package does in clusters of these sizes.
const idleTime = 2 * time.Minute

// idleLeader returns the kbit/s at the leader of so many managers while nothing happens, in both directions and with headers.
func idleLeader(t *testing.T, size int) (kbits float64) {
	t.Helper()
	bubble(t, func(t *testing.T) {
		all := managers(t, size)
		pass(30 * time.Second)

		leader := all[slices.IndexFunc(all, func(h *host) bool { return h.Replica.Leads() })].addr.Addr()
		before := lan.Traffic(leader)
		pass(idleTime)
		after := lan.Traffic(leader)

		kbits = float64(after.Bytes-before.Bytes) * 8 / 1000 / idleTime.Seconds()
		t.Logf("leader of %d: %.1f kbit/s, %.1f packets/s", size, kbits, float64(after.Packets-before.Packets)/idleTime.Seconds())
	})
	return kbits
}

func TestIdleLeadersBudget(t *testing.T) {
	three, six, twelve := idleLeader(t, 3), idleLeader(t, 6), idleLeader(t, 12)
	if three > 40 || six > 70 {
		t.Errorf("%.0f kbit/s with three managers and %.0f with six, want at most 40 and 70", three, six)
	}
	if each := (twelve - six) / 6; each > 5 { // heartbeats at a voter's pace alone take 8
		t.Errorf("each further manager costs the leader %.1f kbit/s, want at most 5", each)
	}
}
