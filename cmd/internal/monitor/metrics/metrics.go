// Package metrics serves the daemon's metrics to Prometheus and follows its naming conventions. Label values are hosts,
// stacks, services, routes, named volumes or fixed words. They are never containers, whose number over time is unbounded.
//
// Each host exports its own state and its view of the cluster, so cluster alerts fire even if only one manager is scraped.
package metrics

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/dnsd"
)

// Config holds the sources of the metrics.
type Config struct {
	Version string
	Commit  string
	Engine  Engine
	Look    func(context.Context) overview.View
	Term    func() uint64                  // the Raft term
	DNS     func() map[dnsd.Outcome]uint64 // queries by outcome, except those for container names
	Dropped func() uint64                  // frames that containers sent with a spoofed source
	Counts  *Counts

	FirewallDrops func() (map[string]uint64, error)            // packets by reason
	RecordAges    func() map[string]time.Duration              // by host name
	Requests      func(context.Context) ([]wire.Counts, error) // of this host's proxy

	Stacks func(context.Context) (map[string]overview.StackShare, error) // of this host, by name
}

// Engine provides the metrics that the engine keeps itself.
type Engine interface{ Metrics() []api.Metric }

// Handler serves GET /metrics and nothing else.
func Handler(cfg Config) http.Handler {
	r := prometheus.NewRegistry()
	r.MustRegister(collector{cfg}, cfg.Counts, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(r, promhttp.HandlerOpts{}))
	return mux
}

// desc describes a metric with the given label names.
func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("minictl_"+name, help, labels, nil)
}

var (
	buildInfo = desc("build_info", "Always 1, labelled with the daemon's version.", "version", "commit")

	hostUp      = desc("host_up", "Whether a host of the cluster is reachable from this one.", "host")
	hostWorker  = desc("host_worker", "Whether a host of the cluster is a worker.", "host")
	hostHeard   = desc("host_last_heard_timestamp_seconds", "When a host was last known to be up.", "host")
	leaderHeard = desc("leader_last_heard_timestamp_seconds", "When this host last heard from the leader.")
	elections   = desc("elections_total", "Leader elections known to this host.")
	behind      = desc("decisions_behind", "Log entries by which a host's copy of the cluster's state lags.", "host")
	recordsAge  = desc("records_age_seconds", "Age of this host's oldest endpoint change that a live host has not acknowledged.", "host")

	pathUp        = desc("path_up", "Whether a host answers the probes of this one.", "host")
	pathEncrypted = desc("path_encrypted", "Whether containers' packets to a host are encrypted.", "host")
	pathRelayed   = desc("path_relayed", "Whether containers' packets to a host go through a relay.", "host")
	pathRoundTrip = desc("path_round_trip_seconds", "Median round trip of the recent probes to a host.", "host")
	pathLoss      = desc("path_loss_ratio", "Share of the recent probes to a host that were not answered.", "host")

	findings = desc("findings", "What cluster status lists: problems (error or warning), and notes.", "severity")
	problems = desc("problems", "What cluster status lists, by code. An explained problem follows from another.", "code", "severity", "explained")
	wanted   = desc("service_replicas_wanted", "Desired replicas of a service.", "service")
	running  = desc("service_replicas_running", "Replicas of a service that serve, or of a job that have completed.", "service")

	jobNext    = desc("job_next_timestamp_seconds", "When a scheduled job is due, or 0 if it is stopped.", "service")
	jobSuccess = desc("job_success_timestamp_seconds", "When a run of a scheduled job last succeeded, or 0.", "service")
	jobFailed  = desc("job_failed", "Whether the last run of a scheduled job has failed.", "service")
	jobHeld    = desc("job_held_up", "Whether a run of a scheduled job is stuck, or cannot start.", "service")

	copies     = desc("volume_copies", "Copies of a host's volume, on all hosts.", "volume", "host")
	copyTime   = desc("volume_copy_timestamp_seconds", "When a volume's newest copy was taken, or 0.", "volume", "host")
	copySize   = desc("volume_copy_size_bytes", "Size of the files in a volume's newest copy.", "volume", "host")
	copyLate   = desc("volume_copy_late", "Whether a volume's scheduled copy is overdue.", "volume", "host")
	copyFailed = desc("volume_copy_failed", "Whether the last scheduled attempt to copy a volume has failed.", "volume", "host")

	containers = desc("containers", "Containers on this host, by state.", "state")
	health     = desc("containers_health", "Running containers on this host with a health check, by status.", "health")
	diskFree   = desc("disk_free_bytes", "Free space on the file system of the data root.")
	diskSize   = desc("disk_size_bytes", "Size of the file system of the data root.")

	stackMemory   = desc("stack_memory_bytes", "Memory that a stack's containers use on this host.", "stack")
	stackCPU      = desc("stack_cpu_cores", "Cores that a stack's containers have kept busy on this host, in the last seconds.", "stack")
	stackDisk     = desc("stack_disk_bytes", "Disk space of a stack's data, logs and writable layers on this host.", "stack")
	stackComplete = desc("stack_usage_complete", "Whether this host has measured all of a stack's memory, cores and disk space.", "stack")

	answers       = desc("dns_answers_total", "Answered DNS queries on this host, by source: containers, upstream or nobody.", "from")
	failures      = desc("dns_errors_total", "Failed DNS queries of this host's containers, by reason.", "reason")
	drops         = desc("guard_drops_total", "Packets dropped at the bridge ports of containers, by reason.", "reason")
	firewallDrops = desc("firewall_drops_total", "Packets dropped by minictl's nftables rules, by reason.", "reason")
)

// These label values are always exported, so that their series start at zero.
func states() []string {
	return []string{"created", "running", "paused", "restarting", "exited", "dead"}
}
func healths() []string { return []string{"starting", "healthy", "unhealthy"} }
func severities() []string {
	return []string{api.SeverityError, api.SeverityWarning, api.SeverityNote}
}

func reasons() map[dnsd.Outcome]string {
	return map[dnsd.Outcome]string{
		dnsd.Refused: "too_many", dnsd.NoUpstream: "no_upstream", dnsd.Unanswered: "upstream_silent", dnsd.Malformed: "malformed",
	}
}

// scrapeTimeout bounds how long a scrape waits for other hosts.
const scrapeTimeout = 5 * time.Second

// collector reads all sources on each scrape.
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
	counter(drops, c.Dropped(), "forged_source")
	c.dns(counter, c.collectEngine(out))

	byReason, _ := c.FirewallDrops() // on failure, a gap in these series is better than a failed scrape
	for reason, n := range byReason {
		counter(firewallDrops, n, reason)
	}
	for host, age := range c.RecordAges() {
		gauge(recordsAge, age.Seconds(), host)
	}

	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	c.collectRequests(ctx, out)

	shares, _ := c.Stacks(ctx) // a gap, as above
	for stack, share := range shares {
		collectStack(stack, share, gauge)
	}

	v := c.Look(ctx)
	collectView(v, gauge)
	if !v.OnWorker() { // it knows the term only while it reaches a manager, and the jump would count as elections
		counter(elections, c.Term())
	}
}

// gaugeFunc exports one sample of a gauge.
type gaugeFunc func(d *prometheus.Desc, v float64, labels ...string)

// collectView exports this host's view of the cluster.
func collectView(v overview.View, gauge gaugeFunc) {
	collectFindings(v.Findings, gauge)

	for _, s := range v.Services {
		gauge(wanted, float64(s.Wanted), s.Name)
		gauge(running, float64(s.Serving+s.Completed), s.Name)
		if s.Schedule != nil {
			collectJob(*s.Schedule, gauge)
		}
	}

	for _, s := range v.Copies {
		collectCopies(s, gauge)
	}
	collectCertificates(v, gauge)
	collectFailingRoutes(v, gauge)

	if t := v.Status.LastContact; !t.IsZero() {
		gauge(leaderHeard, stamp(t))
	}

	for _, h := range v.Hosts {
		gauge(hostUp, number(h.Up()), h.Name)
		gauge(hostWorker, number(h.Worker), h.Name)
		if !h.Heard.IsZero() {
			gauge(hostHeard, stamp(h.Heard), h.Name)
		}
		if h.Behind != nil {
			gauge(behind, float64(*h.Behind), h.Name)
		}
		if h.Path != nil {
			collectPath(*h.Path, h.Name, gauge)
		}
		if h.ID == v.Status.Self && h.Report != nil {
			collectSelf(*h.Report, gauge)
		}
	}
}

// collectFindings counts the findings. Their subjects are no labels, since some are containers.
func collectFindings(all []api.Finding, gauge gaugeFunc) {
	bySeverity := map[string]int{}
	byLabels := map[[3]string]int{}
	for _, f := range all {
		bySeverity[f.Severity]++
		byLabels[[3]string{f.Code, f.Severity, strconv.FormatBool(f.ExplainedBy != "")}]++
	}

	for _, severity := range severities() {
		gauge(findings, float64(bySeverity[severity]), severity)
	}
	for labels, n := range byLabels {
		gauge(problems, float64(n), labels[:]...)
	}
}

// collectStack exports what a stack takes of this host. An incomplete figure is left out.
func collectStack(stack string, share overview.StackShare, gauge gaugeFunc) {
	if share.Uncounted == 0 {
		gauge(stackMemory, float64(share.Memory), stack)
		gauge(stackCPU, share.Cores, stack)
	}
	if !share.Disk.IsPartial {
		gauge(stackDisk, float64(share.Disk.Size), stack)
	}
	gauge(stackComplete, number(share.Uncounted == 0 && !share.Disk.IsPartial), stack)
}

// collectJob exports the state of a scheduled job.
func collectJob(j api.ScheduledJob, gauge gaugeFunc) {
	gauge(jobNext, max(0, stamp(j.Next)), j.Service)
	gauge(jobSuccess, max(0, stamp(j.Succeeded)), j.Service)
	gauge(jobFailed, number(j.Failed()), j.Service)
	gauge(jobHeld, number(j.Obstacle != ""), j.Service)
}

// collectCopies exports the state of a volume's copies.
func collectCopies(s api.VolumeCopyStatus, gauge gaugeFunc) {
	var taken, size float64
	if s.Newest != nil {
		taken, size = stamp(s.Newest.Time), float64(s.Newest.Size)
	}

	gauge(copies, float64(s.Count), s.Volume, s.Host)
	gauge(copyTime, taken, s.Volume, s.Host)
	gauge(copySize, size, s.Volume, s.Host)
	gauge(copyLate, number(s.Late), s.Volume, s.Host)
	gauge(copyFailed, number(s.Failure != ""), s.Volume, s.Host)
}

// collectPath exports the path from this host to another.
func collectPath(p api.Path, host string, gauge gaugeFunc) {
	gauge(pathUp, number(!p.Down), host)
	gauge(pathEncrypted, number(p.Encrypted), host)
	gauge(pathRelayed, number(p.Relay != ""), host)
	gauge(pathLoss, p.Loss, host)
	if p.RoundTrip > 0 {
		gauge(pathRoundTrip, p.RoundTrip.Seconds(), host)
	}
}

func number(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func stamp(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

// collectSelf exports this host's own report.
func collectSelf(f overview.Report, gauge gaugeFunc) {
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

	if f.Proxy.Wanted {
		gauge(proxyUp, number(f.Proxy.Running))
	}
}

// collectEngine exports the engine's metrics and returns the total of DNS queries among them.
func (c collector) collectEngine(out chan<- prometheus.Metric) (queries uint64) {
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

// dns exports the queries by outcome. Those without a recorded outcome were for container names.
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
