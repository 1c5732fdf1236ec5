package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/volume/manifest"
)

func binding(source string) func(*swarm.ServiceSpec) {
	return mounting(mount.Mount{Type: mount.TypeBind, Source: source})
}

func ofComposeFile(s *swarm.ServiceSpec) {
	s.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelOwnNames: "true"}
}

// onDirectory runs db on host1, which is then the fullest host.
func onDirectory(t *testing.T, changes ...func(*swarm.ServiceSpec)) *sim {
	t.Helper()
	w := newSim(t, 3)
	w.create("db", 1, changes...)
	w.run(10 * time.Second)
	w.create("busy", 3, constrained("node.hostname==host1"))
	w.run(10 * time.Second)
	return w
}

func TestStaysWithItsDirectory(t *testing.T) {
	for name, event := range map[string]func(*sim){
		"its host is off for a while": func(w *sim) { w.down(1); w.run(5 * time.Minute); w.back(1, true) },
		"a redeploy":                  func(w *sim) { w.redeploy("db") },
		"a rebalance":                 func(w *sim) { w.services["db"].Rebalance = true },
		"scaling to none":             func(w *sim) { w.update("db", scale(0)); w.run(time.Minute); w.update("db", scale(1)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := onDirectory(t, directory, constrained("node.hostname!=host3"))
			event(w)
			w.run(time.Minute)
			wantLive(t, w, "db", "1:n1:v1:running")
		})
	}
}

func TestWaitsForItsDirectory(t *testing.T) {
	const cure = "put its files on another host, and run `minictl service bind db.1 HOST`"
	for why, event := range map[string]func(*sim){
		"which is down; if it is gone for good, " + cure: func(w *sim) { w.down(1) },
		"which is drained; to run it elsewhere, " + cure: func(w *sim) { w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain },
		"which has left the cluster; " + cure:            func(w *sim) { w.node(1).ID = "n9" },
	} {
		t.Run(why, func(t *testing.T) {
			w := onDirectory(t, directory)
			event(w)
			w.run(2 * time.Minute)
			wantWaiting(t, w, "db", "/srv/db is on host1, "+why)

			if err := w.rebind("db", 0, 3, false); err != nil {
				t.Fatal(err)
			}
			if w.run(time.Minute); !runsOn(w, "db", "n3") {
				t.Errorf("has not followed the bind\n%s", w)
			}
		})
	}
}

func TestFailedSwitchOfStorageReturnsToItsDirectory(t *testing.T) {
	w := onDirectory(t, directory, constrained("node.hostname!=host3"), rolledBack)
	w.exits = func(task *object.Task) bool { return task.Name == "db" && task.Version == 2 }
	was := w.services["db"]
	w.update("db", constrained("node.hostname==host2"))

	state := w.state()
	table := volumebinding.New(volumebinding.State{Services: state.Services, Nodes: state.Nodes, Bindings: state.Bindings})
	table.Abandon(was, w.services["db"])
	_, ended := table.Changes()
	w.apply(Changes{Unbind: ended})

	w.run(2 * time.Minute)
	wantLive(t, w, "db", "1:n1:v1:running")
}

func TestOnlyLogsFollowTheOtherData(t *testing.T) {
	for source, follows := range map[string]bool{"/var/log/mysql": true, "/srv/files": false} {
		w := onDirectory(t, mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/db"}, mount.Mount{Type: mount.TypeBind, Source: source}))
		w.down(1)
		for _, b := range w.state().Bindings {
			if restored := *b; b.Volume == "/srv/db" {
				restored.Node, restored.Host = "n2", "host2"
				w.apply(Changes{Bind: []*object.Binding{&restored}})
			}
		}
		if w.run(2 * time.Minute); runsOn(w, "db", "n2") != follows {
			t.Errorf("with %s\n%s", source, w)
		}
	}
}

func runsOn(w *sim, service, node string) bool {
	for _, t := range w.tasks {
		if t.Name == service && t.Node == node && t.Serves() {
			return true
		}
	}
	return false
}

func TestMountsWithoutDataBindNothing(t *testing.T) {
	for name, mounts := range map[string]func(*swarm.ServiceSpec){
		"a socket":            binding("/var/run/docker.sock"),
		"a device":            binding("/dev/dri"),
		"the host's logs":     binding("/var/log"),
		"one for each task":   binding("/srv/{{.Task.ID}}"),
		"read-only":           mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/db", ReadOnly: true}),
		"shared by all":       func(s *swarm.ServiceSpec) { directory(s); anywhere(s) },
		"in a global service": func(s *swarm.ServiceSpec) { directory(s); isGlobal(s) },
	} {
		t.Run(name, func(t *testing.T) {
			w := onDirectory(t, mounts)
			w.down(1)
			if w.run(2 * time.Minute); len(w.bindings) > 0 || !runsOn(w, "db", "n2") {
				t.Errorf("bindings %v\n%s", w.bindings, w)
			}
		})
	}
}

func TestFirstPlacementWithinConstraints(t *testing.T) {
	notHost1 := constrained("node.hostname!=host1")
	spread := func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement.MaxReplicas = 1 }
	for name, c := range map[string]struct {
		deploy func(*sim)
		want   string
	}{
		"replicas share a volume": {
			func(w *sim) { w.create("db", 2, ofComposeFile, volumes("data"), notHost1) }, "1:n2:v1:running 2:n2:v1:running",
		},
		"replicas share a directory": {
			func(w *sim) { w.create("db", 2, ofComposeFile, directory, notHost1) }, "1:n2:v1:running 2:n2:v1:running",
		},
		"the file spreads them": {
			func(w *sim) { w.create("db", 2, ofComposeFile, volumes("data"), notHost1, spread) }, "1:n2:v1:running 2:n3:v1:running",
		},
		"services share a directory": {func(w *sim) {
			w.create("web", 1, directory, constrained("node.hostname==host3"))
			w.run(10 * time.Second)
			w.create("db", 1, directory, notHost1)
		}, "1:n3:v1:running"},
		"a renamed service": {func(w *sim) {
			w.create("old", 1, directory, constrained("node.hostname==host3"))
			w.run(10 * time.Second)
			delete(w.services, "old")
			w.create("db", 1, directory)
		}, "1:n3:v1:running"},
		"hosts that lack the directory": {func(w *sim) {
			w.breaks = func(t *object.Task) bool { return t.Node != "n3" }
			w.create("db", 1, directory)
		}, "1:n3:v1:running"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 3)
			c.deploy(w)
			w.run(time.Minute)
			wantLive(t, w, "db", c.want)
		})
	}
}

func TestStartsWithTheFilesOfItsHome(t *testing.T) {
	copied := &mount.VolumeOptions{Labels: manifest.Manifest{Bind: manifest.BindCreate}.Labels(nil)}
	for name, mounts := range map[string]func(*swarm.ServiceSpec){
		"a directory":             directory,
		"a directory with copies": mounting(mount.Mount{Type: mount.TypeVolume, Source: "db-1234", VolumeOptions: copied}),
		"and a volume":            mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/db"}, mount.Mount{Type: mount.TypeVolume, Source: "data"}),
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 3)
			w.stack.Home = "host3"
			w.create("db", 1, ofComposeFile, mounts, constrained("node.hostname!=host1"))
			w.run(time.Minute)
			wantLive(t, w, "db", "1:n3:v1:running")
		})
	}
}
