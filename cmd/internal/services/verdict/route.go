package verdict

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// A change must not break a route that worked. These are the times for which such a route may fail before the change has.
const (
	// ErrorTimeout applies to the statuses 4xx and 500, to a redirect loop, and to a port that expects TLS. Waiting rarely cures those.
	ErrorTimeout = 20 * time.Second
	// WarmUpTimeout applies to status 503, with which applications say that they are starting.
	WarmUpTimeout = 5 * time.Minute
	// AnswerTimeout applies to all other failures.
	AnswerTimeout = time.Minute
)

// RouteTracker decides whether the routes of a Baseline still answer. A host uses it for each new replica of an update, and the
// leader for all routes of a stack at the end of a deploy. The zero value is ready for use.
type RouteTracker struct {
	// failingSince has a timer for each timeout, so that one 500 after a long warm-up does not fail the change at once.
	failingSince map[time.Duration]time.Time
}

// Evaluate returns the verdict on one round of probes and, unless that is "ready", the probe that explains it. A route answers if
// any of its probes does. monitor is the update's monitor period, which can only extend the timeouts.
func (t *RouteTracker) Evaluate(
	baseline Baseline, probes []api.ReplicaProbe, monitor time.Duration, now time.Time,
) (Verdict, api.ReplicaProbe) {
	current := NewBaseline(probes)
	i := slices.IndexFunc(probes, func(probe api.ReplicaProbe) bool {
		inMaintenance := probe.Healthy && probe.Result.Status == http.StatusServiceUnavailable
		failsVisitors := probe.VisitorsFail && baseline[probe.Route.Name()].Served
		return (baseline.isWorse(current, probe) || failsVisitors) && !inMaintenance
	})
	if i < 0 {
		return Verdict{State: api.VerdictReady}, api.ReplicaProbe{}
	}

	probe := probes[i]
	timeout := timeoutFor(probe.Result)
	if t.failingSince == nil {
		t.failingSince = map[time.Duration]time.Time{}
	}
	if t.failingSince[timeout].IsZero() {
		t.failingSince[timeout] = now
	}

	failsCheck := baseline.isWorse(current, probe)
	reason := "many visitors of " + probe.Route.URL() + " get errors"
	if failsCheck {
		reason = DescribeProbe(probe)
	}
	if now.Sub(t.failingSince[timeout]) < max(timeout, monitor) {
		return Verdict{State: api.VerdictConverging, Code: api.VerdictStarting, Reason: reason}, probe
	}

	if !failsCheck {
		return failed(api.VerdictRouteBroken, reason+" since this change; the route's option check=off would allow that"), probe
	}
	return failed(api.VerdictRouteBroken, explainFailure(baseline.grade(probe.Route), probe)), probe
}

// explainFailure says how a route has got worse, and which setting would have allowed that.
func explainFailure(before api.Grade, probe api.ReplicaProbe) string {
	was := "answered"
	if before == api.GradeSlow {
		was = "was only slow"
	}
	reason := fmt.Sprintf("%s %s before this change, and now gives %s", probe.Route.CheckURL(), was, probe.Result)

	const slowStart = "; a slow start needs a longer update_config.monitor, or a health check with a start_period"
	switch {
	case probe.Result.Failure == api.ProbeTLS:
		return reason
	case probe.Result.Loop:
		return reason + ", as when an application does not trust X-Forwarded-Proto from the network " + api.EdgeNetwork
	case probe.Result.Status == http.StatusServiceUnavailable:
		return reason + slowStart + "; for a maintenance page, use minictl route maintenance"
	case timeoutFor(probe.Result) == AnswerTimeout:
		return reason + slowStart
	}
	return reason + "; if that is intended, name another path with the route's option check=/PATH"
}

// DescribeProbe says what a replica has answered.
func DescribeProbe(probe api.ReplicaProbe) string {
	return fmt.Sprintf("%s gives %s", probe.Route.CheckURL(), probe.Result)
}

func timeoutFor(result api.ProbeResult) time.Duration {
	switch {
	case result.Status == http.StatusServiceUnavailable:
		return WarmUpTimeout
	case result.Status > 0 && result.Status <= http.StatusInternalServerError, result.Failure == api.ProbeTLS, result.Loop:
		return ErrorTimeout
	}
	return AnswerTimeout
}

// MayBeStarting reports whether a failed probe is what an application gives until it has started, rather than an error of one that has.
func MayBeStarting(result api.ProbeResult) bool { return timeoutFor(result) != ErrorTimeout }
