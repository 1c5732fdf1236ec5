package clusterrouter

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// StatusRouter has the handlers that report on the whole cluster. They change nothing.
type StatusRouter struct {
	Backend    StatusBackend
	Membership router.Membership
	Doctor     DoctorBackend   // optional
	Overview   OverviewBackend // optional
	Copies     CopyReporter    // optional
	Jobs       JobReporter     // required if Copies is set
	Edge       EdgeReporter    // optional
	DNS        DNSReporter     // optional
}

// StatusBackend reports on the cluster's members and quorum.
type StatusBackend interface {
	ClusterStatus(ctx context.Context) (api.ClusterStatus, error)
}

// DoctorBackend diagnoses connectivity between hosts and containers.
type DoctorBackend interface {
	// Examine runs the checks now.
	Examine(ctx context.Context, req api.DoctorRequest) (api.DoctorReport, error)
	// Findings returns the unresolved problems that the hosts' background checks have found.
	Findings(ctx context.Context) []api.Finding
	// FirewalledPorts evaluates the hosts' own firewalls.
	FirewalledPorts(ctx context.Context, check api.FirewallCheck) ([]api.FirewalledPort, error)
}

// OverviewBackend reports on all hosts at once.
type OverviewBackend interface {
	// Health returns a one-line summary of the cluster's health, and the problems behind it.
	Health(ctx context.Context) (verdict string, findings []api.Finding)
	// HostRisks says what each host's failure would interrupt.
	HostRisks(ctx context.Context) []api.HostRisk
	// Everywhere returns the containers of all hosts.
	Everywhere(ctx context.Context) []api.ClusterContainer
	// StackUsage returns what each stack takes of all hosts.
	StackUsage(ctx context.Context) []api.StackUsage
}

// CopyReporter sums up the snapshots of volumes, which the API calls copies.
type CopyReporter interface {
	VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error)
	UncopiedPaths(ctx context.Context) ([]string, error)
}

// JobReporter reports on the services that run on a schedule.
type JobReporter interface {
	// JobList lists the scheduled jobs.
	JobList(ctx context.Context) ([]api.ScheduledJob, error)
}

// EdgeReporter reports on the HTTPS proxies: the names that they serve, and their settings.
type EdgeReporter interface {
	// RouteNames lists the names that the proxies serve, without asking other hosts.
	RouteNames(ctx context.Context) ([]string, error)
	EdgeSettings(ctx context.Context) (api.EdgeSettings, error)
}

// DNSReporter describes the routes' DNS records.
type DNSReporter interface {
	DNSStatus(ctx context.Context) (api.DNSStatus, error)
}

// Routes returns the routes with their handlers.
func (rt *StatusRouter) Routes() []router.Route {
	routes := []router.Route{
		router.Handle(endpoint.ClusterStatus, rt.clusterStatus),
		router.Handle(endpoint.ClusterContainers, rt.clusterContainers),
		router.Handle(endpoint.ClusterUsage, rt.clusterUsage),
	}
	doctorRoutes := []router.Route{
		router.Handle(endpoint.ClusterDoctor, rt.clusterDoctor),
		router.Handle(endpoint.ClusterFindings, rt.clusterFindings),
		router.Handle(endpoint.ClusterFirewall, rt.clusterFirewall),
	}
	if rt.Doctor == nil {
		router.Disable(doctorRoutes, "this host does not look after the others")
	}
	return append(routes, doctorRoutes...)
}

// clusterStatus adds what the optional back ends know to the status of the members.
func (rt *StatusRouter) clusterStatus(r *router.Request, _ api.None) (api.ClusterStatus, error) {
	ctx := r.Context()
	status, err := rt.Backend.ClusterStatus(ctx)
	if err != nil {
		return status, err
	}
	status.Nodes = router.OrEmpty(status.Nodes)
	status.Summary = router.OrEmpty(status.Summary)

	switch {
	case rt.Overview != nil:
		status.Verdict, status.Findings = rt.Overview.Health(ctx)
		status.Risks = rt.Overview.HostRisks(ctx)
	case rt.Doctor != nil:
		status.Findings = rt.Doctor.Findings(ctx)
	}

	isManager := rt.Membership.CheckManager(ctx) == nil
	if isManager && rt.Copies != nil {
		status.Copies, _ = rt.Copies.VolumeCopyStatus(ctx) // the findings have the error
		status.UncopiedPaths, _ = rt.Copies.UncopiedPaths(ctx)
		status.Jobs, _ = rt.Jobs.JobList(ctx)
	}
	if isManager && rt.Edge != nil {
		status.Routes, _ = rt.Edge.RouteNames(ctx)
		status.Edge, _ = rt.Edge.EdgeSettings(ctx)
	}
	if isManager && rt.DNS != nil {
		dns, _ := rt.DNS.DNSStatus(ctx) // the findings have the error
		status.DNS = dns.Domains
	}
	return status, nil
}

func (rt *StatusRouter) clusterContainers(r *router.Request, _ api.None) ([]api.ClusterContainer, error) {
	if rt.Overview == nil {
		return nil, apierror.Unsupported("this host runs no containers, and knows of none")
	}
	return router.OrEmpty(rt.Overview.Everywhere(r.Context())), nil
}

func (rt *StatusRouter) clusterUsage(r *router.Request, _ api.None) ([]api.StackUsage, error) {
	if rt.Overview == nil {
		return nil, apierror.Unsupported("this host runs no containers, and knows of none")
	}
	return router.OrEmpty(rt.Overview.StackUsage(r.Context())), nil
}

func (rt *StatusRouter) clusterDoctor(r *router.Request, req api.DoctorRequest) (api.DoctorReport, error) {
	report, err := rt.Doctor.Examine(r.Context(), req)
	report.Steps = router.OrEmpty(report.Steps)
	report.Findings = router.OrEmpty(report.Findings)
	return report, err
}

func (rt *StatusRouter) clusterFirewall(r *router.Request, check api.FirewallCheck) ([]api.FirewalledPort, error) {
	ports, err := rt.Doctor.FirewalledPorts(r.Context(), check)
	return router.OrEmpty(ports), err
}

func (rt *StatusRouter) clusterFindings(r *router.Request, _ api.None) ([]api.Finding, error) {
	return router.OrEmpty(rt.Doctor.Findings(r.Context())), nil
}
