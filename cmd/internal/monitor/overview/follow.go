package overview

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/runtime/wait"
)

// CallNotice tells a Follower that the caller's problems have changed. It carries nothing else, so a worker may make it.
var CallNotice = rpc.Call[Notice, struct{}]{Name: "overview/notice", Callers: rpc.Members, Idempotent: true}

// Notice is the request of CallNotice.
type Notice struct {
	Probes bool `json:"probes,omitempty"` // the findings of doctor's background probes have changed too
}

// checkInterval is how often each host checks its own report, and how often a Follower asks a host that has a problem.
const checkInterval = 10 * time.Second

// Notifier watches this host's own problems, and tells the manager that follows the cluster when they change.
type Notifier struct {
	Report   func(ctx context.Context, r Request) (Report, error)
	Probed   func() []string // identifies what this host's background probes have found
	Follower func() (node string)
	Notify   func(ctx context.Context, node string, n Notice) error
}

// Run checks this host until ctx ends.
func (n Notifier) Run(ctx context.Context) {
	var toldFollower, toldSymptoms, toldProbed string
	for range wait.Every(ctx, checkInterval) {
		follower := n.Follower()
		if follower != toldFollower {
			toldFollower, toldSymptoms, toldProbed = follower, "", ""
		}

		checkCtx, cancel := context.WithTimeout(ctx, checkInterval)
		report, err := n.Report(checkCtx, Request{})
		symptoms := report.symptoms(time.Now())
		probed := strings.Join(n.Probed(), "\n")

		hasNews := err == nil && follower != "" && (symptoms != toldSymptoms || probed != toldProbed)
		if hasNews && n.Notify(checkCtx, follower, Notice{Probes: probed != toldProbed}) == nil {
			toldSymptoms, toldProbed = symptoms, probed
		}
		cancel()
	}
}

// symptoms identifies all in a report that may be a problem, alone or together with other hosts' reports. It is "" for a sound host.
func (f *Report) symptoms(now time.Time) string {
	var keys []string
	host := Host{ClusterNodeStatus: api.ClusterNodeStatus{Status: statusReady}, Report: f}
	for _, finding := range findFaults(View{At: now, Hosts: []Host{host}}) {
		if finding.IsProblem() {
			keys = append(keys, finding.Key())
		}
	}
	for node, path := range f.Paths {
		if path.Down {
			keys = append(keys, "path/"+node)
		}
	}
	for _, stack := range f.RunInDocker { // only a manager knows whether the stack still exists
		keys = append(keys, "docker/"+stack)
	}
	if f.hasSuspectTraffic() {
		keys = append(keys, "traffic")
	}

	slices.Sort(keys)
	return strings.Join(keys, "\n")
}

// hasSuspectTraffic reports whether the host's proxy has seen something that takes all hosts' current reports to judge.
func (f *Report) hasSuspectTraffic() bool {
	if len(f.HungReplicas)+len(f.FailedChecks) > 0 {
		return true
	}
	for _, samples := range f.Traffic {
		if slices.ContainsFunc(samples, traffic.Sample.IsSuspect) {
			return true
		}
	}
	return false
}

// Follower makes a View every few seconds, at no cost to a sound cluster's network. It reads what this host knows anyway, and asks only
// the hosts that have a problem or have sent a Notice.
type Follower struct {
	mu            sync.Mutex
	noticed       map[string]bool // by node ID
	probesChanged bool

	// The remaining fields belong to the caller of Look.
	lookedAt          time.Time
	troubled          int       // hosts with symptoms
	troubledAt        time.Time // when those were last asked
	hasSuspectTraffic bool
	allAskedAt        time.Time
	probed            []api.Finding
	probedAt          time.Time
	probesDue         int // how often Config.Found is still to be called for the last change
}

// Note records a Notice from a host.
func (f *Follower) Note(node string, n Notice) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.noticed == nil {
		f.noticed = map[string]bool{}
	}
	f.noticed[node] = true
	f.probesChanged = f.probesChanged || n.Probes
}

func (f *Follower) takeNotices() (noticed map[string]bool, probesChanged bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	noticed, probesChanged = f.noticed, f.probesChanged
	f.noticed, f.probesChanged = nil, false
	return noticed, probesChanged
}

// Look returns the present view, and the keys of the findings that only Config.Found has. It must not be called concurrently.
func (f *Follower) Look(ctx context.Context, o *Overview) (v View, onlyProbed map[string]bool) {
	noticed, probesChanged := f.takeNotices()
	now := time.Now()
	missedNotices := now.Sub(f.lookedAt) > 2*checkInterval // another manager has been the follower
	f.lookedAt = now

	askTroubled := now.Sub(f.troubledAt).Round(time.Second) >= wait.Stretch(checkInterval, f.troubled)
	if askTroubled {
		f.troubledAt = now
	}

	// A route is judged by the sum of all hosts' requests, which must be of the same moment.
	sumTraffic := f.hasSuspectTraffic && now.Sub(f.allAskedAt).Round(time.Second) >= checkInterval
	request := Request{MaxAge: checkInterval} // each host's Notifier has made such a report
	if sumTraffic {
		f.allAskedAt = now
		request = Request{patient: true}
	}
	due := func(was Host) bool {
		return missedNotices || sumTraffic || noticed[was.ID] || !was.Up() || askTroubled && was.isTroubled(now)
	}

	o.mu.Lock()
	defer o.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, 4*o.askTime()+o.patience(request))
	defer cancel()

	v, failures := o.gather(ctx, o.cfg.Cluster.BriefStatus(ctx), request, due)
	f.noteTroubles(v)

	f.refreshProbed(ctx, o.cfg.Found, len(v.Hosts), missedNotices || probesChanged)
	onlyProbed = map[string]bool{}
	for _, finding := range f.probed {
		onlyProbed[finding.Key()] = true
	}
	if len(onlyProbed) > 0 {
		for _, finding := range findFaults(v) {
			delete(onlyProbed, finding.Key())
		}
	}
	return o.conclude(v, append(failures, f.probed...)), onlyProbed
}

// noteTroubles keeps what decides which hosts the next Look asks.
func (f *Follower) noteTroubles(v View) {
	f.troubled = 0
	f.hasSuspectTraffic = false
	for _, h := range v.Hosts {
		if h.Up() && h.isTroubled(v.At) {
			f.troubled++
		}
		if h.Up() && h.Report != nil && h.Report.hasSuspectTraffic() {
			f.hasSuspectTraffic = true
		}
	}
}

// refreshProbed calls found, which asks every host, only after a change or while it has problems to report.
func (f *Follower) refreshProbed(ctx context.Context, found func(context.Context) []api.Finding, hosts int, hasChanged bool) {
	if hasChanged {
		f.probesDue = 2 // found leaves out a host that answers late
	}

	isUnsettled := f.probesDue > 0 || slices.ContainsFunc(f.probed, api.Finding.IsProblem)
	isOld := time.Since(f.probedAt) >= wait.Stretch(checkInterval, hosts)
	if found != nil && isUnsettled && isOld {
		f.probed = found(ctx)
		f.probedAt = time.Now()
		f.probesDue = max(f.probesDue-1, 0)
	}
}

// IsHeard reports whether the host is up, and has answered when it was last asked for its report.
func (h Host) IsHeard() bool { return h.Up() && (h.Witness() || h.Report != nil && h.Silent == "") }

func (h Host) isTroubled(now time.Time) bool {
	return !h.IsHeard() || h.Report != nil && h.Report.symptoms(now) != ""
}
