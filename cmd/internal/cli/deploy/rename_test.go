package deploy

import (
	"testing"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

func TestRenameNeedsPrune(t *testing.T) {
	data, socket := mount.Mount{Source: "data", Target: "/d"}, mount.Mount{Source: "/run/docker.sock", Target: "/s"}
	onDevice := &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"device": "/srv/pg"}}}
	for _, c := range []struct {
		old, next mount.Mount
		refused   int
	}{
		{data, data, 1}, {socket, socket, 0},
		{mount.Mount{Source: "/srv/pg", Target: "/d"}, mount.Mount{Source: "/srv/pg/data", Target: "/d/data"}, 1},
		{mount.Mount{Source: "/srv/pg", Target: "/d"}, mount.Mount{Source: "pg", Target: "/d", VolumeOptions: onDevice}, 1},
		{data, mount.Mount{Source: "data", Target: "/backup"}, 0}, {data, mount.Mount{Source: "data", Target: "/d", ReadOnly: true}, 0},
	} {
		s := stackOf(serviceOf("db", mounting(c.old)))
		app := &composefile.Application{Services: []composefile.Service{{Spec: serviceOf("postgres", mounting(c.next)).Spec}}}
		app.Services[0].Spec.TaskTemplate.ContainerSpec.Image = "shop-postgres" // what is built has its service's name
		if got := renameConflicts(s, app, orphanedServices(s, app)); len(got) != c.refused {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
