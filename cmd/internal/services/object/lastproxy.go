package object

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// RefuseIfRouted returns a conflict if any service has a route. It guards changes that would remove the last proxy.
func RefuseIfRouted(ctx context.Context, s store.Store) error {
	services, err := Services(ctx, s, store.ReadLocal)
	for _, service := range services {
		if routes, _ := api.Routes(service.Spec.Labels); len(routes) > 0 {
			return apierror.Conflict("no host would be left to answer for %s: first run `%s` for another, or remove the routes",
				routes[0].URL(), api.ServeCommand("NODE"))
		}
	}
	return err
}
