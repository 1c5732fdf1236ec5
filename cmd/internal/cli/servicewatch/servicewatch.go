// Package servicewatch fetches the verdicts (converging, ready or failed) on the services that a command has changed.
package servicewatch

import (
	"context"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/verdict"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// Poller fetches the verdicts for one command. It is not safe for concurrent use.
type Poller struct {
	docker  client.APIClient
	cluster *clusterapi.Client

	request     api.VerdictRequest // carries the earlier tasks and the history from one poll to the next
	isOldDaemon bool               // the daemon lacks the route for verdicts
}

// NewPoller returns a Poller. Both clients must lead to the same daemon.
func NewPoller(docker client.APIClient, cluster *clusterapi.Client) *Poller {
	return &Poller{docker: docker, cluster: cluster}
}

// IgnoreFailures takes tasks that were listed before a change, and keeps the failures among them out of the verdicts.
func (p *Poller) IgnoreFailures(tasks []swarm.Task) {
	p.request.EarlierTasks = append(p.request.EarlierTasks, verdict.EarlierTasks(tasks)...)
}

// Poll returns the present verdicts, by WatchedService.Service.
func (p *Poller) Poll(ctx context.Context, services []api.WatchedService) (map[string]api.Verdict, error) {
	if len(services) == 0 {
		return map[string]api.Verdict{}, nil
	}

	p.request.Services = services
	response, err := p.fetch(ctx)
	if err != nil {
		return nil, err
	}
	p.request.History = response.History
	return response.Verdicts, nil
}

func (p *Poller) fetch(ctx context.Context) (api.VerdictResponse, error) {
	if !p.isOldDaemon {
		response, err := p.cluster.Verdicts(ctx, p.request)
		if !errdefs.IsNotFound(err) {
			return response, err
		}
		// A missing service gets a verdict too, so "not found" can only mean the route.
		p.isOldDaemon = true
	}

	// Run the daemon's code here, on the lists that an old daemon does serve.
	state, err := p.loadClusterState(ctx)
	if err != nil {
		return api.VerdictResponse{}, err
	}
	return verdict.Respond(p.request, state)
}

// loadClusterState reads the requested services, their tasks and the nodes.
func (p *Poller) loadClusterState(ctx context.Context) (verdict.ClusterState, error) {
	state := verdict.ClusterState{Now: time.Now()}
	rollouts, err := p.listRollouts(ctx)
	if err != nil {
		return state, err
	}

	taskFilter := client.Filters{}
	for _, rollout := range rollouts {
		if verdict.IsRequested(p.request, rollout.Service.ID, rollout.Service.Spec.Name) {
			state.Services = append(state.Services, rollout)
			taskFilter.Add("service", rollout.Service.ID)
		}
	}

	tasks, err := p.docker.TaskList(ctx, client.TaskListOptions{Filters: taskFilter})
	if err != nil {
		return state, err
	}
	state.Tasks = tasks.Items

	nodes, err := p.docker.NodeList(ctx, client.NodeListOptions{})
	state.Nodes = nodes.Items
	return state, err
}

// listRollouts returns all services with the counts of their replicas.
func (p *Poller) listRollouts(ctx context.Context) ([]api.Rollout, error) {
	rollouts, err := p.cluster.Rollouts(ctx, nil)
	if !errdefs.IsNotFound(err) {
		return rollouts, err
	}

	// This daemon is too old even to count replicas. Only the service commands work with it, and they need no counts: they
	// print the verdicts' failed and waiting tasks.
	services, err := p.docker.ServiceList(ctx, client.ServiceListOptions{})
	for _, service := range services.Items {
		rollouts = append(rollouts, api.Rollout{Service: service})
	}
	return rollouts, err
}
