// Package servicewatch fetches the verdicts (converging, ready or failed) on the services that a command has changed.
package servicewatch

import (
	"context"
	"maps"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// Poller fetches the verdicts for one command. It is not safe for concurrent use.
type Poller struct {
	cluster *clusterapi.Client
	request api.VerdictRequest // carries the earlier exits and the history from one poll to the next
}

// NewPoller returns a Poller.
func NewPoller(cluster *clusterapi.Client) *Poller {
	return &Poller{cluster: cluster, request: api.VerdictRequest{EarlierExits: api.ExitCounts{}}}
}

// IgnoreFailures keeps the exits from before a change out of the verdicts.
func (p *Poller) IgnoreFailures(earlier api.ExitCounts) {
	maps.Copy(p.request.EarlierExits, earlier)
}

// Poll returns the present verdicts, by WatchedService.Service.
func (p *Poller) Poll(ctx context.Context, services []api.WatchedService) (map[string]api.Verdict, error) {
	if len(services) == 0 {
		return map[string]api.Verdict{}, nil
	}

	p.request.Services = services
	response, err := p.cluster.Verdicts(ctx, p.request)
	if err != nil {
		return nil, err
	}
	p.request.History = response.History
	return response.Verdicts, nil
}
