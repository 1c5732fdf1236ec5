package probe

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

const (
	// maxRoutes and maxReplicas limit the requests to one service, which may have thousands of routes.
	maxRoutes   = 8
	maxReplicas = 16
	// callTimeout is how much longer than its replica a host may take to answer.
	callTimeout = 2 * time.Second
)

// RoutesOf returns the routes by which a service is judged: the first of each port and those with a path to check, and then others,
// up to maxRoutes.
func RoutesOf(serviceLabels map[string]string) []api.Route {
	all, _ := api.Routes(serviceLabels) // the API refuses invalid routes
	var first, others []api.Route
	seenPorts := map[uint16]bool{}
	for _, route := range all {
		switch {
		case route.Redirect != "", route.Check == api.CheckOff:
		case seenPorts[route.Port] && !route.HasCheckPath():
			others = append(others, route)
		default:
			first = append(first, route)
			seenPorts[route.Port] = true
		}
	}
	routes := slices.Concat(first, others)
	return routes[:min(len(routes), maxRoutes)]
}

// WithTaskPorts returns the routes with the ports that they have in one task. During an update, an old task keeps its old ports.
func WithTaskPorts(routes []api.Route, task *object.Task) []api.Route {
	routes = slices.Clone(routes)
	for i, route := range routes {
		routes[i].Port = cmp.Or(task.Routed.Ports[route.Host+route.Path], route.Port)
	}
	return routes
}

// Cluster probes replicas on any host. It works on managers.
type Cluster struct {
	Store store.Store
	// Ask sends Call to a host.
	Ask func(ctx context.Context, nodeID string, request Request) (Response, error)
	// FailingVisitors returns api.ReplicaProbe.VisitorsFail, by the routes' Host+Path. Optional.
	FailingVisitors func(ctx context.Context) map[string]bool
}

// Probe requests routes, which are given by service name, from the replicas that serve. It leaves out a replica whose host cannot
// be asked, since that says nothing about the application.
func (c Cluster) Probe(ctx context.Context, routes map[string][]api.Route, timeout time.Duration) []api.ReplicaProbe {
	ctx, cancel := context.WithTimeout(ctx, timeout+callTimeout)
	defer cancel()

	services, err := object.Services(ctx, c.Store, store.ReadLocal)
	if err != nil {
		return nil
	}
	tasks, err := object.Tasks(ctx, c.Store, store.ReadLocal)
	if err != nil {
		return nil
	}
	isUpdating := map[string]bool{}
	for _, service := range services {
		isUpdating[service.ID] = verdict.IsUpdating(service.Update) || verdict.IsPaused(service.Update)
	}

	var calls sync.WaitGroup
	probes := make([][]api.ReplicaProbe, len(tasks))
	asked := map[string]int{}
	for i, task := range tasks {
		if !task.Serves() || len(routes[task.Name]) == 0 || asked[task.Name] == maxReplicas {
			continue
		}
		asked[task.Name]++

		request := Request{Container: task.Status.Container, Routes: routes[task.Name], Timeout: timeout}
		if isUpdating[task.Service] { // otherwise the task gets the service's ports in a moment, if it lacks them
			request.Routes = WithTaskPorts(request.Routes, task)
		}
		calls.Go(func() {
			if response, err := c.Ask(ctx, task.Node, request); err == nil {
				probes[i] = response.Probes(task.ID, request.Routes)
			}
		})
	}

	var visitorsFail map[string]bool
	if c.FailingVisitors != nil {
		visitorsFail = c.FailingVisitors(ctx)
	}
	calls.Wait()

	all := slices.Concat(probes...)
	for i, probe := range all {
		all[i].VisitorsFail = visitorsFail[probe.Route.Host+probe.Route.Path]
	}
	return all
}
