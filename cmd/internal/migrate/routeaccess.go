package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// announceRouteAccess names the routes that let fewer requests in than before protocol 8, although their records stay as they are.
func announceRouteAccess(ctx context.Context, c Cluster) error {
	routes, err := readRoutes(ctx, c.Store)
	if err != nil {
		return err
	}
	sites := routing.Sites{}
	for _, route := range routes {
		sites.Add(route)
	}

	var forwarding, inheritAuth, inheritAllow, private, loseAuth []string
	for _, route := range routes {
		add := func(names *[]string, applies bool) {
			if applies {
				*names = append(*names, route.Name())
			}
		}
		access := sites.Access(route)
		add(&forwarding, route.Port != 0)
		add(&inheritAuth, access.AuthFrom != "")
		add(&inheritAllow, access.AllowFrom != "")
		add(&private, access.ByName)
		add(&loseAuth, route.AuthOff)
	}

	announce := func(names []string, sentence string) {
		if len(names) > 0 {
			c.Notify(fmt.Sprintf(sentence, commaList(names)))
		}
	}
	announce(inheritAuth, "These routes will ask for the password of their shorter path, until you add auth=off to them: %s.")
	announce(inheritAllow, "These routes will answer only the addresses that their shorter path allows, until you add allow=off to them: %s.")
	announce(private, "These routes have private names, and will answer only private addresses, until you add allow=off to them: %s.")
	announce(loseAuth, `These routes will lose their password, because auth=off no longer names a secret: %s. First give them a secret of another name.`)
	announce(forwarding, "These routes will give 404 for /.env and /.git/, until you add the option dotfiles to them: %s.")
	return nil
}

// readRoutes returns the valid routes of all services.
func readRoutes(ctx context.Context, s store.Store) (routes []api.Route, err error) {
	services, err := readTrees(ctx, s, "service/")
	for _, id := range slices.Sorted(maps.Keys(services)) {
		service := services[id]
		valid, _ := api.Routes(map[string]string{api.LabelRoutes: service.at("spec", "Labels").text("io.minictl.routes")})
		routes = append(routes, valid...)
	}
	return routes, err
}
