// Package overview assembles one host's view of the cluster: its hosts, what they run and what is wrong. It polls the
// hosts every minute and on demand, so it still knows what a host was running after that host dies.
//
// It reports the problems that need no probing: hosts that are down, unhealthy containers, missing replicas and full
// disks. Deeper diagnoses come in through Config.Found.
//
// A worker's view has only its own report and the members' liveness. In a manager's view, a worker's report is untrusted.
package overview

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/runtime/wait"
)

// Report is a host's description of itself.
type Report struct {
	Disk       Capacity          `json:"disk"` // of the data root
	Memory     Capacity          `json:"memory"`
	CPU        CPU               `json:"cpu,omitzero"`
	Warnings   []api.HostWarning `json:"warnings,omitempty"`   // from info
	UnsafeRunc string            `json:"unsafeRunc,omitempty"` // the version of runc, if that has known escapes
	Containers []Container       `json:"containers,omitempty"`
	Proxy      Proxy             `json:"proxy,omitzero"`

	DiskHealth DiskHealth `json:"diskHealth,omitzero"`
	DiskUsers  DiskUsers  `json:"diskUsers,omitzero"` // only while the disk is nearly full

	Traffic map[string][]traffic.Sample `json:"traffic,omitempty"` // the recent requests, by the route's Host+Path
	// FailedChecks has the last result of each route whose check keeps failing, likewise.
	FailedChecks map[string]api.ProbeResult `json:"failedChecks,omitempty"`
	// HungReplicas are the IDs of the containers, on any host, that this host's proxy avoids because they answer nothing.
	HungReplicas []string `json:"hungReplicas,omitempty"`

	FastPath *fastpath.State      `json:"fastPath,omitempty"` // nil while it is off
	Dropped  []api.DroppedService `json:"dropped,omitempty"`
	// RunInDocker names the projects that minictl adopt has moved, and that the host's Docker runs again.
	RunInDocker []string `json:"runInDocker,omitempty"`
	// HalfAdopted names the projects whose move from Docker, or back, was interrupted.
	HalfAdopted []string `json:"halfAdopted,omitempty"`

	Paths map[string]api.Path `json:"paths,omitempty"` // to the other hosts, by node ID
	Usage map[string]Usage    `json:"usage,omitempty"` // of the replicas and one-offs, by container ID; only on request

	StackDisks *StackDisks `json:"stackDisks,omitempty"` // only on request, and nil until they have been measured
}

// Proxy says whether a host should answer on ports 80 and 443, and whether it does.
type Proxy struct {
	Wanted   bool   `json:"wanted,omitempty"`
	Running  bool   `json:"running,omitempty"`
	Starting bool   `json:"starting,omitempty"`
	Error    string `json:"error,omitempty"`
}

// Capacity is the size and free space of a disk or of memory, in bytes. A Size of 0 means unknown.
type Capacity struct {
	Free uint64 `json:"free"`
	Size uint64 `json:"size"`
}

// Used returns the used percentage.
func (r Capacity) Used() int {
	if r.Size == 0 || r.Free > r.Size {
		return 0
	}
	return int(100 - r.Free*100/r.Size)
}

// String returns the size in human-readable form.
func (r Capacity) String() string { return bytes(r.Size) }

// Container is one container of a host.
type Container struct {
	ID        string     `json:"id"`
	Name      string     `json:"name"`
	Image     string     `json:"image"`
	State     string     `json:"state"`            // as in the Docker API
	Health    string     `json:"health,omitempty"` // as in the Docker API; empty without a health check
	Since     time.Time  `json:"since,omitzero"`   // when it entered State, or became unhealthy
	Restarts  int        `json:"restarts,omitempty"`
	ExitCode  int        `json:"exitCode,omitempty"`
	Why       string     `json:"why,omitempty"` // the runtime's error or the health check's output
	OOMKilled bool       `json:"oomKilled,omitempty"`
	Ports     []string   `json:"ports,omitempty"`
	Networks  []Endpoint `json:"networks,omitempty"`
	Volumes   []string   `json:"volumes,omitempty"` // names
	Task      string     `json:"task,omitempty"`    // a replica's full name, as in web.1.TASK
	Stack     string     `json:"stack,omitempty"`
}

// Replica returns the service that the container belongs to, and its slot there: a number, or a node ID. Both are empty for a
// container of no service.
func (c Container) Replica() (service, slot string) {
	if object.TaskOf(c.Task) == "" {
		return "", ""
	}

	parts := strings.Split(c.Task, ".")
	return parts[0], parts[1]
}

// minPrefix is the shortest ID prefix that is matched. A shorter one is more likely a mistyped name.
const minPrefix = 6

// named reports whether ref is the container's name or a prefix of its ID.
func (c Container) named(ref string) bool {
	return strings.TrimPrefix(ref, "/") == c.Name || len(ref) >= minPrefix && strings.HasPrefix(c.ID, ref)
}

// Endpoint is a container's attachment to a network.
type Endpoint struct {
	Network string     `json:"network"` // ID
	Name    string     `json:"name"`    // of the network
	Address netip.Addr `json:"address,omitzero"`
}

// Host is a member with its last report.
type Host struct {
	api.ClusterNodeStatus
	Worker bool      // it lacks a manager's rights
	Relays bool      // it is one of those that carry containers' packets between others
	Report *Report   // nil if it has never reported
	Heard  time.Time // when it was last known to be up; zero: not since this daemon started
	Silent string    // why Report is stale or missing although the host is up
	// OnlyDaemon is set for a host that is down, while its containers are taken to go on.
	OnlyDaemon bool

	missed missedReports
}

// Up reports whether the host is reachable.
func (h Host) Up() bool { return h.Status == statusReady }

// Containers returns the containers in the host's last report.
func (h Host) Containers() []Container {
	if h.Report == nil {
		return nil
	}
	return h.Report.Containers
}

// Witness reports whether the host only votes and runs no containers.
func (h Host) Witness() bool { return strings.HasPrefix(h.Role, "witness") }

// View is a snapshot of the cluster.
type View struct {
	At       time.Time
	Status   api.ClusterStatus
	Hosts    []Host
	Services []Service
	Routes   []api.RouteStatus // without the hosts that answer
	DNS      api.DNSStatus
	Volumes  []Volume
	// Directories tie replicas to the sources of their bind mounts.
	Directories []api.Binding
	Copies      []api.VolumeCopyStatus
	Releases    map[string]api.Release     // the last of each stack
	Policies    map[string]api.StackPolicy // by stack
	Networks    []network.Summary          // those that this host knows
	Findings    []api.Finding              // the worst first
	Verdict     string                     // one line

	StackUsage map[string]api.StackUsage // by stack; only in a View from Watch

	measured    bool              // the services have their Load
	switching   string            // see Config.Switching
	checkOutput map[string]string // see removeCheckOutput
}

// Self returns the name of the host that took the snapshot.
func (v View) Self() string {
	for _, h := range v.Hosts {
		if h.ID == v.Status.Self {
			return h.Name
		}
	}
	return ""
}

// Worst returns the highest severity among the findings, or "" if there are only notes.
func (v View) Worst() string {
	for _, f := range v.Findings {
		if f.IsProblem() {
			return f.Severity
		}
	}
	return ""
}

// Cluster provides the cluster-wide state.
type Cluster interface {
	ClusterStatus(ctx context.Context) (api.ClusterStatus, error)
	BriefStatus(ctx context.Context) api.ClusterStatus // contacts nobody
	NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error)
}

// Services counts the services' replicas, and knows where their data is.
type Services interface {
	Tally(ctx context.Context) ([]servicestatus.Service, error)
	BindingList(ctx context.Context, services []string) ([]api.Binding, error)
	Storages(ctx context.Context) ([]*object.Storage, error)
}

// Config is what an Overview needs.
type Config struct {
	Cluster  Cluster
	Services Services // nil on a witness
	// Copies sums up the copies of each named volume. It may be nil.
	Copies func(ctx context.Context) ([]api.VolumeCopyStatus, error)
	// Routes returns the routes as they are stored, and contacts nobody. It may be nil.
	Routes func(ctx context.Context) ([]api.RouteStatus, error)
	// DNS describes the routes' DNS records, and contacts nobody. It may be nil.
	DNS func(ctx context.Context) (api.DNSStatus, error)
	// Stacks returns the stacks with their releases. It may be nil.
	Stacks func(ctx context.Context) ([]*object.Stack, error)
	// Policies returns the stacks' policies. It may be nil.
	Policies func(ctx context.Context) (map[string]object.Policy, error)
	// Workers returns the IDs of the members that are workers. It may be nil.
	Workers func() []string
	// Relays returns the IDs of the members that carry containers' packets between others. It may be nil.
	Relays func() []string
	// DaemonDown reports whether a member lacks only its daemon. It may be nil.
	DaemonDown func(node string) bool
	// Ask fetches the Report of a member, which may be this host. It is nil on a witness.
	Ask func(ctx context.Context, node string, r Request) (Report, error)
	// ScaleTimeout lengthens a timeout if some members are far away. It may be nil.
	ScaleTimeout func(onLAN time.Duration) time.Duration
	// Tail fetches the last n lines of a task's output from its host.
	Tail func(ctx context.Context, task string, n int) string
	// Changed receives a value when a host joins, leaves or dies.
	Changed <-chan struct{}
	// Alerts returns the findings about alerts, and contacts nobody. It may be nil.
	Alerts func(ctx context.Context) []api.Finding
	// Backups is like Alerts, for off-site backups.
	Backups func(ctx context.Context) []api.Finding
	// Starts returns when the problems in the managers' shared history began, by api.Finding.Key. It may be nil.
	Starts func() map[string]time.Time
	// Revision returns the revision of this host's copy of the cluster's state. It may be nil.
	Revision func(ctx context.Context) store.Revision
	// Switching describes this host's switch to another release while that is under way, and is otherwise "". It may be nil.
	Switching func() string
	// Found returns findings from other sources. It may be nil.
	Found func(ctx context.Context) []api.Finding
}

const (
	statusReady  = "Ready"
	maxAge       = 2 * time.Second        // of a cached View
	pollInterval = time.Minute            // between background refreshes
	pollAge      = 10 * time.Second       // of the reports that those accept; every manager polls every host
	askTimeout   = 500 * time.Millisecond // for the hosts' reports
)

// Overview builds Views and caches the last one.
type Overview struct {
	cfg Config

	mu   sync.Mutex // held during a refresh, so concurrent callers share its result
	last View
	// lastRevision is the revision that last is known to include.
	lastRevision store.Revision

	hosts map[string]Host      // by node ID
	since map[string]time.Time // when each fault was first seen; zero if it predates the first View
}

// New returns an Overview with an empty cache.
func New(cfg Config) *Overview { return &Overview{cfg: cfg, hosts: map[string]Host{}} }

// Run polls the hosts until ctx ends, so that a recent report exists of any host that dies, and faults are dated.
//
// When the members change, it asks only those that have come up. All managers notice a change at the same moment.
func (o *Overview) Run(ctx context.Context) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()

	for due := everyHost; ; {
		hosts := o.poll(ctx, due)

		select {
		case <-tick.C:
			due = everyHost
			tick.Reset(wait.Stretch(pollInterval, hosts))
		case <-o.cfg.Changed:
			due = func(was Host) bool { return was.Report == nil || !was.Up() }
			o.settle(ctx, hosts)
		case <-ctx.Done():
			return
		}
	}
}

// settle lets a change of the members pass, in a large cluster. A join is several changes, and all managers would ask the new host
// while it is busiest.
func (o *Overview) settle(ctx context.Context, hosts int) {
	pause := wait.Stretch(time.Second, hosts) - time.Second
	if pause == 0 {
		return
	}

	wait.Sleep(ctx, pause/2+rand.N(pause))
	select {
	case <-o.cfg.Changed:
	default:
	}
}

func everyHost(Host) bool { return true }

// poll refreshes the reports that are due, and returns the number of hosts.
func (o *Overview) poll(ctx context.Context, due func(was Host) bool) int {
	o.mu.Lock()
	defer o.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, 5*o.askTime())
	defer cancel()

	v, _ := o.gather(ctx, o.cfg.Cluster.BriefStatus(ctx), Request{MaxAge: pollAge}, due)
	o.date(findFaults(v), v.At)
	o.last = View{} // it may be outdated now
	return len(v.Hosts)
}

// Look returns a view that is at most maxAge old, and includes every change of the cluster's state, so a user sees the
// effect of the command before. It ignores the cancellation of ctx, because other callers may be waiting for the same refresh.
func (o *Overview) Look(ctx context.Context) View {
	return o.look(context.WithoutCancel(ctx), Request{})
}

// Watch is Look with the services' Load and the StackUsage, which the hosts send to no other caller.
func (o *Overview) Watch(ctx context.Context) View {
	return o.look(context.WithoutCancel(ctx), Request{Usage: true})
}

// Health implements server.OverviewBackend.
func (o *Overview) Health(ctx context.Context) (string, []api.Finding) {
	v := o.Look(ctx)
	findings := o.withLogs(ctx, v.Findings)
	v.addCheckOutput(findings)
	return v.Verdict, findings
}

// Everywhere implements server.OverviewBackend.
func (o *Overview) Everywhere(ctx context.Context) []api.ClusterContainer {
	var out []api.ClusterContainer
	for _, h := range o.Look(ctx).Hosts {
		for _, c := range h.Containers() {
			r := api.ClusterContainer{
				Host: h.Name, HostDown: !h.Up(), ID: c.ID, Name: c.Name, Image: c.Image, State: c.State, Health: c.Health, Since: c.Since,
				Restarts: c.Restarts, ExitCode: c.ExitCode, Ports: c.Ports,
			}
			for _, e := range c.Networks {
				r.Networks = append(r.Networks, e.Name)
			}
			out = append(out, r)
		}
	}
	return out
}

// Elsewhere implements server.OverviewBackend.
func (o *Overview) Elsewhere(ctx context.Context, ref string) []string {
	var out []string
	v := o.Look(ctx)
	for _, h := range v.Hosts {
		if h.ID == v.Status.Self {
			continue
		}
		hasContainer := slices.ContainsFunc(h.Containers(), func(c Container) bool { return c.named(ref) })
		hasReplica := slices.ContainsFunc(v.Services, func(s Service) bool { return s.hasReplica(h.Name, ref) })
		if hasContainer || hasReplica {
			out = append(out, h.Name)
		}
	}
	return out
}

func (o *Overview) look(ctx context.Context, r Request) View {
	needed := o.revision(ctx) // changes during the wait for the lock need not be included

	o.mu.Lock()
	defer o.mu.Unlock()
	isCurrent := !o.last.At.IsZero() && time.Since(o.last.At) < maxAge && o.lastRevision >= needed
	if isCurrent && (o.last.measured || !r.Usage) {
		return o.last
	}

	o.lastRevision = o.revision(ctx)
	o.last = o.judge(ctx, r, o.cfg.Found)
	return o.last
}

func (o *Overview) revision(ctx context.Context) store.Revision {
	if o.cfg.Revision == nil {
		return 0
	}
	return o.cfg.Revision(ctx)
}

// judge makes a new view. found may be nil. o.mu must be held.
func (o *Overview) judge(ctx context.Context, r Request, found func(context.Context) []api.Finding) View {
	ctx, cancel := context.WithTimeout(ctx, 4*o.askTime()+o.patience(r))
	defer cancel()

	status, err := o.cfg.Cluster.ClusterStatus(ctx)
	v, problems := o.gather(ctx, status, r, everyHost)
	if v.measured = r.Usage; v.measured {
		addLoads(v.Services, v.Hosts)
		v.StackUsage = sumStackUsage(v)
	}

	problems = append(failure(err), problems...)
	if found != nil {
		problems = append(problems, found(ctx)...)
	}
	return o.conclude(v, problems)
}

// conclude gives a view its findings and its verdict. problems are those that the view itself does not show. o.mu must be held.
func (o *Overview) conclude(v View, problems []api.Finding) View {
	if v.Status.Standing != "" || v.switching != "" { // each failure would only say so again
		problems = nil
	}

	faults := findFaults(v)
	o.date(faults, v.At)
	v.Findings = combine(v.withPreviewsAsNotes(faults), v.withPreviewsAsNotes(problems))
	v.blameReleases()
	v.Verdict = verdict(v)

	v.At = time.Now()
	return v
}

// gather returns a view that is yet to be judged, and what went wrong in making it.
func (o *Overview) gather(ctx context.Context, status api.ClusterStatus, r Request, due func(was Host) bool) (View, []api.Finding) {
	v := View{Status: status, Hosts: o.ask(ctx, status, r, due)}
	if o.cfg.Switching != nil {
		v.switching = o.cfg.Switching()
	}

	var problems []api.Finding
	var err error
	if v.OnWorker() {
		problems = append(problems, seeManagers(v.Hosts))
	} else if o.cfg.Services != nil {
		v.Services, err = readServices(ctx, o.cfg.Services)
		problems = append(problems, failure(err)...)
		v.Volumes, v.Directories, err = readVolumes(ctx, o.cfg.Services, v.Hosts)
		problems = append(problems, failure(err)...)
		v.Copies, err = o.readCopies(ctx)
		problems = append(problems, failure(err)...)
		v.Routes, err = o.readRoutes(ctx, status)
		problems = append(problems, failure(err)...)
		v.DNS, err = o.readDNS(ctx, status)
		problems = append(problems, failure(err)...)
		v.Policies = o.readPolicies(ctx)
		v.Releases, err = o.readReleases(ctx)
		problems = append(problems, failure(err)...)
	}

	if o.cfg.Backups != nil {
		problems = append(problems, o.cfg.Backups(ctx)...)
	}
	if o.cfg.Alerts != nil {
		problems = append(problems, o.cfg.Alerts(ctx)...)
	}

	v.checkOutput = removeCheckOutput(&v)
	v.Networks, err = o.cfg.Cluster.NetworkList(ctx, nil)
	v.At = time.Now()
	return v, append(problems, failure(err)...)
}

// failure returns the finding for an error, if any. A missing leader has its own.
func failure(err error) []api.Finding {
	if err == nil || errdefs.IsUnavailable(err) {
		return nil
	}
	return []api.Finding{problem.StatusIncomplete.New("", api.Finding{Cause: sentence(apierror.Sentence(err))})}
}

func (o *Overview) askTime() time.Duration {
	if o.cfg.ScaleTimeout == nil {
		return askTimeout
	}
	return o.cfg.ScaleTimeout(askTimeout)
}

// patience is how long the hosts may take for their reports. o.mu must be held.
func (o *Overview) patience(r Request) time.Duration {
	switch {
	case r.Fresh: // the last report would bring back what has been cured
		return 6 * o.askTime()
	case r.patient:
		return 6 * o.askTime()
	case o.isAnyReportMissing(): // a host that is only slow must get to answer
		return 3 * o.askTime()
	case r.Usage:
		return 2 * o.askTime()
	}
	return o.askTime()
}

// ask fetches the reports of the live hosts that are due, concurrently. The other hosts keep their last report. A worker asks
// only itself.
func (o *Overview) ask(ctx context.Context, status api.ClusterStatus, r Request, due func(was Host) bool) []Host {
	ctx, cancel := context.WithTimeout(ctx, o.patience(r))
	defer cancel()

	workers, relays := idsOf(o.cfg.Workers), idsOf(o.cfg.Relays)
	nodes, onWorker := status.Nodes, slices.Contains(workers, status.Self)
	if len(nodes) == 0 { // the status query failed; keep the cached reports
		return nil
	}

	out := make([]Host, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		h := o.hosts[n.ID]
		h.ClusterNodeStatus, h.Silent, h.Worker = n, "", slices.Contains(workers, n.ID)
		h.Relays, h.OnlyDaemon = slices.Contains(relays, n.ID), !h.Up() && o.cfg.DaemonDown != nil && o.cfg.DaemonDown(n.ID)
		h.Version = untrusted.Line(h.Version)

		other := n.ID != status.Self
		if other && onWorker {
			h.Report = nil // from before a demotion
		}

		if !h.Up() {
			h.missed = missedReports{}
		}

		out[i] = h
		if !h.Up() {
			continue
		}

		out[i].Heard = time.Now()
		if h.Witness() || other && onWorker || o.cfg.Ask == nil {
			continue
		}

		if was := o.hosts[n.ID]; !due(was) {
			out[i].Silent = was.Silent
			continue
		}

		wg.Go(func() {
			f, err := o.cfg.Ask(ctx, n.ID, r)
			if other && h.Worker {
				f = f.fromWorker(nodes)
			}
			if err != nil {
				out[i].Silent = untrusted.Line(apierror.Sentence(err))
				out[i].missed.add(time.Now())
				return
			}
			out[i].missed = missedReports{}
			out[i].Report = &f
		})
	}
	wg.Wait()

	o.hosts = map[string]Host{}
	for _, h := range out {
		o.hosts[h.ID] = h
	}
	slices.SortFunc(out, func(a, b Host) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// idsOf calls a function that may be nil.
func idsOf(members func() []string) []string {
	if members == nil {
		return nil
	}
	return members()
}

// date sets each fault's Since to the earliest known time, and forgets the faults that have ended.
func (o *Overview) date(faults []api.Finding, now time.Time) {
	first := o.since == nil
	before := o.since
	o.since = map[string]time.Time{}
	var recorded map[string]time.Time
	if o.cfg.Starts != nil {
		recorded = o.cfg.Starts()
	}

	for i, f := range faults {
		key := f.Key()
		at, known := before[key]
		start, isRecorded := recorded[key]
		switch {
		case !known && isRecorded && start.Before(now): // the manager that sends the alerts looks more often
			at = start
		case !known && first: // its start is unknown
		case !known:
			at = now
		}
		o.since[key] = at
		if f.Since.IsZero() || !at.IsZero() && at.Before(f.Since) {
			faults[i].Since = at
		}
	}
}
