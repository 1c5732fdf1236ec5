package control

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// Verdicts says of each service in the request whether it is converging, ready or failed.
func (c Reporter) Verdicts(ctx context.Context, request api.VerdictRequest) (api.VerdictResponse, error) {
	services, err := serviceKind.all(ctx, c.records(), false)
	if err != nil {
		return api.VerdictResponse{}, err
	}
	services = slices.DeleteFunc(services, func(s *object.Service) bool { return !verdict.IsRequested(request, s.ID, s.Spec.Name) })

	tasks, details, err := c.currentTasks(ctx)
	if err != nil {
		return api.VerdictResponse{}, err
	}
	show := func(task *object.Task) swarm.Task { return details.view(details.observed(task)) }
	return verdict.Respond(request, clusterState(services, tasks, details.facts), show)
}

// State returns the hosts, and all services with their tasks.
func (c Reporter) State(ctx context.Context) (verdict.ClusterState, error) {
	services, err := c.records().matching(ctx, nil)
	if err != nil {
		return verdict.ClusterState{}, err
	}
	tasks, details, err := c.currentTasks(ctx)
	if err != nil {
		return verdict.ClusterState{}, err
	}

	state := clusterState(services, tasks, details.facts)
	state.Tasks = tasks // those of a removed service may still be stopping
	return state, nil
}

// clusterState returns the input of a verdict on the given services. Other services' tasks are left out.
func clusterState(services []*object.Service, tasks []*object.Task, facts servicestatus.Facts) verdict.ClusterState {
	state := verdict.ClusterState{Now: time.Now(), Nodes: object.SwarmNodes(slices.Collect(maps.Values(facts.Nodes)))}
	serviceIDs := map[string]bool{}
	for i, replicas := range facts.Progress(services, tasks) {
		state.Services = append(state.Services, verdict.Service{Service: services[i], Replicas: replicas})
		serviceIDs[services[i].ID] = true
	}
	state.Tasks = xslices.Filter(tasks, func(task *object.Task) bool { return serviceIDs[task.Service] })
	return state
}
