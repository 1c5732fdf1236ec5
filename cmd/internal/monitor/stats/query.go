package stats

import (
	"cmp"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// A subject is a host, a service or an HTTP route. The archive's files (rings) have a slot for each minute or half
// hour. A slot holds a frame, which has one sample for each subject. The variables named recorded count the minutes in
// which an HTTP proxy has reported. A route's means are taken over these minutes.

const (
	// maxSteps is about as many values as a chart has room for.
	maxSteps = 360
	// maxSeries is how many lines of one chart a reader can tell apart.
	maxSeries = 6
	maxEvents = 500
)

// period is the minutes that a query reads, in whole steps.
type period struct{ from, to, step minute }

// periodOf clamps a request's period to the archive's range, and chooses the step between a chart's values.
func periodOf(req api.StatsRequest, now time.Time) (period, error) {
	until := cmp.Or(req.Until, now)
	since := cmp.Or(req.Since, until.Add(-time.Hour))
	p := period{from: max(minuteOf(since), minuteOf(now.Add(-api.StatsKept))), to: min(minuteOf(until), minuteOf(now))}
	if p.from >= p.to {
		return p, apierror.Invalid("the period must include a whole minute of the last 7 days")
	}

	p.step = (p.to-p.from-1)/maxSteps + 1
	// Samples older than about a day exist only by the half hour.
	if mayBeThinned := minuteOf(now)-p.from > minutesKept-halfHour; mayBeThinned {
		p.step = halfHour
		p.to = min((p.to+halfHour-1)/halfHour*halfHour, minuteOf(now))
	}
	p.from -= p.from % p.step // so that a chart does not change its shape with each minute
	return p, nil
}

// query returns the stats of the subjects that are wanted, with the OOM kills as the only events.
func (a *Archive) query(p period, withSeries bool, isWanted func(subject) bool) (result api.Stats, err error) {
	err = a.use(func(r rings) error {
		result = r.summarize(p, isWanted)
		if withSeries {
			r.addSeries(p, result.Subjects)
		}
		return nil
	})
	return result, err
}

// summarize returns each wanted subject's means and peaks over the whole period, and the OOM kills.
func (r rings) summarize(p period, isWanted func(subject) bool) api.Stats {
	result := api.Stats{Since: p.from.time(), Until: p.to.time(), Step: time.Duration(p.step) * time.Minute}
	totals := frame{}
	peakAt := map[*gauge]time.Time{}
	var recorded uint64

	r.scan(p.from, p.to, func(stored slot) {
		recorded += stored.recorded
		decode(stored.frame, func(s *sample) {
			// anyRoute is no real route. Its empty sample only shows that a proxy has reported.
			if s.subject == anyRoute || !isWanted(s.subject) {
				return
			}
			total := totals.of(s.subject)
			for i, g := range s.gauges {
				if g.peak > total.gauges[i].peak {
					peakAt[&total.gauges[i]] = stored.start.time()
				}
			}
			total.addLater(s)
			total.end = stored.end
			if s.oomKills > 0 {
				result.Events = addKill(result.Events, s.name, stored)
			}
		})
	})

	for _, total := range totals {
		metrics := map[string]api.StatsMetric{}
		for i, name := range total.kind.Metrics() {
			if mean, isKnown := total.mean(i, recorded); isKnown {
				metrics[name] = api.StatsMetric{Mean: float32(mean), Peak: float32(total.gauges[i].peak), PeakAt: peakAt[&total.gauges[i]]}
			}
		}
		result.Subjects = append(result.Subjects, api.StatsSubject{Kind: total.kind, Name: total.name, Until: total.end.time(), Metrics: metrics})
	}
	slices.SortFunc(result.Subjects, func(a, b api.StatsSubject) int {
		return cmp.Or(cmp.Compare(slices.Index(kinds, a.Kind), slices.Index(kinds, b.Kind)), cmp.Compare(a.Name, b.Name))
	})
	return result
}

// addKill adds an event for a service's OOM kill, or extends the service's previous event if that is recent.
func addKill(events []api.StatsEvent, service string, during slot) []api.StatsEvent {
	const mergeWindow = 10 * time.Minute
	kill := api.StatsEvent{Kind: "oom", Time: during.start.time(), End: during.end.time(), Text: killText(service)}
	for i, earlier := range slices.Backward(events) {
		if earlier.Text == kill.Text && kill.Time.Sub(earlier.End) < mergeWindow {
			events[i].End = kill.End
			return events
		}
	}
	return newest(append(events, kill))
}

func newest(events []api.StatsEvent) []api.StatsEvent { return events[max(0, len(events)-maxEvents):] }

// series is one line of a chart.
type series struct {
	api.StatsSubject
	position int // the metric's index in Kind.Metrics()
}

// chooseSeries returns, for each metric, the subjects with the highest peaks, and the hosts that stopped reporting
// before until.
func chooseSeries(subjects []api.StatsSubject, until time.Time) (chosen []series) {
	for _, kind := range kinds {
		ofKind := slices.DeleteFunc(slices.Clone(subjects), func(s api.StatsSubject) bool { return s.Kind != kind })
		for position, name := range kind.Metrics() {
			slices.SortStableFunc(ofKind, func(a, b api.StatsSubject) int { return cmp.Compare(b.Metrics[name].Peak, a.Metrics[name].Peak) })
			for rank, s := range ofKind {
				if rank < maxSeries || (kind == api.StatsHost && s.Until.Before(until)) {
					chosen = append(chosen, series{s, position})
				}
			}
		}
	}
	return chosen
}

// addSeries fills in Means and Peaks for the subjects that chooseSeries selects. It reads the period a second time,
// because the series of all subjects would not fit into memory.
func (r rings) addSeries(p period, subjects []api.StatsSubject) {
	if len(subjects) == 0 {
		return
	}
	latest := slices.MaxFunc(subjects, func(a, b api.StatsSubject) int { return a.Until.Compare(b.Until) })
	chosen := chooseSeries(subjects, latest.Until)
	for start := p.from; start < p.to; start += p.step {
		sum := frame{}
		for _, line := range chosen {
			sum.of(subject{line.Kind, line.Name})
		}

		var recorded uint64
		r.scan(start, min(start+p.step, p.to), func(stored slot) {
			recorded += stored.recorded
			decode(stored.frame, func(s *sample) {
				if total := sum[s.subject]; total != nil {
					total.addLater(s)
				}
			})
		})
		for _, line := range chosen {
			line.extend(sum[subject{line.Kind, line.Name}], recorded)
		}
	}
}

// extend appends one step's mean and peak to the series, or nil if nothing was measured.
func (line series) extend(s *sample, recorded uint64) {
	var mean, peak *float32
	if value, isKnown := s.mean(line.position, recorded); isKnown {
		mean = new(float32(value))
		peak = new(float32(s.gauges[line.position].peak))
	}

	name := line.Kind.Metrics()[line.position]
	metric := line.Metrics[name]
	metric.Means = append(metric.Means, mean)
	metric.Peaks = append(metric.Peaks, peak)
	line.Metrics[name] = metric
}
