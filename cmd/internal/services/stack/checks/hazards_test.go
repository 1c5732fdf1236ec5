package checks

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

func withEnv(pairs ...string) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Env = pairs }
}

func withRouteList(routes ...api.Route) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) { s.Spec = routing.With(s.Spec, routes) }
}

func TestLiftedRestrictions(t *testing.T) {
	site := api.Route{Host: "shop.example.com", Port: 80}
	closed := api.Route{Host: site.Host, Port: 80, RouteOptions: api.RouteOptions{Auth: "team"}}
	below := api.Route{Host: site.Host, Path: "/api", Port: 80}
	admin := api.Route{Host: site.Host, Path: "/admin", Port: 80, RouteOptions: api.RouteOptions{Allow: "10.0.0.0/8"}}
	off := api.Route{Host: site.Host, Path: "/api", Port: 80, RouteOptions: api.RouteOptions{AuthOff: true}}
	service := func(name string, routes ...api.Route) swarm.ServiceSpec {
		return want(name, withRouteList(routes...)).Spec
	}
	waiting := service("api", below)
	waiting.Labels[api.LabelInherits] = "shop.example.com/api=shop.example.com"

	type specs = []swarm.ServiceSpec
	for name, tc := range map[string]struct {
		before, after specs
		other         swarm.ServiceSpec
		want          string
	}{
		"a password goes":            {before: specs{service("web", closed)}, after: specs{service("web", site)}, want: "no longer asks"},
		"it goes in a rename":        {before: specs{service("web", closed)}, after: specs{service("app", site)}, want: "no longer asks"},
		"it stays in a rename":       {before: specs{service("web", closed)}, after: specs{service("app", closed)}},
		"the site goes":              {before: specs{service("web", closed)}, after: specs{service("web")}},
		"another stack inherited it": {before: specs{service("web", closed)}, other: service("api", below), want: "/api no longer asks"},
		"auth=off":                   {before: specs{service("web", closed, below)}, after: specs{service("web", closed, off)}, want: "/api no longer"},
		"an open route takes over":   {before: specs{service("web", site, admin)}, after: specs{service("web", site)}, want: "/admin is no longer"},
		"it does so in a rename":     {before: specs{service("web", site, admin)}, after: specs{service("app", site)}, want: "/admin is no longer"},
		"the pages go too":           {before: specs{service("web", site), service("admin", admin)}, after: specs{service("web", site)}},
		"a route closes":             {before: specs{service("web", closed), waiting}, after: specs{waiting}},
		"a closed route opens":       {before: specs{waiting}, after: specs{service("api", below)}, want: "/api opens without"},
		"its password returns":       {before: specs{waiting}, after: specs{service("web", closed), waiting}},
	} {
		got := strings.Join(LiftedRestrictions(tc.before, tc.after, []swarm.Service{{Spec: tc.other}}), "\n")
		if !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestLostSecrets(t *testing.T) {
	running := want("web", withEnv("API_KEY=tulip", "THEME=dark")).Spec
	for next, warnings := range map[string]int{"API_KEY=rose": 0, "API_KEY_FILE=/run/secrets/key": 0, "API_KEY=": 1, "THEME=dark": 1} {
		if got := LostSecrets(running, want("web", withEnv(next)).Spec); len(got) != warnings {
			t.Errorf("with only %s: %q", next, got)
		}
	}
}

func TestPasswordOfAnExistingDatabase(t *testing.T) {
	db := func(password, volume string) swarm.ServiceSpec {
		data := mount.Mount{Type: mount.TypeVolume, Source: volume, Target: "/var/lib/postgresql"}
		return want("db", withEnv("POSTGRES_PASSWORD="+password), mounting(data)).Spec
	}
	for _, tc := range []struct {
		next     swarm.ServiceSpec
		warnings int
	}{{db("rose", "shop_data"), 1}, {db("tulip", "shop_data"), 0}, {db("rose", "shop_fresh"), 0}} {
		got := ChangedDatabasePasswords(db("tulip", "shop_data"), tc.next)
		if len(got) != tc.warnings || strings.Contains(strings.Join(got, ""), "rose") {
			t.Errorf("%+v: %q", tc.next.TaskTemplate.ContainerSpec, got)
		}
	}
}
