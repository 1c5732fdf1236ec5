package traffic

import (
	"cmp"
	"maps"
	"slices"
)

const (
	// A route is judged by its last minIntervals intervals. On a quiet site, older intervals are added until there are minRequests.
	minIntervals = 4
	minRequests  = 10

	// failingPercent is the share of failures at which a route fails. One dead replica of four exceeds it.
	failingPercent = 20
	// minFailingIntervals is the number of intervals that must have that share, so that one burst of errors is no problem.
	minFailingIntervals = 3

	// A route has recovered after this many intervals and requests without a failure.
	recoveredIntervals = 2
	recoveredRequests  = 3
)

// Summary describes a route's recent requests on all hosts.
type Summary struct {
	Requests, Errors, Unanswered int64
	// Failing is set if a high share of the requests has failed for some time.
	Failing bool
}

// Summarize judges a route by the samples of all hosts.
func Summarize(samples []Sample) Summary {
	samples = slices.SortedFunc(slices.Values(samples), func(a, b Sample) int { return cmp.Compare(a.Age, b.Age) })
	samples = recent(samples)

	var summary Summary
	var total share
	byAge := map[int]share{}
	for _, s := range samples {
		summary.Requests += int64(s.Requests)
		summary.Errors += int64(s.Errors)
		summary.Unanswered += int64(s.Unanswered)
		total = total.plus(s)
		byAge[s.Age] = byAge[s.Age].plus(s)
	}

	failingIntervals := 0
	for _, interval := range byAge {
		if interval.isHigh() {
			failingIntervals++
		}
	}
	summary.Failing = total.isHigh() && failingIntervals >= minFailingIntervals && !hasRecovered(byAge)
	return summary
}

// hasRecovered reports whether enough requests were served since the last interval with a failure.
func hasRecovered(byAge map[int]share) bool {
	var requests int64
	for i, age := range slices.Sorted(maps.Keys(byAge)) {
		if byAge[age].failures > 0 {
			return i >= recoveredIntervals && requests >= recoveredRequests
		}
		requests += byAge[age].requests
	}
	return true
}

type share struct{ failures, requests int64 }

func (s share) plus(sample Sample) share {
	return share{failures: s.failures + sample.failures(), requests: s.requests + int64(sample.Requests)}
}

func (s share) isHigh() bool { return s.failures > 0 && 100*s.failures >= failingPercent*s.requests }

// recent takes samples that are ordered newest first, and returns those by which a route is judged.
func recent(samples []Sample) []Sample {
	var requests int64
	for i, s := range samples {
		if requests >= minRequests && s.Age >= minIntervals && s.Age > samples[i-1].Age {
			return samples[:i]
		}
		requests += int64(s.Requests)
	}
	return samples
}
