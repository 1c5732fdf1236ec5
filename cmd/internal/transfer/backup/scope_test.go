package backup

import (
	"context"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
)

func TestPathFindings(t *testing.T) {
	web := &object.Service{}
	web.Spec.Name = "web"
	web.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	web.Spec.Labels = map[string]string{api.LabelBackupExclude: "/cache"}
	composed := &object.Service{}
	composed.Spec.Name = "web"
	composed.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}
	gaps := snapshot.Gaps{
		Overlapping: []snapshot.ServiceMount{{Service: web, Mount: mount.Mount{Source: "/srv/media", Target: "/media"}}},
		Paths: []snapshot.ServiceMount{
			{Service: composed, Mount: mount.Mount{Source: "/shop/app.conf", Target: "/app.conf"}, Relative: "./app.conf"},
			{Service: web, Mount: mount.Mount{Source: "/shop/data", Target: "/data"}, Relative: "./data"},
		},
	}
	want := [][2]string{
		{"backup-lacks-path/web:/app.conf", "{type: bind, source: ./app.conf, target: /app.conf, x-copies: false}"},
		{"backup-lacks-path/web:/media", "io.minictl.backup.exclude=/cache,/media"},
	}

	got := pathFindings(gaps, []string{"/shop/app.conf"})
	if len(got) != len(want) {
		t.Fatalf("got %+v", got)
	}
	for i, f := range got {
		if f.Key() != want[i][0] || !strings.Contains(f.Cause+" "+f.Cure+f.Advice, want[i][1]) || !f.IsProblem() {
			t.Errorf("got %+v, want %q", f, want[i])
		}
	}
	if got := pathFindings(snapshot.Gaps{}, nil); len(got) > 0 {
		t.Errorf("without gaps: %+v", got)
	}
}

func TestUncopiedMountHasOneProblem(t *testing.T) {
	web := &object.Service{}
	web.Spec.Name = "web"
	web.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
	file := snapshot.ServiceMount{Service: web, Mount: mount.Mount{Source: "/srv/app.db", Target: "/app.db"}}
	uncopied := []snapshot.UncopiedMount{{ServiceMount: file, Host: "a"}, {ServiceMount: file, Host: "b"}}

	if got := withUncopiedMounts(nil, uncopied); len(got) != 1 || got[0].Key() != "mount-uncopied/web:/app.db" || !got[0].IsProblem() {
		t.Errorf("without backups: %+v", got)
	}
	ofBackups := pathFindings(snapshot.Gaps{Paths: []snapshot.ServiceMount{file}}, []string{file.Source})
	if got := withUncopiedMounts(ofBackups, uncopied); len(got) != 1 {
		t.Errorf("after a backup: %+v", got)
	}
}

func TestHostOfDirectoryIsGone(t *testing.T) {
	for name, c := range map[string]struct {
		isDirectory bool
		member      node.Node
		want        int
	}{
		"only down":   {true, node.Node{ID: "a"}, 0},
		"replaced":    {true, node.Node{ID: "b", Name: "host1"}, 1},
		"demoted":     {true, node.Node{ID: "a", Role: node.Worker}, 1},
		"on a server": {false, node.Node{ID: "b"}, 0},
	} {
		s := setting{Node: "a", Host: "host1", IsDirectory: c.isDirectory}
		if got := s.hostFindings([]node.Member{{Node: c.member}}); len(got) != c.want {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// declaringImages all have the VOLUME /data.
type declaringImages struct{ Images }

func (declaringImages) DeclaredVolumesOfHeld(context.Context, string) ([]string, bool) {
	return []string{"/data"}, true
}

func TestAnonymousVolumesAreNamed(t *testing.T) {
	for name, c := range map[string]struct {
		mount    mount.Mount
		excluded string
		want     string
	}{
		"of the image": {mount: mount.Mount{Type: mount.TypeTmpfs, Target: "/tmp"}, want: "the anonymous volume of db at /data"},
		"of a mount":   {mount: mount.Mount{Type: mount.TypeVolume, Target: "/wal"}, excluded: "/data", want: "the anonymous volume of db at /wal"},
		"named":        {mount: mount.Mount{Type: mount.TypeVolume, Source: "data", Target: "/data"}},
	} {
		db := &object.Service{}
		db.Spec.Name = "db"
		db.Spec.Labels = map[string]string{api.LabelBackupExclude: c.excluded}
		db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{c.mount}}

		leftOut := New(Config{Images: declaringImages{}}).anonymousVolumes(t.Context(), []*object.Service{db})
		if got, _, _ := strings.Cut(strings.Join(leftOut, "\n"), ":"); got != c.want || len(leftOut) > 1 {
			t.Errorf("%s: got %q", name, leftOut)
		}
	}
}
