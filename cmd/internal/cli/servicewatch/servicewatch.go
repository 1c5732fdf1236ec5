// Package servicewatch fetches the verdicts (converging, ready or failed) on the services that a command has changed.
package servicewatch

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// Poller fetches the verdicts for one command. It is not safe for concurrent use.
type Poller struct {
	cluster *clusterapi.Client
	request api.VerdictRequest // carries the earlier tasks and the history from one poll to the next
}

// NewPoller returns a Poller.
func NewPoller(cluster *clusterapi.Client) *Poller {
	return &Poller{cluster: cluster}
}

// IgnoreFailures takes tasks that were listed before a change, and keeps the failures among them out of the verdicts.
func (p *Poller) IgnoreFailures(tasks []swarm.Task) {
	p.request.EarlierTasks = append(p.request.EarlierTasks, api.EarlierTasks(tasks)...)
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
