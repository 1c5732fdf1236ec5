package status

import (
	"context"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// RouteMaintenance turns maintenance mode on or off for the routes at and below a name. The mode is stored in the
// settings of the edge (the cluster's HTTP proxies) rather than in the services, so that it survives a deploy.
func (b *Backend) RouteMaintenance(ctx context.Context, request api.RouteMaintenance) error {
	name, err := api.ParseRouteName(request.Name)
	if err != nil {
		return apierror.Invalid("%v", err)
	}
	routes, err := b.Routes(ctx)
	if err != nil {
		return err
	}

	ctx, cancel := b.Quorum.WithLeader(ctx)
	defer cancel()
	_, err = store.Update(ctx, b.Store, func() (store.Txn, error) {
		settings, err := object.ReadEdge(ctx, b.Store, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		if settings.Maintenance, err = planMaintenance(settings.Maintenance, routes, name, request.On); err != nil {
			return store.Txn{}, err
		}
		op, err := object.Put(object.KeyEdge, &settings)
		return store.Txn{If: []store.Cond{{Key: object.KeyEdge, Rev: settings.Rev}}, Then: []store.Op{op}}, err
	})
	// NotFound is planMaintenance's error for an unknown route, and not a failure of the store.
	if errdefs.IsNotFound(err) {
		return err
	}
	if err != nil {
		return b.Quorum.Explain("change the maintenance of "+name, err)
	}
	// Wait briefly until the other hosts have the change.
	return b.Quorum.Synced(ctx)
}

// planMaintenance returns the names of the routes in maintenance after a request.
func planMaintenance(before []string, routes []api.RouteStatus, name string, on bool) ([]string, error) {
	after := slices.DeleteFunc(slices.Clone(before), func(route string) bool { return api.IsRouteWithin(route, name) })
	isKnown := !on && len(after) < len(before) // its route may have been removed since
	for _, route := range routes {
		// Redirects lead to no service. Nor does a shadowed route, whose requests go to another service's equal route.
		if route.Redirect != "" || route.Shadowed != "" || !api.IsRouteWithin(route.Name(), name) {
			continue
		}
		isKnown = true
		if on {
			after = append(after, route.Name())
		}
	}

	if !isKnown {
		return nil, apierror.NotFound("no route leads from %s to a service: see minictl route ls", name)
	}
	return after, nil
}
