package survey

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// TestTracker checks that a problem seen twice is reported once when it begins and once when it ends.
func TestTracker(t *testing.T) {
	healthy := doctor.Facts{Hosts: []doctor.Host{{Name: "host1", Responded: true}}}
	broken := doctor.Facts{Hosts: []doctor.Host{{Name: "host1", Responded: true, NoForward: true}}}
	start := time.Unix(1e9, 0)
	var l tracker
	for i, c := range []struct {
		look        doctor.Facts
		begun, over int
		open        int
	}{
		{healthy, 0, 0, 0},
		{broken, 0, 0, 0}, // may be transient
		{healthy, 0, 0, 0},
		{broken, 0, 0, 0},
		{broken, 1, 0, 1},
		{broken, 0, 0, 1},
		{healthy, 0, 1, 0},
		{healthy, 0, 0, 0},
	} {
		begun, over := l.record(c.look, start.Add(time.Duration(i)*time.Minute))
		if len(begun) != c.begun || len(over) != c.over || len(l.snapshot().Since) != c.open {
			t.Errorf("look %d: %v begin, %v are over, %v are open", i, begun, over, l.snapshot().Since)
		}
		for key, since := range l.snapshot().Since {
			if want := start.Add(4 * time.Minute); !since.Equal(want) {
				t.Errorf("look %d: %s since %s, want %s", i, key, since, want)
			}
		}
		if l.troubled() != c.look.Hosts[0].NoForward {
			t.Errorf("look %d: troubled is %t", i, l.troubled())
		}
	}
}

// TestSilenceIsCheckedAgain has doctor find a host silent between two background checks.
func TestSilenceIsCheckedAgain(t *testing.T) {
	facts := func(c doctor.Contact) doctor.Facts {
		return doctor.Facts{Hosts: []doctor.Host{{Name: "a"}, {Name: "b"}}, Paths: []doctor.Path{{From: "a", To: "b", Control: c}}}
	}

	for _, c := range []struct {
		name   string
		outage []string
		within time.Duration
	}{
		{"the daemon sees it return", []string{"member b"}, glanceInterval},
		{"the daemon never missed it", nil, recheckInterval * 3 / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			var l tracker
			var healed atomic.Bool
			outages := func() []string {
				if healed.Load() {
					return nil
				}
				return c.outage
			}

			checked := make(chan struct{}, 1)
			go schedule(t.Context(), func() int { return 3 }, l.troubled, outages, func() {
				l.record(facts(doctor.Answered), time.Now())
				checked <- struct{}{}
			})

			<-checked
			l.record(facts(doctor.Silent), time.Now())
			<-time.After(2*glanceInterval + time.Millisecond)
			healed.Store(true)

			began := time.Now()
			if <-checked; time.Since(began) > c.within || l.troubled() {
				t.Errorf("%s: checked again after %s", c.name, time.Since(began))
			}
		})
	}
}

// However many hosts there are, and whatever is wrong, each is probed about as often as among ten.
func TestScheduleOfALargeCluster(t *testing.T) {
	for _, troubled := range []bool{false, true} {
		probes := func(members int) (n int64) {
			synctest.Test(t, func(t *testing.T) {
				var checks atomic.Int64
				go schedule(t.Context(), func() int { return members }, func() bool { return troubled }, func() []string { return nil },
					func() { checks.Add(1) })

				<-time.After(24 * time.Hour)
				n = checks.Load() * int64(members)
			})
			return n
		}

		const fewMembers = 10
		if few, many := probes(fewMembers), probes(50); many > few*3/2 || many < few/3 {
			t.Errorf("troubled %v: %d probes a day among 50 hosts, %d among %d", troubled, many, few, fewMembers)
		}
	}
}

func TestOldSurveyDoesNotTurnAStoppedDaemonIntoABlockedPort(t *testing.T) {
	facts := doctor.Facts{
		Hosts: []doctor.Host{{Name: "host1", Responded: true}, {Name: "host2", Responded: true}, {Name: "host3", Responded: true}},
		Paths: []doctor.Path{
			{From: "host1", To: "host2", Control: doctor.Closed},
			{From: "host3", To: "host2", Control: doctor.Answered}, // from before the daemon stopped
		},
	}

	found := currentFindings(facts, func(name string) bool { return name == "host2" })
	if len(found) != 1 || found[0].Key() != "daemon-stopped/host2" {
		t.Errorf("found %+v", found)
	}
}
