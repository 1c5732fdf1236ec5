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

	// A service's charts show the events of its own stack, and the events that belong to no stack.
	events := c.events(ctx, func(name string) bool { return req.Service == "" || name == "" || name == stack })
	exits := c.ClusterExits(ctx, api.ExitsRequest{Service: req.Service, Since: result.Since})
	result.Warning = exits.Warning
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

// events returns the releases (deployed versions) and problems of the wanted stacks. The web page shows events without
// a login, so their texts must not include a container's output.
func (c *Collector) events(ctx context.Context, isWanted func(stack string) bool) (events []api.StatsEvent) {
	stacks, _ := object.Stacks(ctx, c.Store, store.ReadLocal) // on error, the charts only lack the releases
	for _, stack := range stacks {
		for _, release := range stack.Releases {
			if isWanted(stack.Name) {
				text := fmt.Sprintf("Release %d of %s: %s", release.Number, stack.Name, release.State)
				events = append(events, api.StatsEvent{Kind: "release", Time: release.Time, Text: text})
			}
		}
	}
	for _, record := range c.Problems(ctx) {
		if isWanted(record.Stack) {
			events = append(events, api.StatsEvent{Kind: "problem", Time: record.Start, End: cmp.Or(record.End, time.Now()), Text: record.Headline})
		}
	}
	return events
}
