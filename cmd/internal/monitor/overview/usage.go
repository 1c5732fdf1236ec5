package overview

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/runtime/wait"
)

// Usage is what containers take of their hosts, counted as docker stats does.
type Usage struct {
	Cores  float64 `json:"cores"`
	Memory uint64  `json:"memory"` // in bytes
}

// Load is the Usage of a service's replicas on all hosts.
type Load struct {
	Usage
	Counted, Uncounted int // running containers; a host that is slow to answer measures none
}

// Plus returns the sum of two loads.
func (l Load) Plus(o Load) Load {
	return Load{Usage{l.Cores + o.Cores, l.Memory + o.Memory}, l.Counted + o.Counted, l.Uncounted + o.Uncounted}
}

// addLoads sums each service's Usage. A host counts only for the services that have a replica there, whatever it reports.
func addLoads(services []Service, hosts []Host) {
	named := map[string]*Service{}
	for i := range services {
		named[services[i].Name] = &services[i]
	}

	for _, h := range hosts {
		for _, c := range h.Containers() {
			name, _ := c.Replica()
			s := named[name]
			if s == nil || !c.Running() || !h.Up() && !h.OnlyDaemon ||
				!slices.ContainsFunc(s.Replicas, func(r servicestatus.Replica) bool { return r.Host == h.Name }) {
				continue
			}

			if u, measured := h.Report.Usage[c.ID]; measured && h.Up() && h.Silent == "" {
				s.Load = s.Load.Plus(Load{Usage: u, Counted: 1})
			} else {
				s.Load.Uncounted++
			}
		}
	}
}

// Stats is the engine's source of a container's counters.
type Stats func(ctx context.Context, ref string, stream, oneShot bool, send func(container.StatsResponse) error) error

// Processor time is averaged between two readings. The first look at the page has to
// make do with two in quick succession.
const (
	usageWindow = 4 * time.Second // the shortest time, so that the page does not flicker
	usageStale  = time.Minute     // the longest
	usageGlance = 100 * time.Millisecond
)

// usageMeter measures the replicas of this host, and the stacks' other containers.
type usageMeter struct {
	at       time.Time
	counters map[string]counter // by container ID
	last     map[string]Usage
}

// counter is the processor time that a container had used.
type counter struct {
	at   time.Time
	used uint64 // in nanoseconds
}

func (m *usageMeter) read(ctx context.Context, stats Stats, containers []Container) map[string]Usage {
	isNew := func(c Container) bool {
		_, isMeasured := m.last[c.ID]
		return c.isMetered() && !isMeasured
	}

	switch age := time.Since(m.at); {
	case age < usageWindow && !slices.ContainsFunc(containers, isNew):
		return m.last
	case age > usageStale:
		m.take(ctx, stats, containers)
		wait.Sleep(ctx, usageGlance)
	}

	m.take(ctx, stats, containers)
	return m.last
}

func (m *usageMeter) take(ctx context.Context, stats Stats, containers []Container) {
	next := usageMeter{at: time.Now(), counters: map[string]counter{}, last: map[string]Usage{}}
	for _, c := range containers {
		if !c.isMetered() {
			continue
		}

		_ = stats(ctx, c.ID, false, true, func(s container.StatsResponse) error { // it fails if the container has gone meanwhile
			now, was := counter{time.Now(), s.CPUStats.CPUUsage.TotalUsage}, m.counters[c.ID]
			if was.at.IsZero() || was.used > now.used { // it has started since
				was = counter{at: c.Since}
			}

			cores := float64(now.used-was.used) / float64(max(now.at.Sub(was.at), usageGlance))
			next.counters[c.ID], next.last[c.ID] = now, Usage{cores, workingSet(s.MemoryStats)}
			return nil
		})
	}
	*m = next
}

func (c Container) isMetered() bool { return c.Running() && (c.Task != "" || c.Stack != "") }

// workingSet leaves out the cache that the kernel would give up first.
func workingSet(m container.MemoryStats) uint64 {
	idle, v1 := m.Stats["total_inactive_file"]
	if !v1 {
		idle = m.Stats["inactive_file"]
	}
	return m.Usage - min(idle, m.Usage)
}
