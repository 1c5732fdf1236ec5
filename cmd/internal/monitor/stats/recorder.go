package stats

import (
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

// minutesHeld is how many finished minutes a host keeps in memory. A manager that is down for longer gets a gap.
const minutesHeld = 60

// callMinutes asks a host for the samples of its finished minutes, starting at a minute by that host's clock.
var callMinutes = rpc.Call[minute, minutesResponse]{
	Name: "stats/minutes", Callers: rpc.Managers, Idempotent: true, MaxResponse: 2 * minutesHeld * minuteSlotSize,
}

type minutesResponse struct {
	Now    time.Time         `json:"now"`
	Frames map[minute][]byte `json:"frames"`
}

// Reading is a host's state at one moment.
type Reading struct {
	overview.Report // with Usage
	Routes          []wire.Counts
	LacksRoutes     bool                       // the proxy has not answered
	OOMKills        func(container string) int // since the start of a running container
}

// Recorder sums up this host's readings by the minute. The zero value is ready for use.
type Recorder struct {
	mu       sync.Mutex
	current  minute
	readings int               // in the current minute
	sums     frame             // the current minute's samples: one for the host, each service and each route
	finished map[minute][]byte // the encoded samples of past minutes

	// The counters of the previous reading, or nil. The first reading only sets them, because proxies and containers
	// outlive a daemon that crashes, so their counters need not start at zero.
	routes     map[string]wire.Counts
	oomKills   map[string]int // by container ID
	routesRead time.Time
}

// Record takes a reading.
func (r *Recorder) Record(now time.Time, reading Reading) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(now)
	r.readings++

	host := r.sums.of(subject{kind: api.StatsHost}) // the manager knows its name
	host.gauges[cpu].observe(float64(reading.CPU.Used))
	host.gauges[memory].observe(percentUsed(reading.Memory))
	host.gauges[disk].observe(percentUsed(reading.UsableDisk()))

	r.recordServices(reading)
	r.recordOOMKills(reading)
	if now.Sub(r.routesRead) > time.Minute {
		r.routes = nil // the requests since then would make a false peak
	}
	if !reading.LacksRoutes {
		r.recordRoutes(reading.Routes)
		r.routesRead = now
	}
}

func (g *gauge) observe(value float64) { *g = gauge{sum: g.sum + value, peak: max(g.peak, value)} }

func percentUsed(c overview.Capacity) float64 {
	return 100 * float64(c.Size-min(c.Free, c.Size)) / float64(max(c.Size, 1))
}

func (r *Recorder) recordServices(reading Reading) {
	loads := map[string]overview.Load{}
	for _, c := range reading.Containers {
		service, _ := c.Replica()
		if usage, isMeasured := reading.Usage[c.ID]; isMeasured && service != "" {
			loads[service] = loads[service].Plus(overview.Load{Usage: usage})
		}
	}
	for service, load := range loads {
		s := r.sums.of(subject{api.StatsService, service})
		s.gauges[cpu].observe(100 * load.Cores)
		s.gauges[memory].observe(float64(load.Memory))
	}
}

func (r *Recorder) recordOOMKills(reading Reading) {
	counts := map[string]int{}
	for _, c := range reading.Containers {
		service, _ := c.Replica()
		if service == "" {
			continue
		}

		before := r.oomKills[c.ID]
		counts[c.ID] = max(before, reading.OOMKills(c.ID))
		if c.OOMKilled {
			// The container has exited, and its counter is gone. MaxInt makes this kill count only once.
			counts[c.ID] = math.MaxInt
		}
		if r.oomKills != nil && counts[c.ID] > before {
			r.sums.of(subject{api.StatsService, service}).oomKills++
		}
	}
	r.oomKills = counts
}

// recordRoutes adds the increase of the proxy's counters since the previous reading.
func (r *Recorder) recordRoutes(all []wire.Counts) {
	const class5xx = 5

	latest := map[string]wire.Counts{}
	for _, now := range all {
		r.sums.of(anyRoute) // creates the sample that shows that the proxy has answered
		before := r.routes[now.Route]
		latest[now.Route] = wire.Counts{Route: now.Route, Requests: now.Requests, Times: now.Times}
		if hasDecreased(before.Requests, now.Requests) || hasDecreased(before.Times, now.Times) {
			before = wire.Counts{} // the proxy has restarted
		}
		if r.routes == nil || (maps.Equal(before.Requests, now.Requests) && maps.Equal(before.Times, now.Times)) {
			continue
		}

		s := r.sums.of(subject{api.StatsRoute, now.Route})
		for class, count := range now.Requests {
			s.gauges[requests].sum += float64(count - before.Requests[class])
		}
		s.gauges[serverErrors].sum += float64(now.Requests[class5xx] - before.Requests[class5xx])
		for bucket := range s.times {
			s.times[bucket] += now.Times[bucket] - before.Times[bucket]
		}
	}
	r.routes = latest
}

func hasDecreased(before, now map[int]uint64) bool {
	for key, count := range before {
		if now[key] < count {
			return true
		}
	}
	return false
}

// advance finishes the current minute if it is over.
func (r *Recorder) advance(now time.Time) {
	if r.current == minuteOf(now) {
		return
	}

	// A route's values are totals for the minute. The other subjects' values are averaged over the readings.
	for _, s := range r.sums {
		for i := range s.gauges {
			if g := &s.gauges[i]; s.kind == api.StatsRoute {
				g.peak = g.sum
			} else {
				g.sum /= float64(r.readings)
			}
		}
	}
	if r.finished == nil {
		r.finished = map[minute][]byte{}
	}
	if r.readings > 0 {
		r.finished[r.current] = r.sums.encode(minuteSlotSize)
	}

	r.current = minuteOf(now)
	r.readings = 0
	r.sums = frame{}
	// Drop the minutes that are too old, and those that lie in the future because the clock was set back.
	maps.DeleteFunc(r.finished, func(at minute, _ []byte) bool { return at < r.current-minutesHeld || at >= r.current })
}

// Handler serves the managers' collectors.
func (r *Recorder) Handler() rpc.Handler {
	return callMinutes.Handle(func(_ context.Context, since minute) (minutesResponse, error) {
		return r.minutesSince(since, time.Now()), nil
	})
}

func (r *Recorder) minutesSince(since minute, now time.Time) minutesResponse {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.advance(now)

	frames := maps.Clone(r.finished)
	maps.DeleteFunc(frames, func(at minute, _ []byte) bool { return at < since })
	return minutesResponse{Now: now, Frames: frames}
}
