// Package metrics serves the daemon's figures as Prometheus reads them. Names, units and labels follow its conventions; a label's
// values are hosts, services or words of our own, never containers, of which there may be any number over time.
//
// Each host tells of itself, and of the cluster what it sees: so an alert fires also if only one host is asked.
package metrics

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/overview"
	"github.com/minictl/minictl/dnsd"
)

// Config is where the figures come from.
type Config struct {
	Version string
	Commit  string
	Engine  Engine
	Look    func(context.Context) overview.View
	Term    func() uint64                  // of the cluster's decisions; grows by one with each election
	DNS     func() map[dnsd.Outcome]uint64 // without those that Engine's queries count beside
	Dropped func() uint64                  // frames in which containers gave themselves out as others
	Counts  *Counts
}

// Engine has figures of its own.
type Engine interface{ Metrics() []api.Metric }

// Handler serves GET /metrics and nothing else.
func Handler(cfg Config) http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(collector{cfg}, cfg.Counts, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(r, promhttp.HandlerOpts{}))
	return mux
}

// desc describes a metric with its labels' names.
func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("minictl_"+name, help, labels, nil)
}

var (
	buildInfo = desc("build_info", "1, with the version of this daemon.", "version", "commit")

	hostUp      = desc("host_up", "1 while a host of the cluster is heard, 0 while it is down.", "host")
	hostHeard   = desc("host_last_heard_timestamp_seconds", "When a host was last known to be up.", "host")
	leaderHeard = desc("leader_last_heard_timestamp_seconds", "When this host heard another one lead last.")
	elections   = desc("elections_total", "Elections of a leader so far, as this host knows of them.")
	behind      = desc("decisions_behind", "By how many decisions of the cluster a host is behind.", "host")

	findings = desc("findings", "What is wrong in the cluster, as cluster status lists it.", "severity")
	wanted   = desc("service_replicas_wanted", "Replicas that a service is to have.", "service")
	running  = desc("service_replicas_running", "Replicas of a service that run, or are done.", "service")

	containers = desc("containers", "Containers of this host by their state.", "state")
	health     = desc("containers_health", "Running containers of this host that have a health check, by what it says.", "health")
	diskFree   = desc("disk_free_bytes", "What is free of the disk that has images, containers and volumes.")
	diskSize   = desc("disk_size_bytes", "How large that disk is.")

	answers  = desc("dns_answers_total", "Queries of this host's containers that were answered, by who knew the answer.", "from")
	drops    = desc("guard_drops_total", "Packets of containers that were dropped at their ports, by the reason.", "reason")
	failures = desc("dns_errors_total", "Queries of this host's containers that failed, by the reason.", "reason")
)

// The values of labels that are always there, so that a rate begins at zero.
func states() []string {
	return []string{"created", "running", "paused", "restarting", "exited", "dead"}
}
func healths() []string { return []string{"starting", "healthy", "unhealthy"} }
func severities() []string {
	return []string{api.SeverityError, api.SeverityWarning, api.SeverityNote}
}

func reasons() map[dnsd.Outcome]string {
	return map[dnsd.Outcome]string{
		dnsd.Refused: "too_many", dnsd.Alone: "no_upstream", dnsd.Silent: "upstream_silent", dnsd.Malformed: "malformed",
	}
}

// patience is how long a scrape may wait for other hosts.
const patience = 5 * time.Second

// collector asks for everything at each scrape.
type collector struct{ Config }

// Describe implements prometheus.Collector. The engine's own metrics are not known beforehand.
func (c collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), labels...)
	}
	gauge(buildInfo, 1, c.Version, c.Commit)
	counter(elections, c.Term())
	counter(drops, c.Dropped(), "forged_source")
	c.dns(counter, c.own(out))

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	v := c.Look(ctx)
	n := map[string]int{}
	for _, f := range v.Findings {
		n[f.Severity]++
	}

	for _, s := range severities() {
		gauge(findings, float64(n[s]), s)
	}

	for _, s := range v.Services {
		gauge(wanted, float64(s.Wanted), s.Name)
		gauge(running, float64(s.Running+s.Completed), s.Name)
	}

	if t := v.Status.LastContact; !t.IsZero() {
		gauge(leaderHeard, stamp(t))
	}

	for _, h := range v.Hosts {
		up := 0.
		if h.Up() {
			up = 1
		}
		gauge(hostUp, up, h.Name)
		if !h.Heard.IsZero() {
			gauge(hostHeard, stamp(h.Heard), h.Name)
		}
		if h.Behind != nil {
			gauge(behind, float64(*h.Behind), h.Name)
		}
		if h.ID == v.Status.Self && h.Facts != nil {
			self(*h.Facts, gauge)
		}
	}
}

func stamp(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

// self is what a host tells of its own.
func self(f overview.Facts, gauge func(d *prometheus.Desc, v float64, labels ...string)) {
	in, checked := map[string]int{}, map[string]int{}
	for _, c := range f.Containers {
		in[c.State]++
		checked[c.Health]++
	}
	for _, s := range states() {
		gauge(containers, float64(in[s]), s)
	}
	for _, h := range healths() {
		gauge(health, float64(checked[h]), h)
	}
	gauge(diskFree, float64(f.Disk.Free))
	gauge(diskSize, float64(f.Disk.Size))
}

// own passes on the engine's figures, and gives the number of queries among them.
func (c collector) own(out chan<- prometheus.Metric) (queries uint64) {
	for _, m := range c.Engine.Metrics() {
		kind := prometheus.GaugeValue
		if m.Counter {
			kind = prometheus.CounterValue
		}
		for _, s := range m.Samples {
			if m.Name == "minictl_dns_queries_total" {
				queries = s.Value
			}
			var names, values []string
			if s.Label != "" {
				names, values = []string{s.Label}, []string{s.Of}
			}
			out <- prometheus.MustNewConstMetric(prometheus.NewDesc(m.Name, m.Help, names, nil), kind, float64(s.Value), values...)
		}
	}
	return queries
}

// dns tells apart what the engine counts together: what is in no other group was a container's name.
func (c collector) dns(counter func(d *prometheus.Desc, v uint64, labels ...string), queries uint64) {
	n := c.DNS()
	for o, reason := range reasons() {
		counter(failures, n[o], reason)
	}
	var others uint64
	for _, k := range n {
		others += k
	}
	counter(answers, queries-min(queries, others), "containers")
	counter(answers, n[dnsd.Forwarded], "upstream")
	counter(answers, n[dnsd.Missing], "nobody")
}
