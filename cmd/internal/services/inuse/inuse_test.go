package inuse

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/volume"
)

// spec returns a service without replicas.
func spec(name, ref string, volumes ...string) swarm.ServiceSpec {
	s := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: name}}
	s.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64)}
	s.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: ref}
	for _, v := range volumes {
		s.TaskTemplate.ContainerSpec.Mounts = append(s.TaskTemplate.ContainerSpec.Mounts, mount.Mount{Type: mount.TypeVolume, Source: v})
	}
	return s
}

func example(t *testing.T) *state {
	t.Helper()
	s := &state{deploys: map[string]api.DeployNeeds{}, bindings: []*object.Binding{
		{Replica: object.Replica{Service: "db"}, Volume: "former", Node: "a"},
		{Replica: object.Replica{Service: "db"}, Volume: "arrived", Node: "b", ID: "1"},
		{Replica: object.Replica{Service: "db"}, Volume: "data", Node: "b", Host: "host-b", ID: "2", Chosen: true},
		{Replica: object.Replica{Service: "removed"}, Volume: "orphan", Node: "a"},
		{Replica: object.Replica{Service: "my_blog_db"}, Volume: "my_blog_data-3a6eb0", Node: "a"},
	}}
	s.addSpec("1", spec("db", "db:1", "data", "pg17{{.Task.Slot}}", "{{.Service.Name}}-{{.Node.Hostname}}", "job-{{.Task.ID}}"))
	s.addRelease(&api.ReleaseSpec{Services: []api.ReleaseService{{Spec: spec("shop_old", "old:1", "released")}}})
	s.deploys["shop"] = api.DeployNeeds{Images: []string{"built"}, Volumes: []string{"reserved"}}
	return s
}

func TestVolumes(t *testing.T) {
	s, n := example(t), object.Node{}
	n.ID, n.Description.Hostname = "a", "host-a"

	for name, want := range map[string]bool{
		"data": true, "pg171": true, "pg17250": true, "db-host-a": true, "former": true, "arrived": true, "released": true,
		"reserved": true, "shop_seeded": true, "my_blog_data-3a6eb0": true,
		"data2": false, "pg17": false, "pg17x": false, "db-backup": false, "job-1": false, "orphan": false, "shopping": false,
	} {
		if got := s.needsVolume(n, volume.Instance{Name: name, ID: "1"}); got != want {
			t.Errorf("%s is needed: %t", name, got)
		}
	}
}

func TestVolumeOfAMountedDirectory(t *testing.T) {
	for _, c := range []struct{ stack, prefix string }{{"shop", "shop"}, {"", "web"}} {
		web := spec("web", "web:1")
		web.Labels = map[string]string{api.LabelStack: c.stack}
		web.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: "/srv/uploads/"}}
		s := &state{}
		s.addSpec("1", web)

		for dir, want := range map[string]bool{"/srv/uploads": true, "/srv/other": false} {
			if got := s.needsVolume(object.Node{}, volume.Instance{Name: api.DirectoryVolumeName(c.prefix, dir)}); got != want {
				t.Errorf("%s's volume for %s is needed: %t", c.prefix, dir, got)
			}
		}
	}
}

func TestImages(t *testing.T) {
	s := example(t)
	for tag, want := range map[string]bool{"db:1": true, "old:1": true, "built:latest": true, "db:0": false} {
		if got := s.needsImage(image.Image{RepoTags: []string{tag}}); got != want {
			t.Errorf("%s is needed: %t", tag, got)
		}
	}
}

func TestSuccessor(t *testing.T) {
	s := example(t)
	for _, c := range []struct{ node, volume, want string }{{"a", "data", "host-b"}, {"b", "data", ""}, {"c", "former", ""}} {
		if got := s.successor(c.node, volume.Instance{Name: c.volume}); got != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
