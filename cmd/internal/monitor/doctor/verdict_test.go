package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// TestConclude checks that no problem of the status is lost, and none is said twice.
func TestConclude(t *testing.T) {
	seen := func(p *problem.Problem, hosts ...string) api.Finding {
		return p.New("", api.Finding{Hosts: hosts, Cause: "It is broken.", Cure: "minictl doctor"})
	}
	hostDown, noLeader := seen(problem.HostDown, "host2"), seen(problem.NoLeader)
	unanswered := func(f Facts) {
		f.Hosts[1].Responded = false
		f.each("", "host2", func(w *Path) {
			*w = Path{From: w.From, To: w.To, Control: Answered, WatchError: "tls: unknown authority"}
		})
	}

	for _, c := range []struct {
		name     string
		breaks   func(Facts)
		problems []api.Finding
		kinds    []string
		says     string
	}{
		{"health", func(Facts) {}, nil, nil, ""},
		{"a member that takes connections and is down", unanswered, []api.Finding{hostDown}, []string{"unexplained"},
			"has not found the cause. host2 accepts connections, but did not answer host1: tls: unknown authority. Read the daemon's log on host2"},
		{"the status knows why", unanswered, []api.Finding{hostDown, seen(problem.WrongClock, "host2")}, []string{"clock"}, ""},
		{"probes know why", func(f Facts) {
			f.Hosts[1].Responded = false
			f.each("", "host2", silent)
		}, []api.Finding{noLeader, hostDown}, []string{"host-down"}, ""},
		{"a finding that is not the cause", func(f Facts) { f.Hosts[1].NoForward = true },
			[]api.Finding{hostDown}, []string{"forwarding", "unexplained"}, ""},
		{"another host's cause", func(f Facts) { f.each("host1", "host3", lost) }, []api.Finding{hostDown}, []string{"tunnel-port", "unexplained"}, ""},
		{"a silent tunnel whose probes pass", func(Facts) {}, []api.Finding{seen(problem.NoPath, "host1", "host3")},
			[]string{"unexplained"}, "has not found the cause. Read the daemon's log on host1 and host3"},
		{"a replica that waits", func(Facts) {}, []api.Finding{seen(problem.ReplicaMissing)}, []string{"replica-missing"}, ""},
		{"both miss the leader", func(f Facts) { f.Hosts[0].NoLeader = true }, []api.Finding{noLeader}, []string{"no-leader"}, ""},
		{"info knows of a firewall too", func(f Facts) { f.each("host1", "host2", dropped) },
			[]api.Finding{seen(problem.HostWarning, "host2"), seen(problem.HostWarning, "host3")}, []string{"tunnel-port", "host-warning"}, ""},
	} {
		f := healthy(3)
		c.breaks(f)

		all := Conclude(Diagnose(f), c.problems, f)
		var kinds []string
		for _, x := range all {
			if x.Unexplained {
				x.Code = "unexplained"
			}
			kinds = append(kinds, x.Code)
		}
		if !slices.Equal(kinds, c.kinds) || c.says != "" && !strings.Contains(all[0].String(), c.says) {
			t.Errorf("%s: %v, want %v: %q", c.name, kinds, c.kinds, all)
		}
		if Troubled(Elsewhere(all)) != (c.kinds != nil) {
			t.Errorf("%s: a trace is told %q", c.name, Elsewhere(all))
		}
	}
}

func TestFailedStepIsAFinding(t *testing.T) {
	steps := []api.DoctorStep{{What: "a - b", Result: api.StepOK}, {What: "a - c", Result: api.StepFailed}, {What: "b - c", Result: api.StepSkipped}}
	if got := Failures(steps); len(got) != 1 || !strings.Contains(got[0].Cause, "a - c") {
		t.Errorf("%q", got)
	}
}

func TestNoClockWithoutEvidence(t *testing.T) {
	f := anywhere()
	f.both("host1", "host2", down)
	if got := Diagnose(f)[0].String(); strings.Contains(got, "clock") || !strings.Contains(got, "has not found the cause") {
		t.Error(got)
	}
}
