package planning

import (
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestUsers(t *testing.T) {
	type change = func(*api.ReleaseService)
	// on returns a service STACK_NAME, or NAME outside of stacks.
	on := func(network, fullName string, changes ...change) api.ReleaseService {
		return want(fullName, append(changes, func(s *api.ReleaseService) {
			stack, name, hasStack := strings.Cut(fullName, "_")
			s.Spec.Labels = nil
			s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: network}}
			if hasStack {
				s.Spec.Labels = map[string]string{api.LabelStack: stack}
				s.Spec.TaskTemplate.Networks[0].Aliases = []string{name}
			}
		})...)
	}
	env := func(variable string) change {
		return func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Env = []string{variable} }
	}
	type services = []api.ReleaseService
	db, openDB := on("data", "shared_db"), on("open", "shared_db")

	for name, tc := range map[string]struct {
		services services
		of, want string
	}{
		"on its network":       {services{db, on("data", "shop_web"), on("data", "cron")}, "shared", "[{cron [shared_db]} {shop [shared_db]}]"},
		"neighbours":           {services{db, on("data", "shop_web"), on("data", "acme_web")}, "shop", "[]"},
		"only on its network":  {services{openDB, on("data", "shop_web")}, "shared", "[{shop []}]"},
		"a job":                {services{on("data", "shared_init", job), on("data", "shop_web")}, "shared", "[{shop []}]"},
		"nobody's network":     {services{openDB, on("open", "shop_web", env("MODE=db"))}, "shared", "[]"},
		"a URL":                {services{openDB, on("open", "shop_web", env("URL=pg://u:1@db/shop"))}, "shared", "[{shop [shared_db]}]"},
		"a host":               {services{openDB, on("open", "shop_web", env("PGHOST=shared_db"))}, "shared", "[{shop [shared_db]}]"},
		"a port":               {services{openDB, on("open", "shop_web", env("SEEDS=a:1,db:5432"))}, "shared", "[{shop [shared_db]}]"},
		"another domain":       {services{openDB, on("open", "shop_web", env("URL=pg://db.example.com:1"))}, "shared", "[]"},
		"out of reach":         {services{openDB, on("own", "shop_web", env("PGHOST=db"))}, "shared", "[]"},
		"its own has the name": {services{openDB, on("open", "shop_db"), on("open", "shop_web", env("PGHOST=db"))}, "shared", "[]"},
		"a later namesake":     {services{openDB, on("open", "acme_db"), on("open", "shop_web", env("PGHOST=db"))}, "acme", "[]"},
		"shut out by a hub": {
			services{on("hubbed", "shop_db"), on("hubbed", "acme_web", env("PGHOST=db")), on("hubbed", "shared_monitor")},
			"shop", "[{shared [shop_db]}]",
		},
		"joined": {
			services{openDB, on("own", "backup_job", runOptions(`{"HostConfig": {"VolumesFrom": ["service:shared_db:ro"]}}`))},
			"shared", "[{backup [shared_db]}]",
		},
	} {
		state := stackOf(swarm.TaskStateRunning, tc.services...)
		state.Name = tc.of
		for i, service := range state.Services {
			state.Stored[service.ID].Serial = uint64(i)
		}
		for network, owner := range map[string]string{"data": "shared", "own": "shop", "open": "", "hubbed": "shop"} {
			n := object.Network{Network: swarm.Network{ID: network}}
			n.Spec.Annotations = swarm.Annotations{Name: network, Labels: map[string]string{api.LabelStack: owner}}
			if network == "hubbed" {
				n.Hubs = api.Hubs{"shared"}
			}
			state.Networks = append(state.Networks, n)
		}
		if got := fmt.Sprint(state.Users()); got != tc.want {
			t.Errorf("%s: the users of %s are %s, want %s", name, tc.of, got, tc.want)
		}
	}
}

func TestReplicaWithoutDaemonServesUnasked(t *testing.T) {
	for hostState, isUnasked := range map[swarm.NodeState]bool{swarm.NodeStateReady: false, swarm.NodeStateUnknown: true} {
		state := stackOf(swarm.TaskStateRunning, want("web"))
		state.Nodes[0].Status.State = hostState
		state.countReplicas()
		service := &state.Services[0]

		// The replica still counts as running, so HasOutage does not see this case.
		if got := state.ServesUnasked(service); got != isUnasked || state.ReplicaCounts[service.ID].Running != 1 {
			t.Errorf("on a host that is %s: %t, with %+v", hostState, got, state.ReplicaCounts[service.ID])
		}
	}
}
