package verdict

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A probe is a test request for a route to one replica. Its answer gets a grade, from worst to best: broken (such as 5xx), slow (timed
// out), rejected (400), answered (another 4xx) or good.

// Baseline records how well routes responded just before a change, for comparison afterwards. It is stored. Its keys are the routes'
// names, and it leaves out the broken ones.
type Baseline map[string]object.RouteAnswer

// NewBaseline records the best answer that any replica has given for each route.
func NewBaseline(probes []api.ReplicaProbe) Baseline {
	baseline := Baseline{}
	for _, probe := range probes {
		grade := probe.Result.Grade(probe.Route)
		if grade == api.GradeBroken {
			continue
		}

		best := baseline[probe.Route.Name()]
		best.Grade = max(best.Grade, grade)
		if grade > api.GradeSlow && !probe.VisitorsFail {
			best.Served = true
		}
		baseline[probe.Route.Name()] = best
	}
	return baseline
}

// Has reports whether a route was better than broken before the change. If so, the change is judged by it.
func (b Baseline) Has(route api.Route) bool { return b.grade(route) > api.GradeBroken }

func (b Baseline) grade(route api.Route) api.Grade { return b[route.Name()].Grade }

// isWorse reports whether a probe's route fails its check now, and did better in b. Broken, slow and rejected can fail, and so can a
// page that has gone missing.
func (b Baseline) isWorse(now Baseline, probe api.ReplicaProbe) bool {
	before, after := b.grade(probe.Route), now.grade(probe.Route)
	isDenied := slices.Contains([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusTooManyRequests}, probe.Result.Status)
	isMissing := before == api.GradeGood && after == api.GradeAnswered && !isDenied
	return isMissing || after < before && after.FailsAfter(before)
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
