package control

import (
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// matching returns the services that match f, by ID.
func (r records) matching(ctx context.Context, f api.Filters) ([]*object.Service, error) {
	if err := f.Only("name", "id", "label", "mode", "runtime"); err != nil {
		return nil, err
	}

	services, err := serviceKind.all(ctx, r, false)
	services = slices.DeleteFunc(services, func(s *object.Service) bool {
		return !f.Begins("name", s.Spec.Name) || !f.Begins("id", s.ID) || !labelled(f, shownLabels(s)) || !f.Is("mode", mode(&s.Spec)) ||
			!f.Is("runtime", string(swarm.RuntimeContainer))
	})
	slices.SortFunc(services, func(a, b *object.Service) int { return strings.Compare(a.ID, b.ID) })
	return services, err
}

// RolloutList lists the services that match f, each with the progress of its spec.
func (c Reporter) RolloutList(ctx context.Context, f api.Filters) (out []api.Rollout, err error) {
	services, err := c.records().matching(ctx, f)
	if err != nil {
		return nil, err
	}

	tasks, details, err := c.currentTasks(ctx)
	if err != nil {
		return nil, err
	}

	for i, p := range details.facts.Progress(services, tasks) {
		out = append(out, api.Rollout{Service: ServiceView(services[i]), ReplicaCount: p})
	}
	return out, nil
}

// ServiceList lists the services that match f, with their task counts if status is set.
func (c Reporter) ServiceList(ctx context.Context, f api.Filters, status bool) ([]swarm.Service, error) {
	services, err := c.records().matching(ctx, f)
	if err != nil {
		return nil, err
	}

	out := make([]swarm.Service, len(services))
	for i, s := range services {
		out[i] = ServiceView(s)
	}
	if !status {
		return out, nil
	}

	counts, err := c.count(ctx, services)
	for i, s := range counts {
		out[i].ServiceStatus = serviceStatus(s)
	}
	return out, err
}

// labelled reports whether have matches every label filter. An empty value matches on the key alone.
func labelled(f api.Filters, have map[string]string) bool {
	for l := range f["label"] {
		k, v, _ := strings.Cut(l, "=")
		if got, ok := have[k]; !ok || v != "" && got != v {
			return false
		}
	}
	return true
}

// ServiceInspect returns a service, optionally with defaults filled in.
func (c *Control) ServiceInspect(ctx context.Context, ref string, defaults bool) (swarm.Service, error) {
	s, err := serviceKind.one(ctx, c.records(), ref)
	if err != nil {
		return swarm.Service{}, err
	}
	v := ServiceView(s)
	if defaults {
		insertDefaults(&v.Spec)
	}
	return v, nil
}

// ServiceView converts a service to its API form.
func ServiceView(s *object.Service) swarm.Service {
	v := swarm.Service{
		ID: s.ID, Meta: swarm.Meta{Version: swarm.Version{Index: uint64(s.Rev)}, CreatedAt: s.Created, UpdatedAt: s.Updated},
		Spec: *shownSpec(new(asSent(s))), PreviousSpec: shownSpec(s.Previous),
		Endpoint: shownEndpoint(s.Endpoint), UpdateStatus: s.Update, JobStatus: s.Job,
	}
	v.Spec.Labels = shownLabels(s)
	if s.Scheduled() {
		v.UpdateStatus = scheduleStatus(s)
	}
	return v
}

// serviceStatus converts a count to its API form, in which a job's desired tasks are those that may run at once.
func serviceStatus(s servicestatus.Service) *swarm.ServiceStatus {
	if !isJob(&s.Spec) {
		return &swarm.ServiceStatus{RunningTasks: s.Serving, DesiredTasks: s.Wanted}
	}

	st := &swarm.ServiceStatus{RunningTasks: s.Serving, CompletedTasks: s.Completed, DesiredTasks: s.Wanted - s.Completed}
	if job := s.Spec.Mode.ReplicatedJob; job != nil {
		st.DesiredTasks = *job.MaxConcurrent
	}
	return st
}

// insertDefaults fills a spec's unset fields with docker's defaults.
func insertDefaults(s *swarm.ServiceSpec) {
	t := &s.TaskTemplate
	c := *t.ContainerSpec // do not modify the stored spec
	t.ContainerSpec = &c
	if c.StopGracePeriod == nil {
		c.StopGracePeriod = new(object.DefaultGrace)
	}
	if c.DNSConfig == nil {
		c.DNSConfig = &swarm.DNSConfig{}
	}

	if t.Resources == nil {
		t.Resources = &swarm.ResourceRequirements{}
	}
	if t.Placement == nil {
		t.Placement = &swarm.Placement{}
	}

	r := swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny}
	if t.RestartPolicy != nil {
		r = *t.RestartPolicy
	}
	if r.Delay == nil {
		r.Delay = new(replica.DefaultDelay)
	}
	if r.MaxAttempts == nil {
		r.MaxAttempts = new(uint64)
	}
	t.RestartPolicy = &r
	if !isJob(s) { // clients post the spec back, and a job must have no update config
		s.UpdateConfig, s.RollbackConfig = withUpdateDefaults(s.UpdateConfig), withUpdateDefaults(s.RollbackConfig)
	}
}

func withUpdateDefaults(u *swarm.UpdateConfig) *swarm.UpdateConfig {
	out := swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionPause, Order: swarm.UpdateOrderStopFirst}
	if u != nil {
		out = *u
	}
	if out.Monitor == 0 {
		out.Monitor = object.DefaultMonitor
	}
	return &out
}
