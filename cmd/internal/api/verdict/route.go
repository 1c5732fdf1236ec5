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
	// ErrorTimeout applies to status 500, to a redirect loop, and to a port that expects TLS. Waiting rarely cures those.
	ErrorTimeout = 20 * time.Second
	// WarmUpTimeout applies to status 503, with which applications say that they are starting.
	WarmUpTimeout = 5 * time.Minute
	// AnswerTimeout applies to all other failures.
	AnswerTimeout = time.Minute
)

// Baseline holds the names of the routes that answered just before a change.
type Baseline []string

// NewBaseline returns the routes for which at least one replica has answered.
func NewBaseline(probes []api.ReplicaProbe) Baseline {
	var names Baseline
	for _, probe := range probes {
		if probe.Result.OK() {
			names = append(names, probe.Route.Name())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Has reports whether a route answered before the change.
func (b Baseline) Has(route api.Route) bool { return slices.Contains(b, route.Name()) }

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
) (api.Verdict, api.ReplicaProbe) {
	answering := NewBaseline(probes)
	i := slices.IndexFunc(probes, func(probe api.ReplicaProbe) bool {
		inMaintenance := probe.Healthy && probe.Result.Status == http.StatusServiceUnavailable
		return baseline.Has(probe.Route) && !answering.Has(probe.Route) && !inMaintenance
	})
	if i < 0 {
		return api.Verdict{State: api.VerdictReady}, api.ReplicaProbe{}
	}

	probe := probes[i]
	timeout := timeoutFor(probe.Result)
	if t.failingSince == nil {
		t.failingSince = map[time.Duration]time.Time{}
	}
	if t.failingSince[timeout].IsZero() {
		t.failingSince[timeout] = now
	}

	if now.Sub(t.failingSince[timeout]) < max(timeout, monitor) {
		return api.Verdict{State: api.VerdictConverging, Code: api.VerdictStarting, Reason: DescribeProbe(probe)}, probe
	}
	reason := fmt.Sprintf("%s answered before this change, and now gives %s", probe.Route.URL(), probe.Result)
	return failed(api.VerdictRouteBroken, reason), probe
}

// DescribeProbe says what a replica has answered.
func DescribeProbe(probe api.ReplicaProbe) string {
	return fmt.Sprintf("%s gives %s", probe.Route.URL(), probe.Result)
}

func timeoutFor(result api.ProbeResult) time.Duration {
	switch {
	case result.Status == http.StatusServiceUnavailable:
		return WarmUpTimeout
	case result.Status == http.StatusInternalServerError, result.Failure == api.ProbeTLS, result.Loop:
		return ErrorTimeout
	}
	return AnswerTimeout
}
