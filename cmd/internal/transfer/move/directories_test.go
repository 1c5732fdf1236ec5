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
