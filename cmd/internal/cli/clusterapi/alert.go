package clusterapi

import (
	"context"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Alerts lists the alerts.
func (c *Client) Alerts(ctx context.Context) ([]api.Alert, error) {
	return call(ctx, c, endpoint.AlertList, noName, api.None{})
}

// AlertAdd tests and adds an alert.
func (c *Client) AlertAdd(ctx context.Context, spec api.AlertSpec) (api.Alert, error) {
	return call(ctx, c, endpoint.AlertAdd, noName, spec)
}

// AlertRemove removes an alert.
func (c *Client) AlertRemove(ctx context.Context, name string) error {
	return callNoResult(ctx, c, endpoint.AlertRemove, name, api.None{})
}

// AlertTest returns once an alert's receiver has accepted a test message.
func (c *Client) AlertTest(ctx context.Context, name string) error {
	return callNoResult(ctx, c, endpoint.AlertTest, name, api.None{})
}

// AlertSilence holds back all messages for d, or ends the silence if d is 0.
func (c *Client) AlertSilence(ctx context.Context, d time.Duration) error {
	return callNoResult(ctx, c, endpoint.AlertSilence, noName, api.AlertSilence{Duration: d})
}

// ProblemHistory lists the last week's problems, the oldest first.
func (c *Client) ProblemHistory(ctx context.Context) ([]api.ProblemRecord, error) {
	return call(ctx, c, endpoint.ProblemHistory, noName, api.None{})
}

// StackSilence is like AlertSilence, for the messages about one stack.
func (c *Client) StackSilence(ctx context.Context, stack string, d time.Duration) error {
	return callNoResult(ctx, c, endpoint.StackSilence, stack, api.AlertSilence{Duration: d})
}
