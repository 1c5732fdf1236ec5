package clusterapi

import (
	"context"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Rebalance redistributes a service's replicas over the hosts.
func (c *Client) Rebalance(ctx context.Context, service string) error {
	return callNoResult(ctx, c, endpoint.ServiceRebalance, service, api.None{})
}

// Trigger runs a scheduled job now, or after the run in progress.
func (c *Client) Trigger(ctx context.Context, service string) (api.JobTriggerResponse, error) {
	return call(ctx, c, endpoint.ServiceTrigger, service, api.None{})
}

// Bind binds a replica to a host's volumes.
func (c *Client) Bind(ctx context.Context, service string, req api.BindRequest) ([]api.Binding, error) {
	return call(ctx, c, endpoint.ServiceBind, service, req)
}

// Bindings lists the volumes that the replicas of the given services, or of all, are bound to.
func (c *Client) Bindings(ctx context.Context, services []string) ([]api.Binding, error) {
	return call(ctx, c, endpoint.BindingList, noName, services)
}

// Jobs lists the scheduled jobs.
func (c *Client) Jobs(ctx context.Context) ([]api.ScheduledJob, error) {
	return call(ctx, c, endpoint.JobList, noName, api.None{})
}

// Rollouts lists the services that match f, with their progress.
func (c *Client) Rollouts(ctx context.Context, f client.Filters) ([]api.Rollout, error) {
	return call(ctx, c, endpoint.RolloutList, noName, api.Filters(f))
}

// Verdicts says whether services are converging, ready or failed.
func (c *Client) Verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error) {
	return call(ctx, c, endpoint.ServiceVerdicts, noName, request)
}
