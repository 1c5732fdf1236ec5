package move

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestDirectoryHoldsItsReplica(t *testing.T) {
	v := three()
	db := v.Services["db"].Spec.TaskTemplate.ContainerSpec
	db.Mounts = append(db.Mounts, mount.Mount{Type: mount.TypeBind, Source: "/srv/files", Target: "/files"})
	v.Directories = []*object.Binding{{Replica: v.Bindings[0].Replica, Volume: "/srv/files", Node: "a", Host: "a", Used: true}}
	v.Tasks = []*object.Task{{Name: "db", Slot: 1, Node: "a", Desired: swarm.TaskStateRunning}}

	if _, err := v.planMove([]string{"data"}, "a", "b", nil); !strings.Contains(fmt.Sprint(err), "db.1 also writes to /srv/files on a") {
		t.Errorf("the move of its volume: %v", err)
	}
	groups := v.boundVolumeGroups("a")
	if len(groups) != 1 || !slices.Equal(groups[0].Volumes, []string{"/srv/files", "data"}) || len(groups[0].Targets) != 2 {
		t.Errorf("an evacuation gets %+v", groups)
	}
}

func TestSystemPathsHoldNothingBack(t *testing.T) {
	v := three()
	v.run("web")
	v.run("proxy")
	for _, use := range [][2]string{{"db", "/var/log/mysql"}, {"db", "/run/mysqld"}, {"web", "/run/mysqld"}, {"proxy", "/var/log/nginx"}} {
		spec := v.Services[use[0]].Spec.TaskTemplate.ContainerSpec
		spec.Mounts = append(spec.Mounts, mount.Mount{Type: mount.TypeBind, Source: use[1]})
		replica := object.Replica{Service: use[0], Slot: 1}
		v.Directories = append(v.Directories, &object.Binding{Replica: replica, Volume: use[1], Node: "a", Host: "a", Used: true})
	}
	v.Tasks = []*object.Task{{Name: "db", Slot: 1, Node: "a", Desired: swarm.TaskStateRunning}}

	if p, err := v.planMove([]string{"data"}, "a", "b", nil); err != nil || len(p.Warnings) != 2 {
		t.Errorf("the move of the volume: %v, with the warnings %q", err, p.Warnings)
	}
	var got []string
	for _, g := range v.boundVolumeGroups("a") {
		got = append(got, fmt.Sprint(g.Volumes, g.SystemPaths, g.Replicas, g.WithoutVolumes, g.Targets)+g.Device)
	}
	want := []string{"[] [/var/log/nginx] [proxy.1] [proxy.1] [b c]", "[data] [/run/mysqld /var/log/mysql] [db.1 web.1] [web.1] [b c]"}
	if !slices.Equal(got, want) {
		t.Errorf("an evacuation gets %q", got)
	}
}
