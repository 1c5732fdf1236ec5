package compose

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func named(name string, mounts ...mount.Mount) service {
	s := service{name: name}
	s.Service.ID, s.Service.Spec.Name, s.Wanted = name, "shop_"+name, 1
	s.Service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: mounts}
	return s
}

func task(id string, slot int, node string, state swarm.TaskState) swarm.Task {
	t := swarm.Task{ID: id, ServiceID: "web", Slot: slot, NodeID: node, DesiredState: swarm.TaskStateRunning}
	t.CreatedAt, t.Status = time.Unix(int64(id[0]), 0), swarm.TaskStatus{State: state, ContainerStatus: &swarm.ContainerStatus{ContainerID: id}}
	return t
}

func TestReplicasAreThoseThatCount(t *testing.T) {
	hosts := []host{{"up", "h1", true}, {"down", "h2", false}}
	var got []string
	for _, r := range replicasOf([]service{named("web")}, []swarm.Task{
		task("a", 1, "up", swarm.TaskStateFailed), task("b", 1, "up", swarm.TaskStateRunning), task("c", 1, "up", swarm.TaskStateStarting),
		task("d", 2, "down", swarm.TaskStateRunning), task("e", 2, "up", swarm.TaskStateRunning),
		task("f", 3, "down", swarm.TaskStateRunning),
		task("g", 10, "up", swarm.TaskStateFailed), task("h", 10, "up", swarm.TaskStateShutdown),
	}, hosts) {
		got = append(got, fmt.Sprint(r.name(), " ", r.id(), " ", r.state()))
	}

	if want := "web-1 c running, web-1 b running, web-2 e running, web-3 f unknown, web-10 h exited"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

func TestWhichVolumesAreTheProjects(t *testing.T) {
	own := &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: "shop"}}
	db := named("db", mount.Mount{Type: mount.TypeVolume, Source: "shop_data", VolumeOptions: own},
		mount.Mount{Type: mount.TypeVolume, Source: "shop_db_tmp-0a1b2c.{{.Task.Slot}}", VolumeOptions: own},
		mount.Mount{Type: mount.TypeVolume, Source: "{{.Service.Name}}-{{.Task.Slot}}", VolumeOptions: own}, // of stack deploy
		mount.Mount{Type: mount.TypeVolume, Source: "shop_external"})

	p := &project{name: "shop"}
	for _, tt := range []struct {
		name, stack string
		ofDB, ofAll bool
	}{
		{"shop_data", "shop", true, true},
		{"shop_data", "", true, true},
		{"shop_data", "blog", false, false},
		{"shop_db_tmp-0a1b2c.2", "shop", true, true},
		{"shop_cache", "shop", false, true},
		{"shop_cache", "", false, false},
		{"shop_external", "shop", false, false},
	} {
		v := volume.Volume{Name: tt.name, Labels: map[string]string{api.LabelStack: tt.stack}}
		if ofDB, ofAll := p.volumesOf([]service{db}, false).Covers(v), p.volumesOf([]service{db}, true).Covers(v); ofDB != tt.ofDB || ofAll != tt.ofAll {
			t.Errorf("%+v: got %v and %v", tt, ofDB, ofAll)
		}
	}
}

func TestWaitingJobIsNotStopped(t *testing.T) {
	job := named("backup")
	if job.Completed = 1; !job.isIdle() {
		t.Error("rm leaves a one-shot that has completed")
	}
	if job.Service.Spec.Labels = map[string]string{api.LabelSchedule: "@daily"}; job.isIdle() {
		t.Error("rm takes a job that waits for its next run")
	}
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"": "", "42m": "2026-01-02T10:18:00Z", "1700000000.5": "2023-11-14T22:13:20.5Z", "2026-01-02": "2026-01-01T23:00:00Z",
		"2026-01-02T10:30": "2026-01-02T09:30:00Z", "2013-01-02T13:23:37Z": "2013-01-02T13:23:37Z",
	} {
		if got, err := console.ParseTime("--since", text, now); err != nil || formatTime(got) != want {
			t.Errorf("%q: got %s, %v, want %s", text, got, err, want)
		}
	}
}

func FuzzArguments(f *testing.F) {
	for _, seed := range []string{"42m", "1700000000.5", "2026-01-02T10", "web=3", "web:/a:b", "./a:b", "name=^s"} {
		f.Add(seed)
	}

	p := &project{name: "shop", services: []service{named("web")}}
	p.services[0].Service.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	f.Fuzz(func(t *testing.T, text string) {
		if at, err := console.ParseTime("--since", text, time.Unix(0, 0)); err != nil && !at.IsZero() {
			t.Errorf("%s with %v", at, err)
		}
		if s, _, err := p.parseScale(text); err == nil && s.name != "web" {
			t.Errorf("scales %q", s.name)
		}
		if service, path := splitPath(text); service != "" && service+":"+path != text {
			t.Errorf("splits into %q and %q", service, path)
		}
		_, _ = nameFilter([]string{text})
	})
}

func TestDownRemovesOnlyWhatTheFilesHave(t *testing.T) {
	const file = `
services: {db: {image: a, volumes: ["data:/data", /tmp]}, off: {image: a, profiles: [p], volumes: ["tools:/t"]}}
volumes: {data: {}, unused: {}, tools: {}}`
	files, err := composefile.Load(t.Context(), composefile.Options{Name: "shop", Files: []string{"-"}, Stdin: strings.NewReader(file)})
	if err != nil {
		t.Fatal(err)
	}

	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"Service": "shop_db", "Volume": "shop_db_x-0a1b2c.1"}, {"Service": "shop_db", "Volume": "shop_former"},
			{"Service": "shop_db_old", "Volume": "shop_db_old_x-0a1b2c.1"}]`)
	}))
	defer daemon.Close()
	cl, err := client.New(client.WithHost("tcp://" + daemon.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}

	own := &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: "shop"}}
	mounts := func(source string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: source, VolumeOptions: own}
	}
	going := []service{
		named("db", mounts("shop_former"), mounts("shop_db_tmp-0a1b2c"+api.AnonymousVolumeSuffix)), named("orphan", mounts("shop_orphan_x-0a1b2c"+api.AnonymousVolumeSuffix)),
	}

	p := &project{global: &global{}, name: "shop", model: files, cluster: clusterapi.New(cl)}
	c := p.volumesOf(going, true)
	if c.Only, err = p.inFiles(t.Context(), going); err != nil {
		t.Fatal(err)
	}
	for name, stays := range map[string]bool{
		"shop_data": false, "shop_db_tmp-0a1b2c.2": false, "shop_db_x-0a1b2c.1": false,
		"shop_former": true, "shop_unused": true, "shop_tools": true, "shop_orphan_x-0a1b2c.1": true, "shop_db_old_x-0a1b2c.1": true,
	} {
		if v := (volume.Volume{Name: name, Labels: own.Labels}); !c.Covers(v) || c.Only.Covers(v) == stays {
			t.Errorf("%s: want it found, and staying to be %v", name, stays)
		}
	}
}
