package stack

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

func TestLostRoutes(t *testing.T) {
	specs := func(name string, routes ...api.Route) []swarm.ServiceSpec {
		return []swarm.ServiceSpec{routing.With(want(name).Spec, routes)}
	}
	open := api.Route{Host: "shop.example.com", Port: 80}
	closed := open
	closed.Auth = "shop_password"

	wantParts(t, strings.Join(lostRoutes(specs("web", open), specs("web")), ""), "is dropped")
	wantParts(t, strings.Join(lostRoutes(specs("web", closed), specs("web", open)), ""), "loses its password")
	if lost := lostRoutes(specs("web", open), specs("proxy", closed)); len(lost) > 0 {
		t.Errorf("a route that passes to another service: %q", lost)
	}

	below := api.Route{Host: open.Host, Path: "/api", Port: 80}
	otherStack := swarm.Service{Spec: specs("api", below)[0]}
	wantParts(t, strings.Join(lostRoutes(specs("web", closed), nil, otherStack), ""), "/api loses its password")
	off := below
	off.AuthOff = true
	wantParts(t, strings.Join(lostRoutes(specs("web", closed, below), specs("web", closed, off)), ""), "/api loses its password")
}

func TestLostSecrets(t *testing.T) {
	running := want("web", withEnv("API_KEY=tulip", "THEME=dark")).Spec
	for next, warnings := range map[string]int{"API_KEY=rose": 0, "API_KEY_FILE=/run/secrets/key": 0, "API_KEY=": 1, "THEME=dark": 1} {
		if got := lostSecrets(running, want("web", withEnv(next)).Spec); len(got) != warnings {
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
		got := changedDatabasePasswords(db("tulip", "shop_data"), tc.next)
		if len(got) != tc.warnings || strings.Contains(strings.Join(got, ""), "rose") {
			t.Errorf("%+v: %q", tc.next.TaskTemplate.ContainerSpec, got)
		}
	}
}

func TestWhatStagingSharesWithProduction(t *testing.T) {
	uploads := mount.Mount{Type: mount.TypeVolume, Source: "uploads", Target: "/uploads"}
	values := withEnv("DATABASE_URL=postgres://u:tulip@db.example.com/shop", "LOG=info")
	state := stackOf(swarm.TaskStateRunning, want("web", values, mounting(uploads)))
	state.services[0].Spec.Labels = map[string]string{api.LabelStack: "live"}
	state.services[0].Spec.Name = "live_web"
	staging := want("web", values, mounting(uploads)).Spec
	staging.Labels = map[string]string{api.LabelStack: state.name}

	hazards := append(sharedData(state, staging), sharedValues(state, staging, []string{"DATABASE_URL", "LOG"})...)
	if len(hazards) != 2 || hazards[0].stacks[0] != "live" || !strings.Contains(hazards[1].text, "the same DATABASE_URL as stack live") {
		t.Errorf("the hazards are %+v", hazards)
	}
	staging.TaskTemplate.ContainerSpec.Mounts[0].ReadOnly = true
	if hazards := append(sharedData(state, staging), sharedValues(state, staging, nil)...); len(hazards) > 0 {
		t.Errorf("with a read-only mount and stored values: %+v", hazards)
	}
}
