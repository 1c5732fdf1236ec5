package planning

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

func TestRollbackAfterTheHomeHasMoved(t *testing.T) {
	volume := []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/d"}}
	for name, tt := range map[string]struct {
		oldHome      swarm.NodeState
		mounts       []mount.Mount
		runsOn, want string
	}{
		"the old home is lost":   {swarm.NodeStateDown, nil, "new", "new"},
		"a volume has moved too": {swarm.NodeStateReady, volume, "new", "new"},
		"the service has stayed": {swarm.NodeStateDown, volume, "old", "old"},
		"it can return":          {swarm.NodeStateReady, nil, "new", "old"},
	} {
		specOn := func(host string) swarm.ServiceSpec {
			task := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: tt.mounts}, Placement: &swarm.Placement{Constraints: volumebinding.PinTo(host)}}
			return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop_db", Labels: map[string]string{api.LabelStack: "shop"}}, TaskTemplate: task}
		}
		state := &State{
			Name:     "shop",
			Services: []swarm.Service{{Spec: specOn(tt.runsOn)}},
			Nodes:    []swarm.Node{{Description: swarm.NodeDescription{Hostname: "old"}, Status: swarm.NodeStatus{State: tt.oldHome}}},
		}
		earlier := &api.ReleaseSpec{StackSite: api.StackSite{Home: "old"}, Services: []api.ReleaseService{{Spec: specOn("old")}}}

		if got := atPresentHome(state, earlier, "new").Services[0].Spec; !IsKeptOn(got, tt.want) {
			t.Errorf("%s: the constraints are %v", name, got.TaskTemplate.Placement.Constraints)
		}
		if !IsKeptOn(earlier.Services[0].Spec, "old") {
			t.Errorf("%s: the stored release was changed", name)
		}
	}
}

func TestRollbackFollowsAVolumeThatMovedWithoutAPin(t *testing.T) {
	for name, tt := range map[string]struct {
		movedVolume string
		isUsersOwn  bool
		want        string
	}{
		"its volume has moved":         {movedVolume: "data", want: "new"},
		"a later release's volume has": {movedVolume: "other", want: "old"},
		"the constraint is the user's": {movedVolume: "data", isUsersOwn: true, want: "old"},
	} {
		web := want("web", mounting(mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/d"}))
		web.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: volumebinding.PinTo("old")}
		web.HasGivenConstraints = tt.isUsersOwn
		earlier := releaseOf(web)
		binding := &object.Binding{Replica: object.Replica{Service: "web", Slot: 1}, Volume: tt.movedVolume, Node: "n2", Host: "new", ID: "1"}

		got := pinnedToData(earlier, volumebinding.State{Bindings: []*object.Binding{binding}}).Services[0].Spec
		if !IsKeptOn(got, tt.want) {
			t.Errorf("%s: the constraints are %v", name, got.TaskTemplate.Placement.Constraints)
		}
		if !IsKeptOn(earlier.Services[0].Spec, "old") {
			t.Errorf("%s: the stored release was changed", name)
		}
	}
}

func TestRollbackReturnsToItsDirectory(t *testing.T) {
	for name, tt := range map[string]struct {
		oldHost swarm.Node
		bound   []string
		want    string
	}{
		"its host is up":         {host("old", swarm.NodeStateReady), []string{"/srv/db"}, "old"},
		"its host is down":       {host("old", swarm.NodeStateDown), []string{"/srv/db"}, "new"},
		"its host is gone":       {host("other", swarm.NodeStateReady), []string{"/srv/db"}, "new"},
		"a volume has moved too": {host("old", swarm.NodeStateReady), []string{"/srv/db", "data"}, "new"},
	} {
		db := want("db")
		db.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: volumebinding.PinTo("old")}
		db.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeBind, Source: "/srv/db", Target: "/d"}, {Type: mount.TypeVolume, Source: "data", Target: "/v"},
		}
		now := volumebinding.State{Nodes: []object.Node{{Node: tt.oldHost}, {Node: host("new", swarm.NodeStateReady)}}}
		for _, source := range tt.bound {
			now.Bindings = append(now.Bindings, &object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: source, Node: "new"})
		}

		if got := pinnedToData(releaseOf(db), now).Services[0].Spec; !IsKeptOn(got, tt.want) {
			t.Errorf("%s: the constraints are %v", name, got.TaskTemplate.Placement.Constraints)
		}
	}
}
