package server

import (
	"context"
	"io"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func (s *spyBackend) Create(ctx context.Context, o api.OneOff) (api.OneOffCreated, error) {
	s.record(ctx, "Create", o)
	return api.OneOffCreated{}, nil
}

func (s *spyBackend) End(ctx context.Context, c api.OneOffCreated) error {
	s.record(ctx, "End", c)
	return nil
}

func (s *spyBackend) Replace(ctx context.Context, noun, ref string, data []byte) (api.Replacement, error) {
	s.record(ctx, "Replace", noun, ref, data)
	return api.Replacement{}, nil
}

func (s *spyBackend) Replacement(ctx context.Context, noun, ref string) (api.Replacement, error) {
	s.record(ctx, "Replacement", noun, ref)
	return api.Replacement{}, nil
}

func (s *spyBackend) ServiceList(ctx context.Context, f api.Filters, status bool) ([]swarm.Service, error) {
	s.record(ctx, "ServiceList", f, status)
	return nil, nil
}

func (s *spyBackend) RolloutList(ctx context.Context, f api.Filters) ([]api.Rollout, error) {
	s.record(ctx, "RolloutList", f)
	return nil, nil
}

func (s *spyBackend) Verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error) {
	s.record(ctx, "Verdicts", request)
	return api.VerdictResponse{}, nil
}

func (s *spyBackend) ServiceInspect(ctx context.Context, ref string, defaults bool) (swarm.Service, error) {
	s.record(ctx, "ServiceInspect", ref, defaults)
	return swarm.Service{}, nil
}

func (s *spyBackend) ServiceCreate(
	ctx context.Context, spec swarm.ServiceSpec, o api.ServiceOptions,
) (swarm.ServiceCreateResponse, error) {
	s.record(ctx, "ServiceCreate", spec, o)
	return swarm.ServiceCreateResponse{}, nil
}

func (s *spyBackend) ServiceUpdate(
	ctx context.Context, ref string, version uint64, spec swarm.ServiceSpec, o api.ServiceOptions,
) (swarm.ServiceUpdateResponse, error) {
	s.record(ctx, "ServiceUpdate", ref, version, spec, o)
	return swarm.ServiceUpdateResponse{}, nil
}

func (s *spyBackend) ServiceRemove(ctx context.Context, ref string) error {
	s.record(ctx, "ServiceRemove", ref)
	return nil
}

func (s *spyBackend) ServiceBind(ctx context.Context, ref string, req api.BindRequest) ([]api.Binding, error) {
	s.record(ctx, "ServiceBind", ref, req)
	return nil, nil
}

func (s *spyBackend) BindingList(ctx context.Context, refs []string) ([]api.Binding, error) {
	s.record(ctx, "BindingList", refs)
	return nil, nil
}

func (s *spyBackend) ServiceRebalance(ctx context.Context, ref string) error {
	s.record(ctx, "ServiceRebalance", ref)
	return nil
}

func (s *spyBackend) NodeEvacuation(ctx context.Context, node string) (api.Evacuation, error) {
	s.record(ctx, "NodeEvacuation", node)
	return api.Evacuation{}, nil
}

func (s *spyBackend) NodeEvacuate(ctx context.Context, node string) error {
	s.record(ctx, "NodeEvacuate", node)
	return nil
}

func (s *spyBackend) JobList(ctx context.Context) ([]api.ScheduledJob, error) {
	s.record(ctx, "JobList")
	return nil, nil
}

func (s *spyBackend) ServiceTrigger(ctx context.Context, ref string) (api.JobTriggerResponse, error) {
	s.record(ctx, "ServiceTrigger", ref)
	return api.JobTriggerResponse{}, nil
}

func (s *spyBackend) TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error) {
	s.record(ctx, "TaskList", f)
	return nil, nil
}

func (s *spyBackend) TaskInspect(ctx context.Context, ref string) (swarm.Task, error) {
	s.record(ctx, "TaskInspect", ref)
	return swarm.Task{}, nil
}

func (s *spyBackend) SecretList(ctx context.Context, f api.Filters) ([]swarm.Secret, error) {
	s.record(ctx, "SecretList", f)
	return nil, nil
}

func (s *spyBackend) SecretInspect(ctx context.Context, ref string) (swarm.Secret, error) {
	s.record(ctx, "SecretInspect", ref)
	return swarm.Secret{}, nil
}

func (s *spyBackend) SecretCreate(ctx context.Context, spec swarm.SecretSpec) (string, error) {
	s.record(ctx, "SecretCreate", spec)
	return "", nil
}

func (s *spyBackend) SecretUpdate(ctx context.Context, ref string, version uint64, spec swarm.SecretSpec) error {
	s.record(ctx, "SecretUpdate", ref, version, spec)
	return nil
}

func (s *spyBackend) SecretRemove(ctx context.Context, ref string) error {
	s.record(ctx, "SecretRemove", ref)
	return nil
}

func (s *spyBackend) ConfigList(ctx context.Context, f api.Filters) ([]swarm.Config, error) {
	s.record(ctx, "ConfigList", f)
	return nil, nil
}

func (s *spyBackend) ConfigInspect(ctx context.Context, ref string) (swarm.Config, error) {
	s.record(ctx, "ConfigInspect", ref)
	return swarm.Config{}, nil
}

func (s *spyBackend) ConfigCreate(ctx context.Context, spec swarm.ConfigSpec) (string, error) {
	s.record(ctx, "ConfigCreate", spec)
	return "", nil
}

func (s *spyBackend) ConfigUpdate(ctx context.Context, ref string, version uint64, spec swarm.ConfigSpec) error {
	s.record(ctx, "ConfigUpdate", ref, version, spec)
	return nil
}

func (s *spyBackend) ConfigRemove(ctx context.Context, ref string) error {
	s.record(ctx, "ConfigRemove", ref)
	return nil
}

func (s *spyBackend) Write(ctx context.Context, service, task string, opts api.LogsOptions, raw bool, _ io.Writer) error {
	s.record(ctx, "Write", service, task, opts, raw)
	return nil
}

func (s *spyBackend) WriteStack(ctx context.Context, opts api.StackLogsOptions, _ io.Writer) error {
	s.record(ctx, "WriteStack", opts)
	return nil
}
