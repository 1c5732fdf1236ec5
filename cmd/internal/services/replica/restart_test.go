package replica

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func rulesWith(policy swarm.RestartPolicy, labels map[string]string) Rules {
	return RulesOf(swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Labels: labels}, RestartPolicy: &policy}, nil, false)
}

// delaysAfter returns the delay after each of some runs that last equally long, or "ends" for the first that gets no restart.
func delaysAfter(rules Rules, length time.Duration, causes []Cause) string {
	var delays []string
	var attempts Attempts
	now := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, cause := range causes {
		restart := rules.Restart(Run{Start: now, End: now.Add(length), Cause: cause}, attempts)
		if !restart.IsAllowed {
			return strings.Join(append(delays, "ends"), " ")
		}
		delays = append(delays, restart.Delay.String())
		now, attempts = now.Add(length+restart.Delay), restart.Attempts
	}
	return strings.Join(delays, " ")
}

func TestRestart(t *testing.T) {
	const short, long = time.Second, time.Minute
	var (
		always    = swarm.RestartPolicy{Delay: new(time.Second)}
		never     = swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
		onFailure = swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure, Delay: always.Delay}
		twice     = swarm.RestartPolicy{Delay: always.Delay, MaxAttempts: new(uint64(2))}
		twiceSoon = swarm.RestartPolicy{Delay: always.Delay, MaxAttempts: twice.MaxAttempts, Window: new(time.Minute)}
	)
	times := func(count int, cause Cause) []Cause { return slices.Repeat([]Cause{cause}, count) }

	for _, c := range []struct {
		name           string
		policy         swarm.RestartPolicy
		length         time.Duration
		causes         []Cause
		swarm, compose string // compose is empty if it is the same
	}{
		{"no policy", swarm.RestartPolicy{}, long, []Cause{Crashed, Completed}, "5s 5s", ""},
		{"never, after a crash", never, long, []Cause{Crashed}, "ends", ""},
		{"never, after a reboot", never, long, []Cause{HostDown}, "ends", ""},
		{"on failure", onFailure, long, []Cause{Crashed, Unhealthy, Signalled, HostDown, Completed}, "1s 1s 1s 0s ends", ""},
		{"a user's stop", always, long, []Cause{StoppedByUser}, "ends", ""},
		{"a host that does not answer", always, long, []Cause{""}, "0s", ""},
		{"short runs", always, short, times(12, Crashed), "1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s 1s", "1s 1s 1s 1s 1.6s 3.2s 6.4s 12.8s 25.6s 51.2s 1m0s 1m0s"},
		{"long runs", always, long, times(6, Crashed), "1s 1s 1s 1s 1s 1s", ""},
		{"a reboot between short runs", always, short, append(times(5, StartFailed), HostDown, Crashed), "1s 1s 1s 1s 1s 0s 1s", "1s 1s 1s 1s 1.6s 0s 1s"},
		{"two attempts", twice, long, times(3, Crashed), "1s 1s ends", ""},
		{"two attempts and a reboot", twice, long, []Cause{Crashed, Crashed, HostDown, Crashed}, "1s 1s 0s ends", "1s 1s 0s 1s"},
		{"two attempts without an image", twice, short, times(6, Rejected), "1s 1s ends", "1s 1s 1s 1s 1s 1s"},
		{"two attempts a minute", twiceSoon, short, times(3, Crashed), "1s 1s ends", ""},
		{"two attempts a minute, with long runs", twiceSoon, long, times(4, Crashed), "1s 1s 1s 1s", ""},
	} {
		if got := delaysAfter(rulesWith(c.policy, nil), c.length, c.causes); got != c.swarm {
			t.Errorf("%s, in Swarm: got %s, want %s", c.name, got, c.swarm)
		}
		compose := rulesWith(c.policy, map[string]string{api.LabelOwnNames: "true"})
		if got, want := delaysAfter(compose, c.length, c.causes), cmp.Or(c.compose, c.swarm); got != want {
			t.Errorf("%s, in compose: got %s, want %s", c.name, got, want)
		}
	}
}
