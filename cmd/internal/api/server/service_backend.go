package server

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ServiceBackend is what the service and task routes need. ref is a name, an ID or an unambiguous ID prefix.
type ServiceBackend interface {
	ServiceList(ctx context.Context, f api.Filters, status bool) ([]swarm.Service, error)
	RolloutList(ctx context.Context, f api.Filters) ([]api.Rollout, error)
	Verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error)
	// ServiceInspect fills in the spec's unset fields if defaults is true.
	ServiceInspect(ctx context.Context, ref string, defaults bool) (swarm.Service, error)
	ServiceCreate(ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceCreateResponse, error)
	// ServiceUpdate replaces a service's spec if version is still current.
	ServiceUpdate(ctx context.Context, ref string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions) (swarm.ServiceUpdateResponse, error)
	ServiceRemove(ctx context.Context, ref string) error
	// ServiceBind chooses the host whose volumes a replica runs on.
	ServiceBind(ctx context.Context, ref string, req api.BindRequest) ([]api.Binding, error)
	BindingList(ctx context.Context, refs []string) ([]api.Binding, error)
	// ServiceRebalance redistributes a service's replicas over the hosts.
	ServiceRebalance(ctx context.Context, ref string) error
	// JobList lists the scheduled jobs.
	JobList(ctx context.Context) ([]api.ScheduledJob, error)
	// ServiceTrigger runs a scheduled job out of turn.
	ServiceTrigger(ctx context.Context, ref string) (api.JobTriggerResponse, error)
	TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error)
	TaskInspect(ctx context.Context, ref string) (swarm.Task, error)
}

// SecretBackend is what the secret routes need. It never returns a secret's data.
type SecretBackend interface {
	SecretList(ctx context.Context, f api.Filters) ([]swarm.Secret, error)
	SecretInspect(ctx context.Context, ref string) (swarm.Secret, error)
	SecretCreate(ctx context.Context, spec swarm.SecretSpec) (id string, err error)
	SecretUpdate(ctx context.Context, ref string, version uint64, spec swarm.SecretSpec) error
	SecretRemove(ctx context.Context, ref string) error
}

// ConfigBackend is what the routes of configs need.
type ConfigBackend interface {
	ConfigList(ctx context.Context, f api.Filters) ([]swarm.Config, error)
	ConfigInspect(ctx context.Context, ref string) (swarm.Config, error)
	ConfigCreate(ctx context.Context, spec swarm.ConfigSpec) (id string, err error)
	ConfigUpdate(ctx context.Context, ref string, version uint64, spec swarm.ConfigSpec) error
	ConfigRemove(ctx context.Context, ref string) error
}

// LogBackend collects the logs of tasks from the hosts that run them.
type LogBackend interface {
	// Write writes the logs of a service or of one task; the other ID is empty. raw omits the stream framing, for tasks
	// with a terminal.
	Write(ctx context.Context, service, task string, opts api.LogsOptions, raw bool, w io.Writer) error
	// WriteStack writes the logs of a stack's services as api.LogLines.
	WriteStack(ctx context.Context, opts api.StackLogsOptions, w io.Writer) error
}
