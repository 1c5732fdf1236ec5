package alert

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// Grace periods: how long a problem may last unreported, if a successful upgrade, deploy or backup can also cause it.
const (
	restartGrace = 40 * time.Second // a daemon restarts, or a replica does during a deploy
	outageGrace  = time.Minute      // the proxies hold visitors' requests for so long
	calmGrace    = 3 * time.Minute  // the status still counts the crashes of a replica that has come up
	startGrace   = 10 * time.Minute // an image is pulled, a program starts, a first certificate is ordered
	// stopGrace outlasts a nightly "stop, copy, start" of a database. Visitors' errors meanwhile are reported without it.
	stopGrace = 30 * time.Minute
)

// Observe converts a view into the input of package plan. onlyProbed is the second result of overview.Follower.Look.
func Observe(v overview.View, onlyProbed map[string]bool) plan.Observation {
	o := plan.Observation{
		Observer:   v.Self(),
		Leaderless: slices.ContainsFunc(v.Findings, problem.NoLeader.Is) || v.Status.StoreError != "",
		Partial:    slices.ContainsFunc(v.Findings, problem.StatusIncomplete.Is),
	}
	for _, h := range v.Hosts {
		if !h.IsHeard() {
			o.Unheard = append(o.Unheard, h.Name)
			o.LacksReports = o.LacksReports || h.Up()
		}
	}

	byKey := map[string]api.Finding{}
	for _, f := range v.Findings {
		byKey[f.Key()] = f
	}
	for _, f := range v.Findings {
		if !f.IsProblem() {
			continue
		}

		p := plan.Problem{Finding: f, Identity: identity(f), Grace: grace(v, f), Probed: onlyProbed[f.Key()]}
		p.ExplainedBy = causeOf(f, byKey)
		if p.ExplainedBy == p.Identity {
			continue
		}
		p.Tentative = isOfAwaitedHost(v, f) || isOfAwaitedHost(v, byKey[f.ExplainedBy])
		if p.Probed {
			p.Grace = restartGrace // a probe's finding outlives its cause until the next survey
		}
		describeImpact(v, &p)
		o.Problems = append(o.Problems, p)
	}
	return o
}

const (
	maxSites  = 5
	maxReason = 300 // bytes
	// recentRelease is how long messages name a release as a likely cause. A nightly job fails only the next night.
	recentRelease = 24 * time.Hour
)

// describeImpact adds the cause, the release and the sites to the problem of a service or a route.
func describeImpact(v overview.View, p *plan.Problem) {
	if !isOfReplicas(p.Finding) && !problem.IsAny(p.Finding, problem.RouteFailing, problem.JobFailed, problem.JobLate) {
		return
	}
	p.Reason = untrusted.Clip(untrusted.Flat(p.Cause), maxReason)
	if release := v.Releases[p.Stack]; v.At.Sub(release.Time) < recentRelease && p.ExplainedBy == "" {
		p.Release = release.Number
	}

	isDown := func(s overview.Service) bool { return s.Name == p.Service && s.Serving == 0 }
	p.Outage = isOfReplicas(p.Finding) && slices.ContainsFunc(v.Services, isDown)
	if p.Outage {
		p.Sites = untrusted.First(sitesOf(v, p.Service), maxSites)
	}
}

// sitesOf names the routes by which visitors reach a service.
func sitesOf(v overview.View, service string) (names []string) {
	for _, route := range v.Routes {
		if route.Service == service && route.Port != 0 && route.Shadowed == "" && !route.Maintenance {
			names = append(names, route.Name())
		}
	}
	return names
}

// isOfAwaitedHost reports whether a finding says that a host is down, while the cluster still waits for that host.
func isOfAwaitedHost(v overview.View, f api.Finding) bool {
	isAwaited := slices.ContainsFunc(v.Hosts, func(h overview.Host) bool { return h.Awaited && h.Name == f.Subject })
	return isAwaited && problem.IsAny(f, problem.HostDown, problem.WitnessDown)
}

// causeOf returns the identity of the problem that explains a finding, or "". A failing route never counts as explained
// by a service's problem: the outage deserves its own message, without waiting for the service's grace period.
func causeOf(f api.Finding, byKey map[string]api.Finding) string {
	cause, hasCause := byKey[f.ExplainedBy]
	if !hasCause || problem.RouteFailing.Is(f) && cause.Service != "" {
		return ""
	}
	return identity(cause)
}

// identity is the finding's key, except that all troubles of one service's replicas are one problem. A replica that keeps crashing
// would otherwise be reported as missing and as failing, by turns.
func identity(f api.Finding) string {
	if isOfReplicas(f) {
		return "replicas/" + f.Service
	}
	return f.Key()
}

func isOfReplicas(f api.Finding) bool {
	return f.Service != "" && problem.IsAny(f, problem.ReplicaMissing, problem.ServiceLost, problem.ReplicaLost, problem.ReplicaStopped,
		problem.ReplicaUnhealthy, problem.RouteUnanswered, problem.CrashLoop, problem.OutOfMemory, problem.UpdateStalled)
}

// grace returns how long a problem may last, if ordinary work can account for it. Otherwise it returns 0.
func grace(v overview.View, f api.Finding) time.Duration {
	isDaemonOnly := func(h overview.Host) bool { return h.OnlyDaemon && h.Name == f.Subject }
	service := slices.IndexFunc(v.Services, func(s overview.Service) bool { return s.Name == f.Service })

	switch {
	case problem.IsAny(f, problem.HostDown, problem.WitnessDown) && slices.ContainsFunc(v.Hosts, isDaemonOnly):
		return restartGrace
	case problem.IsAny(f, problem.Switching, problem.MissedSwitch): // the latter may be about to switch
		return restartGrace
	case problem.ReplicaStopped.Is(f):
		return stopGrace
	case problem.NoCertificate.Is(f) && f.Severity == api.SeverityWarning: // the first order has not failed
		return startGrace
	case problem.VolumeUnprotected.Is(f) && len(f.DownHosts) == 0: // a copy is due after a restore, or for a new host
		return startGrace
	case service >= 0 && len(f.DownHosts) == 0 && awaitsData(v, v.Services[service]):
		return startGrace
	case service >= 0 && len(f.DownHosts) == 0:
		return serviceGrace(v, v.Services[service], f)
	}
	return 0
}

// awaitsData reports whether a user is moving or restoring the data of a service, or of its stack.
func awaitsData(v overview.View, s overview.Service) bool {
	return slices.ContainsFunc(v.Services, func(other overview.Service) bool {
		isRelated := other.Name == s.Name || (s.Stack != "" && other.Stack == s.Stack)
		return isRelated && slices.ContainsFunc(other.Replicas, servicestatus.Replica.IsResuming)
	})
}

func serviceGrace(v overview.View, s overview.Service, f api.Finding) time.Duration {
	release := v.Releases[s.Stack]
	isDeploying := release.State == api.ReleaseDeploying
	isChanging := isDeploying || s.Update != "" || v.At.Sub(s.Updated).Abs() < startGrace
	hasFailed := s.Paused || release.State == api.ReleaseRollingBack
	hasSetback := slices.ContainsFunc(s.Replicas, func(r servicestatus.Replica) bool { return r.Missing() && !r.OnItsWay() })

	switch {
	case !isChanging || hasFailed:
		return 0
	case isDeploying && release.Number == 1: // nothing has served yet
		return startGrace
	case s.Update != "" && s.Serving == 0 && len(sitesOf(v, s.Name)) > 0:
		return outageGrace
	case s.Update != "" && s.Serving == 0 && (hasSetback || len(s.Ports)+len(s.HostPorts) > 0): // clients notice at once
		return restartGrace
	case problem.ReplicaMissing.Is(f) && !s.HasAllReplicas() && !hasSetback:
		return startGrace + s.StopGrace
	case problem.CrashLoop.Is(f) && s.HasAllReplicas() && !s.InProject: // it may have crashed only until its database was up
		return calmGrace
	case isDeploying:
		return restartGrace
	}
	return 0
}
