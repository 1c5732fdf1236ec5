package volumebinding

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestOtherMembers(t *testing.T) {
	var all []*object.Service
	for _, line := range []string{ // name, stack, image, volume, label
		"db1,shop,pg@a,v1,", "db2,shop,pg@b,v2,", "reports,shop,pg,v3,none", "client,shop,pg,,", "other,blog,pg,v4,",
		"web,shop,app,media,", "worker,shop,app,media,", "s1,shop,one,,sentinels", "s2,shop,two,,sentinels",
	} {
		f := strings.Split(line, ",")
		s := &object.Service{}
		s.Spec.Annotations = swarm.Annotations{Name: f[0], Labels: map[string]string{api.LabelStack: f[1], LabelGroup: f[4]}}
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: f[2], Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: f[3]}}}
		all = append(all, s)
	}

	want := map[string]string{"db1": "db2", "db2": "db1", "s1": "s2", "s2": "s1"}
	for _, s := range all {
		if got := strings.Join(OtherMembers(s, all), " "); got != want[s.Spec.Name] {
			t.Errorf("%s: got %q", s.Spec.Name, got)
		}
	}
}

func TestMembersOfAProject(t *testing.T) {
	for services, want := range map[string]string{ // name, volume[:target], variable
		"db,v1, backup,v2:/dumps,PGHOST=db":             "",
		"db,v1, auth-db,v2, backup,v3:/dumps,PGHOST=db": "",
		"db1,v1:/one, db2,v2:/two,":                     "shop_db2",
		"db1,v1, db2,v2,":                               "shop_db2",
		"main,v1, standby,v2,PRIMARY=main:1":            "shop_standby",
		"a,v1, b,v2, c,v3,":                             "shop_b shop_c",
		"db,v1, auth-db,v2,USER=auth-db":                "",
		"db,v1, backup,shop_backup_data_0a1b2c" + api.AnonymousVolumeSuffix + ",PGHOST=db": "",
	} {
		var all []*object.Service
		for line := range strings.FieldsSeq(services) {
			f := strings.Split(line, ",")
			source, target, _ := strings.Cut(f[1], ":")
			s := &object.Service{}
			s.Spec.Annotations = swarm.Annotations{Name: "shop_" + f[0], Labels: map[string]string{api.LabelStack: "shop"}}
			s.Spec.Mode.Replicated = &swarm.ReplicatedService{}
			s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{
				Image: "pg", Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: source, Target: "/data" + target}}, Env: []string{f[2]},
				Labels: map[string]string{api.LabelOwnNames: "true"},
			}
			all = append(all, s)
		}
		if got := strings.Join(OtherMembers(all[0], all), " "); got != want {
			t.Errorf("%s: got %q", services, got)
		}
	}
}

func TestOnlyASpreadProjectWaitsForItsOtherServices(t *testing.T) {
	for spread, waits := range map[string]bool{"true": true, "": false} {
		s := &object.Service{}
		s.Spec.Labels = map[string]string{api.LabelStack: "shop", api.LabelSpread: spread}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}
		table := New(State{Services: []*object.Service{s}, Nodes: make([]object.Node, 2)})
		if got := table.stackPause(s); (got > 0) != waits {
			t.Errorf("spread %q: it waits for %s", spread, got)
		}
	}
}
