// Package stats keeps a week of the cluster's CPU, memory and disk usage, and of its routes' requests.
//
// Each host's [Recorder] aggregates its readings by the minute, and holds the last hour in memory. Each manager's
// [Collector] fetches these minutes and merges them into its [Archive], two files of fixed size. So a query asks no
// other host, and a dead host's history remains available.
package stats

import (
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// The positions of a subject's gauges, as in api.StatsKind.Metrics.
const (
	cpu, memory, disk                   = 0, 1, 2
	requests, serverErrors, median, p95 = 0, 1, 2, 3

	maxGauges = 4
)

// minute counts from the Unix epoch.
type minute int64

func minuteOf(t time.Time) minute { return minute(t.Unix() / 60) }

func (m minute) time() time.Time { return time.Unix(int64(m)*60, 0).UTC() }

// subject identifies a measured host, service or route.
type subject struct {
	kind api.StatsKind
	name string
}

// anyRoute is a placeholder that has an empty sample in each minute in which an HTTP proxy has reported its counters.
// It distinguishes a minute without requests from a minute without measurements.
var anyRoute = subject{kind: api.StatsRoute}

// gauge is one metric over some minutes.
type gauge struct {
	sum  float64 // of the minutes' means
	peak float64
}

// sample holds one subject's measurements over one or more minutes.
type sample struct {
	subject
	minutes  uint64 // in which it was measured
	gauges   [maxGauges]gauge
	oomKills uint64
	times    *traffic.Histogram // the response times; only for a route
	end      minute             // of the last of its minutes; only a query sets it
}

// addLater adds the sample of other minutes.
func (s *sample) addLater(other *sample) {
	s.minutes += other.minutes
	for i, g := range other.gauges {
		s.gauges[i] = gauge{sum: s.gauges[i].sum + g.sum, peak: max(s.gauges[i].peak, g.peak)}
	}
	s.addCounts(other)
}

// addHost adds another host's sample of the same minute. The hosts' peaks within that minute count as simultaneous.
func (s *sample) addHost(other *sample) {
	s.minutes = 1
	for i, g := range other.gauges {
		s.gauges[i] = gauge{sum: s.gauges[i].sum + g.sum, peak: s.gauges[i].peak + g.peak}
	}
	s.addCounts(other)

	if s.kind == api.StatsRoute {
		// Percentiles cannot be added up, so they are computed again from the merged histogram.
		s.gauges[median] = gauge{peak: s.percentile(median)}
		s.gauges[p95] = gauge{peak: s.percentile(p95)}
	}
}

func (s *sample) addCounts(other *sample) {
	s.oomKills += other.oomKills
	if s.kind == api.StatsRoute {
		s.times.Add(other.times)
	}
}

func (s *sample) percentile(position int) float64 {
	share := 0.5
	if position == p95 {
		share = 0.95
	}
	return s.times.Quantile(share).Seconds()
}

// mean returns a gauge's mean over a period. recorded is the number of its minutes in which a proxy answered.
// A route without requests has no sample, and counts as zero. A host or a service without a sample was not there.
func (s *sample) mean(position int, recorded uint64) (value float64, isKnown bool) {
	switch {
	case s.kind != api.StatsRoute:
		return s.gauges[position].sum / float64(max(s.minutes, 1)), s.minutes > 0
	case position == median || position == p95:
		return s.percentile(position), s.gauges[position].peak > 0
	}
	return s.gauges[position].sum / float64(max(recorded, 1)), recorded > 0
}

// frame has the samples of one period.
type frame map[subject]*sample

// of returns a subject's sample, and adds an empty one if the frame has none.
func (f frame) of(key subject) *sample {
	s := f[key]
	if s != nil {
		return s
	}

	key.name = strings.Clone(key.name) // it may be part of a whole decoded frame
	s = &sample{subject: key}
	if key.kind == api.StatsRoute {
		s.times = &traffic.Histogram{}
	}
	f[key] = s
	return s
}
