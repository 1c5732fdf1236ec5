package control

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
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
	return verdict.Respond(request, clusterState(services, tasks, details))
}

// clusterState converts the given services and their tasks to the input of a verdict. Other services' tasks are left out.
func clusterState(services []*object.Service, tasks []*object.Task, details taskDetails) verdict.ClusterState {
	state := verdict.ClusterState{Now: time.Now(), Nodes: slices.Collect(maps.Values(details.facts.Nodes))}
	serviceIDs := map[string]bool{}
	for i, replicas := range details.facts.Progress(services, tasks) {
		state.Services = append(state.Services, api.Rollout{Service: serviceView(services[i]), ReplicaCount: replicas})
		serviceIDs[services[i].ID] = true
	}
	for _, task := range tasks {
		if serviceIDs[task.Service] {
			state.Tasks = append(state.Tasks, details.view(details.observed(task)))
		}
	}
	return state
}
