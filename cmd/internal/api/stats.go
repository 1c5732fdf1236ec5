package api

import (
	"time"
)

// StatsKept is how long the managers keep resource usage statistics.
const StatsKept = 7 * 24 * time.Hour

// StatsRequest is the query of GET /cluster/stats.
type StatsRequest struct {
	Since   time.Time // by default an hour before Until
	Until   time.Time // by default now
	Service string    // only that service and its routes
	// Series asks for the values over time, of the few subjects with the highest peaks.
	Series bool
}

// Stats is the use of resources over a period.
type Stats struct {
	Since, Until time.Time
	Step         time.Duration // between the values of a series, which begins at Since
	Subjects     []StatsSubject
	Events       []StatsEvent // the oldest first
	Warning      string       `json:",omitempty"`
}

// StatsKind says what was measured.
type StatsKind string

// The kinds of subjects.
const (
	StatsHost    StatsKind = "host"
	StatsService StatsKind = "service"
	StatsRoute   StatsKind = "route"
)

// The keys of StatsSubject.Metrics.
const (
	MetricCPU      = "CPU"      // in percent: of all cores for a host, and of one core for a service
	MetricMemory   = "Memory"   // in percent for a host, and in bytes for a service
	MetricDisk     = "Disk"     // in percent
	MetricRequests = "Requests" // per minute
	MetricErrors   = "Errors"   // responses with a 5xx status, per minute
	MetricMedian   = "Median"   // of the times until the response header, in seconds
	MetricP95      = "P95"      // their 95th percentile
)

// Metrics returns the metrics that subjects of this kind have. Their order is part of the on-disk format.
func (k StatsKind) Metrics() []string {
	switch k {
	case StatsHost:
		return []string{MetricCPU, MetricMemory, MetricDisk}
	case StatsService:
		return []string{MetricCPU, MetricMemory}
	}
	return []string{MetricRequests, MetricErrors, MetricMedian, MetricP95}
}

// StatsSubject is a host, a service with all its replicas, or a route on all proxies.
type StatsSubject struct {
	Kind    StatsKind
	Name    string
	Until   time.Time // the end of its last measurement
	Metrics map[string]StatsMetric
}

// StatsMetric summarizes one metric. For a percentile, Mean covers all requests, and Peak is the worst minute's value.
type StatsMetric struct {
	Mean, Peak float32
	PeakAt     time.Time `json:",omitzero"`
	// Means and Peaks have a value for each step, or null where nothing was measured.
	Means, Peaks []*float32 `json:",omitempty"`
}

// EventExit is the StatsEvent.Kind of a ReplicaExit.
const EventExit = "exit"

// StatsEvent is something that may explain a change in the metrics.
type StatsEvent struct {
	Kind string // release (a stack was deployed), oom (out-of-memory kills), exit (of a replica) or problem
	Time time.Time
	End  time.Time `json:",omitzero"` // of a problem, or of a period with kills or exits
	Text string
	// Replica is set for an exit, as in web.1.
	Replica string `json:",omitempty"`
}
