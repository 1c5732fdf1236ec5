package stats

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// ClusterStats answers a query from this manager's archive.
func (c *Collector) ClusterStats(ctx context.Context, req api.StatsRequest) (api.Stats, error) {
	if c.Cluster.Self().IsWorker() {
		return api.Stats{}, apierror.Forbidden("only managers keep the cluster's stats")
	}
	p, err := periodOf(req, time.Now())
	if err != nil {
		return api.Stats{}, err
	}
	services, err := c.services.Services(ctx, c.Store, store.ReadLocal)
	if err != nil {
		return api.Stats{}, err
	}

	var routes map[string]bool
	var stack string
	i := slices.IndexFunc(services, func(s *object.Service) bool { return s.Spec.Name == req.Service })
	if i >= 0 {
		routes = routesOf(services[i])
		stack = services[i].Spec.Labels[api.LabelStack]
	}
	result, err := c.Archive.query(p, req.Series, func(s subject) bool {
		return req.Service == "" || s == subject{api.StatsService, req.Service} || (s.kind == api.StatsRoute && routes[s.name])
	})
	if err != nil {
		return api.Stats{}, fmt.Errorf("read the stats: %w", err)
	}
	// A service that has been removed can still be queried while the archive has its samples.
	if req.Service != "" && i < 0 && len(result.Subjects) == 0 {
		return api.Stats{}, apierror.NotFound("no such service: %.80q; see minictl service ls", req.Service)
	}

	stacks, _ := object.Stacks(ctx, c.Store, store.ReadLocal) // on error, the charts only lack the releases
	problems := c.Problems(ctx)
	if req.Service != "" {
		stacks = slices.DeleteFunc(stacks, func(s *object.Stack) bool { return s.Name != stack })
		problems = problemsAround(req.Service, stack, problems, services)
	}
	events := append(releaseEvents(stacks), problemEvents(problems, time.Now())...)

	exits := c.ClusterExits(ctx, api.ExitsRequest{Service: req.Service, Since: result.Since})
	result.Warning = exits.Warning
	result.Events = withoutKillsOf(exits.Exits, result.Events, result.Step)
	for _, event := range append(events, exitEvents(exits.Exits)...) {
		startsBeforeEnd := event.Time.Before(cmp.Or(req.Until, time.Now()))
		endsBeforeStart := cmp.Or(event.End, event.Time).Before(result.Since)
		if startsBeforeEnd && !endsBeforeStart {
			result.Events = append(result.Events, event)
		}
	}
	slices.SortStableFunc(result.Events, func(a, b api.StatsEvent) int { return a.Time.Compare(b.Time) })
	return result, nil
}
