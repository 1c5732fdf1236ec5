// Package servicerouter serves the API routes for services, their tasks and logs, and the one-off containers of compose run.
package servicerouter

import (
	"context"
	"log/slog"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back ends that the handlers call.
type Router struct {
	Backend  Backend
	TaskLogs LogBackend
	OneOff   OneOffBackend // optional
	Log      *slog.Logger
	// AwaitTurn returns once no other change of a service's stack is under way. It is optional.
	AwaitTurn func(ctx context.Context, ref string) error
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	oneOff := router.HandleStream(endpoint.OneOffCreate, rt.oneOffCreate)
	if rt.OneOff == nil {
		oneOff.Handler = router.Unsupported("this host runs no one-off containers: ask another manager")
	}

	return []router.Route{
		router.NewRoute("GET", "/services", api.RequireCluster, rt.serviceList),
		router.NewRoute("POST", "/services/create", api.RequireCluster, rt.serviceCreate),
		router.NewRoute("GET", "/services/{id}", api.RequireCluster, rt.serviceInspect),
		router.NewRoute("DELETE", "/services/{id}", api.RequireCluster, rt.serviceRemove),
		router.NewRoute("POST", "/services/{id}/update", api.RequireCluster, rt.serviceUpdate),
		router.NewRoute("GET", "/services/{id}/logs", api.RequireCluster, rt.serviceLogs),
		router.NewRoute("GET", "/tasks", api.RequireCluster, rt.taskList),
		router.NewRoute("GET", "/tasks/{id}", api.RequireCluster, rt.taskInspect),
		router.NewRoute("GET", "/tasks/{id}/logs", api.RequireCluster, rt.taskLogs),

		router.HandleNoResult(endpoint.ServiceRebalance, rt.serviceRebalance),
		router.Handle(endpoint.NodeEvacuation, rt.nodeEvacuation),
		router.HandleNoResult(endpoint.NodeEvacuate, rt.nodeEvacuate),
		router.Handle(endpoint.ServiceTrigger, rt.serviceTrigger),
		router.Handle(endpoint.ServiceBind, rt.serviceBind),
		router.Handle(endpoint.BindingList, rt.bindingList),
		router.Handle(endpoint.JobList, rt.jobList),
		router.Handle(endpoint.RolloutList, rt.rolloutList),
		router.Handle(endpoint.ServiceVerdicts, rt.serviceVerdicts),
		router.HandleStream(endpoint.StackLogs, rt.stackLogs),
		oneOff,
	}
}

// Backend is what the service and task routes need. ref is a name, an ID or an unambiguous ID prefix.
type Backend interface {
	ServiceList(ctx context.Context, f api.Filters, status bool) ([]swarm.Service, error)
	RolloutList(ctx context.Context, f api.Filters) ([]api.Rollout, error)
	Verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error)
	// ServiceInspect fills in the spec's unset fields if defaults is true.
	ServiceInspect(ctx context.Context, ref string, defaults bool) (swarm.Service, error)
	ServiceCreate(ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceCreateResponse, error)
	// ServiceUpdate replaces a service's spec if version is still current.
	ServiceUpdate(
		ctx context.Context, ref string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions,
	) (swarm.ServiceUpdateResponse, error)
	ServiceRemove(ctx context.Context, ref string) error
	// ServiceBind chooses the host whose volumes a replica runs on.
	ServiceBind(ctx context.Context, ref string, req api.BindRequest) ([]api.Binding, error)
	BindingList(ctx context.Context, refs []string) ([]api.Binding, error)
	// ServiceRebalance redistributes a service's replicas over the hosts.
	ServiceRebalance(ctx context.Context, ref string) error
	NodeEvacuation(ctx context.Context, node string) (api.Evacuation, error)
	NodeEvacuate(ctx context.Context, node string) error
	// JobList lists the scheduled jobs.
	JobList(ctx context.Context) ([]api.ScheduledJob, error)
	// ServiceTrigger runs a scheduled job out of turn.
	ServiceTrigger(ctx context.Context, ref string) (api.JobTriggerResponse, error)
	TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error)
	TaskInspect(ctx context.Context, ref string) (swarm.Task, error)
}
