package plan

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/monitor/alert/journal"
)

func TestStallsDoNotAddUp(t *testing.T) {
	var tracker Tracker
	now := time.Now()
	observe := func(times int, problems ...Problem) (incidents int) {
		for range times {
			now = now.Add(Interval)
			incidents += len(tracker.Observe(now, journal.Journal{}, Observation{Problems: problems}).Incidents)
		}
		return incidents
	}

	stalled := Problem{Identity: "host-down/h2", Tentative: true}
	for i := range 20 {
		if observe(3, stalled)+observe(1) > 0 {
			t.Fatalf("stall %d is an incident", i+1)
		}
	}
	if observe(5, stalled) != 1 {
		t.Error("a host that stays down is not reported after the usual grace")
	}
}
