package clusterapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Rollouts lists the services that match f, with their progress. A daemon that is too old for that answers "not found".
func (c *Client) Rollouts(ctx context.Context, f client.Filters) (out []api.Rollout, err error) {
	err = c.do(ctx, http.MethodGet, "/cluster/rollouts", filtered(f), nil, &out)
	return out, err
}

// Verdicts says whether services are converging, ready or failed. A daemon that is too old for that answers "not found".
func (c *Client) Verdicts(ctx context.Context, request api.VerdictRequest) (out api.VerdictResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/cluster/verdicts", nil, request, &out)
	return out, err
}

func filtered(f client.Filters) url.Values {
	q := url.Values{}
	if len(f) > 0 {
		text, _ := json.Marshal(f) // strings always encode
		q.Set("filters", string(text))
	}
	return q
}

// Jobs lists the scheduled jobs. A daemon that is too old for them answers "not found".
func (c *Client) Jobs(ctx context.Context) (out []api.ScheduledJob, err error) {
	err = c.do(ctx, http.MethodGet, "/cluster/jobs", nil, nil, &out)
	return out, err
}

// Trigger runs a scheduled job now, or after the run in progress.
func (c *Client) Trigger(ctx context.Context, service string) (out api.JobTriggerResponse, err error) {
	err = c.do(ctx, http.MethodPost, "/services/"+url.PathEscape(service)+"/trigger", nil, nil, &out)
	return out, err
}
