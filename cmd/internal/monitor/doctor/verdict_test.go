package doctor

import (
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// TestConclude checks that no problem of the status is lost, and none is said twice.
func TestConclude(t *testing.T) {
	problem := func(kind string, hosts ...string) api.Finding {
		return api.Finding{Kind: kind, Severity: api.SeverityError, Hosts: hosts, Cause: "It is broken.", Cure: "minictl doctor"}
	}
	hostDown, noLeader := problem(KindUnexplained, "host2"), problem(KindNoLeader)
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
		{"a member that takes connections and is down", unanswered, []api.Finding{hostDown}, []string{KindUnexplained},
			"has not found the cause. host2 accepts connections, but did not answer host1: tls: unknown authority. Read the daemon's log on host2"},
		{"the status knows why", unanswered, []api.Finding{hostDown, problem(KindClock, "host2")}, []string{KindClock}, ""},
		{"probes know why", func(f Facts) {
			f.Hosts[1].Responded = false
			f.each("", "host2", silent)
		}, []api.Finding{noLeader, hostDown}, []string{KindDown}, ""},
		{"a finding that is not the cause", func(f Facts) { f.Hosts[1].NoForward = true },
			[]api.Finding{hostDown}, []string{KindForwarding, KindUnexplained}, ""},
		{"another host's cause", func(f Facts) { f.each("host1", "host3", lost) }, []api.Finding{hostDown}, []string{KindTunnel, KindUnexplained}, ""},
		{"a silent tunnel whose probes pass", func(Facts) {}, []api.Finding{problem(KindUnexplained, "host1", "host3")},
			[]string{KindUnexplained}, "has not found the cause. Read the daemon's log on host1 and host3"},
		{"a replica that waits", func(Facts) {}, []api.Finding{problem(KindReplicaMissing)}, []string{KindReplicaMissing}, ""},
		{"both miss the leader", func(f Facts) { f.Hosts[0].NoLeader = true }, []api.Finding{noLeader}, []string{KindNoLeader}, ""},
		{"info knows of a firewall too", func(f Facts) { f.each("host1", "host2", dropped) },
			[]api.Finding{problem(KindHostWarning, "host2"), problem(KindHostWarning, "host3")}, []string{KindTunnel, KindHostWarning}, ""},
	} {
		f := healthy(3)
		c.breaks(f)

		all := Conclude(Diagnose(f), c.problems, f)
		var kinds []string
		for _, x := range all {
			kinds = append(kinds, x.Kind)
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
