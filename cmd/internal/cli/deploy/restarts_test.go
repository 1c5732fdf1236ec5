package deploy

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

func TestReplacedMountsRestartTheirService(t *testing.T) {
	var web composefile.Service
	web.Spec.Name = "shop_web"
	web.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/srv/conf"}}}
	conf := []string{"/srv/conf"}

	for name, c := range map[string]struct {
		replaced, removed  []string
		restarts, warnings int
	}{
		"unchanged":         {nil, nil, 0, 0},
		"replaced":          {conf, nil, 1, 0},
		"removed":           {conf, conf, 0, 1},
		"no longer mounted": {[]string{"/srv/other"}, nil, 0, 0},
	} {
		a := &deployAttempt{deployer: &deployer{}, stack: &stackState{}, app: &composefile.Application{Services: []composefile.Service{web}}}
		a.addRestarts([]*hostInspection{{host: "host1", replicas: []replicaMounts{{service: web, replaced: c.replaced, removed: c.removed}}}})
		if len(a.request.Recreate) != c.restarts || len(a.app.Unapplied) != c.warnings {
			t.Errorf("%s: it restarts %q, and warns of %q", name, a.request.Recreate, a.app.Unapplied)
		}
	}
}
