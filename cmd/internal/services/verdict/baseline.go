package verdict

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// A route is a host name and path that the cluster's proxies forward to a service. A probe is a test request for a
// route to one replica. Its answer gets a grade, from worst to best: broken (such as 5xx), slow (timed out), rejected
// (400), answered (another 4xx) or good.

// Baseline records how well routes responded just before a change, for comparison afterwards. It is stored. Each entry
// is a prefix and a route's name, which has no spaces: "good example.com". A route has an entry for each grade that it
// reached or exceeded.
type Baseline []string

// gradePrefixes mark the grades that a route has reached.
var gradePrefixes = map[api.Grade]string{api.GradeSlow: "busy ", api.GradeRejected: "", api.GradeAnswered: "answered ", api.GradeGood: "good "}

// servedPrefix marks a route that answered its probe, and for which the proxies did not see many real requests fail.
const servedPrefix = "served "

// NewBaseline records the best answer that any replica has given for each route.
func NewBaseline(probes []api.ReplicaProbe) Baseline {
	var entries Baseline
	for _, probe := range probes {
		grade := probe.Result.Grade(probe.Route)
		for reached := api.GradeSlow; reached <= grade; reached++ {
			entries = append(entries, gradePrefixes[reached]+probe.Route.Name())
		}
		if grade > api.GradeSlow && !probe.VisitorsFail {
			entries = append(entries, servedPrefix+probe.Route.Name())
		}
	}
	slices.Sort(entries)
	return slices.Compact(entries)
}

// Has reports whether a route was better than broken before the change. If so, the change is judged by it.
func (b Baseline) Has(route api.Route) bool { return b.grade(route) > api.GradeBroken }

// For returns the entries of one route. The space put before each entry lets an entry with the empty prefix match too.
func (b Baseline) For(route api.Route) Baseline {
	return slices.DeleteFunc(slices.Clone(b), func(entry string) bool { return !strings.HasSuffix(" "+entry, " "+route.Name()) })
}

func (b Baseline) grade(route api.Route) (best api.Grade) {
	for grade, prefix := range gradePrefixes {
		if slices.Contains(b, prefix+route.Name()) {
			best = max(best, grade)
		}
	}
	return best
}

// isWorse reports whether a probe's route fails its check now, and did better in b. Broken, slow and rejected can fail, and so can a
// page that has gone missing.
func (b Baseline) isWorse(now Baseline, probe api.ReplicaProbe) bool {
	before, after := b.grade(probe.Route), now.grade(probe.Route)
	isDenied := slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests}, probe.Result.Status)
	isMissing := before == api.GradeGood && after == api.GradeAnswered && !isDenied
	return isMissing || after < before && after.FailsAfter(before)
}

func (b Baseline) wasServed(route api.Route) bool {
	return slices.Contains(b, servedPrefix+route.Name())
}

// Warnings names the routes that have gone from a success to 401, 403 or 429. That does not fail a change, because a newly added
// login or limit has the same effect.
func (b Baseline) Warnings(probes []api.ReplicaProbe) (warnings []string) {
	for _, probe := range probes {
		if b.grade(probe.Route) == api.GradeGood && probe.Result.Grade(probe.Route) == api.GradeAnswered {
			warnings = append(warnings, fmt.Sprintf("%s worked before this change, and now gives %s. "+
				"With the route's option check=/, that would fail a release", probe.Route.CheckURL(), probe.Result))
		}
	}
	return warnings
}
