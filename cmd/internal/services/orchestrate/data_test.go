package orchestrate

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func force(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }

func anywhere(s *swarm.ServiceSpec) { s.Labels = map[string]string{"io.minictl.volumes": "anywhere"} }

func inStack(s *swarm.ServiceSpec) {
	s.Labels = map[string]string{"com.docker.stack.namespace": "shop"}
}

func wantWaiting(t *testing.T, w *sim, service, text string) {
	t.Helper()
	for _, task := range w.tasks {
		if task.Name == service && live(task) && strings.Contains(task.Waiting, text) {
			return
		}
	}
	t.Errorf("no task of %s waits with %q\n%s", service, text, w)
}

// database runs db on host2. The other hosts are emptier, and host1 has a volume of the same name.
func database(t *testing.T, changes ...func(*swarm.ServiceSpec)) *sim {
	t.Helper()
	w := newSim(t, 3)
	w.volume(w.node(2), "data")
	w.create("busy", 3, constrained("node.hostname==host2"))
	w.create("db", 1, append(changes, volumes("data"))...)
	w.run(10 * time.Second)
	w.volume(w.node(1), "data")
	return w
}

func TestStaysWithItsData(t *testing.T) {
	for name, event := range map[string]func(*sim){
		"an update":  func(w *sim) { w.update("db", force) },
		"a reboot":   func(w *sim) { w.back(2, true) },
		"a redeploy": func(w *sim) { w.redeploy("db") },
		"no daemon": func(w *sim) {
			w.node(2).Status.State = swarm.NodeStateUnknown
			w.run(3 * time.Minute)
			w.update("db", force)
			w.run(time.Minute)
			w.back(2, false)
		},
		"scaling to none": func(w *sim) {
			w.update("db", scale(0))
			w.run(time.Minute)
			w.update("db", scale(1))
		},
		"scaling down while its host is down": func(w *sim) {
			w.update("db", scale(3))
			w.run(time.Minute)
			w.down(2)
			w.update("db", scale(1))
			w.run(time.Minute)
			w.back(2, true)
		},
		"an update while a slot that was scaled away cannot be stopped": func(w *sim) {
			w.update("db", scale(2))
			w.run(time.Minute)
			w.node(1).Status.State = swarm.NodeStateUnknown
			w.update("db", scale(1))
			w.update("db", force)
		},
		"a restore in place, beside a copy that scaling left": func(w *sim) {
			for _, n := range []uint64{2, 0} {
				w.update("db", scale(n))
				w.run(time.Minute)
			}
			w.node(2).Volumes, w.bindings[object.KeyBinding+"db.1/data"].RemovedFrom = nil, "db"
			w.update("db", scale(1))
			w.run(time.Minute)
			w.data["db.1/data"] = w.volume(w.node(2), "data")
		},
		"an upgrade from a release without bindings": func(w *sim) {
			clear(w.bindings)
			for _, task := range w.tasks {
				task.Volumes, task.SoleWriter = nil, false
			}
			w.run(time.Minute)
			if task := w.newest(); task.ID != "t004" || !task.SoleWriter || len(task.Volumes) == 0 {
				w.Errorf("the running task is not brought up to date\n%s", w)
			}
			w.update("db", force)
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := database(t)
			event(w)
			w.run(time.Minute)
			wantLive(t, w, "db", "1:n2:v1:running")
		})
	}
}

func TestWaitsForItsData(t *testing.T) {
	for why, event := range map[string]func(*sim){
		"is on host2, which is down":              func(w *sim) { w.down(2) },
		"is on host2, whose daemon is down":       func(w *sim) { w.node(2).Status.State = swarm.NodeStateUnknown },
		"is on host2, which has left the cluster": func(w *sim) { w.nodes = w.nodes[:1] },
		"is missing on host2":                     func(w *sim) { w.node(2).Volumes = nil; w.back(2, true) },
		"on host2 is not the one":                 func(w *sim) { w.node(2).Volumes[0].ID = "other"; w.back(2, true) },
		"is on host2: scheduling constraints":     func(w *sim) { w.update("db", constrained("node.hostname==host1")) },
	} {
		t.Run(why, func(t *testing.T) {
			w := database(t)
			event(w)
			w.run(2 * time.Minute)
			wantWaiting(t, w, "db", "volume data "+why)
		})
	}
}

// wantNoContainer checks that a node has been told to remove the containers of a service, which would keep its volumes in use.
func wantNoContainer(t *testing.T, w *sim, service, node string) {
	t.Helper()
	for _, task := range w.tasks {
		if task.Name == service && task.Node == node && !task.Retired {
			t.Errorf("keeps the source in use: %s", line(task))
		}
	}
}

func TestEndedReplicasReleaseTheirOldVolume(t *testing.T) {
	jobs := newJobSim(t, 2, volumes("data"))
	jobs.run(150 * time.Second)
	jobs.want(2, "")
	jobs.move("data", jobs.node(1), jobs.node(2))
	jobs.run(5 * time.Second)
	wantNoContainer(t, jobs.sim, "dump", "n1")

	w := database(t)
	w.services["db"].Stopped = true
	w.run(10 * time.Second)
	w.move("data", w.node(2), w.node(3))
	w.run(5 * time.Second)
	wantNoContainer(t, w, "db", "n2")
}

func TestFollowsItsData(t *testing.T) {
	w := database(t, policy(swarm.RestartPolicy{Condition: "none"}))
	w.move("data", w.node(2), w.node(3))
	w.run(5 * time.Second)
	wantLive(t, w, "db", "1:n3:v1:running")
	wantNoContainer(t, w, "db", "n2")

	w = database(t)
	w.node(2).ID = "n9" // it has left and joined again
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:n9:v1:running")
}

func TestAWorkerRevivesNoTaskOfAReplicaThatLeft(t *testing.T) {
	w := database(t)
	w.node(2).Worker = true
	all := w.sorted()
	old := *all[slices.IndexFunc(all, func(task *object.Task) bool { return task.Name == "db" })]

	w.move("data", w.node(2), w.node(3))
	w.run(10 * time.Second)

	old.Desired, old.Status.Container = swarm.TaskStateShutdown, "" // and it says that the task runs
	w.tasks[old.ID], w.full = &old, "n2"
	w.update("db", image("v2"))
	w.run(30 * time.Second)

	if !slices.ContainsFunc(w.sorted(), func(task *object.Task) bool { return isImage("v2")(task) && running(task) }) {
		t.Errorf("the update waits:\n%s", w)
	}
}

func TestUserChooses(t *testing.T) {
	w := newSim(t, 3)
	w.volume(w.node(1), "data")
	w.volume(w.node(2), "data")
	w.create("db", 1, volumes("data"))
	w.create("backup", 1, volumes("data"))
	w.run(time.Minute)
	wantWaiting(t, w, "db", "volume data is on host1 and host2, and the copies may differ; `minictl service bind db.1 HOST`")

	if err := w.rebind("db", 0, 3, false); err == nil {
		t.Error("bound to a host without the volume")
	}
	for _, node := range []int{2, 3} {
		if err := w.rebind("db", 0, node, node == 3); err != nil {
			t.Fatal(err)
		}
		w.run(time.Minute)
		wantLive(t, w, "db", "1:"+w.node(node).ID+":v1:running")
		wantLive(t, w, "backup", "1:"+w.node(node).ID+":v1:running")
	}
}

func TestFirstPlacement(t *testing.T) {
	for name, c := range map[string]struct {
		deploy func(*sim)
		want   map[string]string
	}{
		"sharers meet where the last of them may run": {func(w *sim) {
			w.create("db", 1, inStack, volumes("data"))
			w.create("files", 1, inStack, volumes("files"))
			w.run(time.Second)
			w.create("backup", 1, inStack, volumes("data", "files"), constrained("node.hostname==host3"))
		}, map[string]string{"db": "1:n3:v1:running", "files": "1:n3:v1:running", "backup": "1:n3:v1:running"}},
		"constraints part them": {func(w *sim) {
			w.create("a", 1, volumes("data"), constrained("node.hostname==host1"))
			w.run(10 * time.Second)
			w.create("b", 1, volumes("data"), constrained("node.hostname==host2"))
		}, map[string]string{"a": "1:n1:v1:running", "b": "1:n2:v1:running"}},
		"a constraint chooses": {func(w *sim) {
			w.volume(w.node(1), "data")
			w.volume(w.node(3), "data")
			w.create("db", 1, volumes("data"), constrained("node.hostname!=host1"))
		}, map[string]string{"db": "1:n3:v1:running"}},
		"a copy per host": {func(w *sim) {
			w.volume(w.node(3), "data")
			w.create("web", 2, volumes("data"))
		}, map[string]string{"web": "1:n3:v1:running 2:n1:v1:running"}},
		"a volume per slot": {func(w *sim) {
			w.volume(w.node(3), "data-1")
			w.volume(w.node(3), "data-2")
			w.create("etcd", 2, volumes("data-{{.Task.Slot}}"))
		}, map[string]string{"etcd": "1:n3:v1:running 2:n3:v1:running"}},
		"a new host has yet to report": {func(w *sim) {
			w.node(3).Identifies = false
			w.create("db", 1, volumes("data"))
			w.run(3 * time.Second)
			w.node(3).Identifies = true
			w.volume(w.node(3), "data")
		}, map[string]string{"db": "1:n3:v1:running"}},
		"a remote volume that only some hosts know": {func(w *sim) {
			w.node(2).Volumes = []volume.Instance{{Name: "data", ID: "a", Portable: true}}
			w.node(3).Volumes = []volume.Instance{{Name: "data", ID: "b", Portable: true}}
			w.create("db", 1, volumes("data"))
			w.run(10 * time.Second)
			w.node(2).Spec.Availability = swarm.NodeAvailabilityDrain
		}, map[string]string{"db": "1:n3:v1:running"}},
		"an import is under way": {func(w *sim) {
			w.node(3).Volumes = []volume.Instance{{Name: "data", Importing: true}}
			w.create("db", 1, volumes("data"))
			w.run(time.Minute)
			w.node(3).Volumes = []volume.Instance{{Name: "data", ID: "imported"}}
		}, map[string]string{"db": "1:n3:v1:running"}},
		"a full disk binds nothing": {func(w *sim) {
			w.full = "n1"
			w.create("db", 1, volumes("data"))
		}, map[string]string{"db": "1:n2:v1:running"}},
		"an unused copy holds back one replica": {func(w *sim) {
			w.volume(w.node(3), "data")
			w.node(3).Spec.Availability = swarm.NodeAvailabilityDrain
			w.create("web", 3, volumes("data"))
		}, map[string]string{"web": "1:?:v1:pending 2:n1:v1:running 3:n2:v1:running"}},
		"a global service left several copies": {func(w *sim) {
			w.create("db", 0, isGlobal, volumes("data"))
			w.run(10 * time.Second)
			w.redeploy("db")
			w.services["db"].Spec.Mode = swarm.ServiceMode{Replicated: &swarm.ReplicatedService{}}
		}, map[string]string{"db": "1:?:v1:pending"}},
		"a local volume does not stand in for a remote one": {func(w *sim) {
			w.volume(w.node(1), "nfs")
			w.node(3).Volumes = []volume.Instance{{Name: "data", ID: "b", Portable: true}}
			w.create("options", 1, nfs)
			w.create("name", 1, volumes("data"), anywhere)
			w.run(10 * time.Second)
			w.nodes = w.nodes[:2]
		}, map[string]string{"options": "1:n2:v1:running", "name": "1:?:v1:pending"}},
		"a rejection binds nothing": {func(w *sim) {
			w.breaks = func(t *object.Task) bool { return t.Node != "n3" }
			w.create("db", 1, volumes("data"))
		}, map[string]string{"db": "1:n3:v1:running"}},
		"neither do scratch volumes": {func(w *sim) {
			w.create("a", 1, volumes("tmp-{{.Task.ID}}"))
			w.create("b", 1, volumes("cache"), anywhere)
			w.run(10 * time.Second)
			w.node(1).Spec.Availability, w.node(2).Spec.Availability = swarm.NodeAvailabilityDrain, swarm.NodeAvailabilityDrain
		}, map[string]string{"a": "1:n3:v1:running", "b": "1:n3:v1:running"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 3)
			c.deploy(w)
			w.run(time.Minute)
			for service, want := range c.want {
				wantLive(t, w, service, want)
			}
		})
	}
}

// However a writer is replaced, and however long it takes to stop, the next one waits.
func TestOneWriter(t *testing.T) {
	for data, mounts := range map[string]func(*swarm.ServiceSpec){"volume": volumes("data"), "directory": directory, "nfs": nfs} {
		for name, event := range map[string]func(*sim){
			"two updates": func(w *sim) { w.update("db", force); w.run(5 * time.Second); w.update("db", force) },
			"a rollback":  func(w *sim) { w.update("db", force); w.run(5 * time.Second); w.rollback("db") },
			"scaling":     func(w *sim) { w.update("db", scale(0)); w.run(time.Second); w.update("db", scale(1)) },
			"a redeploy":  func(w *sim) { w.redeploy("db") },
			"a drain":     func(w *sim) { w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain },
			"no daemon":   func(w *sim) { w.node(1).Status.State = swarm.NodeStateUnknown },
		} {
			t.Run(data+", "+name, func(t *testing.T) {
				w := newSim(t, 2)
				w.create("db", 1, mounts)
				w.run(10 * time.Second)
				w.lasts = w.alive
				w.check = func() {
					if n := w.writers("db"); n > 1 {
						t.Fatalf("%d writers\n%s", n, w)
					}
				}
				event(w)
				w.run(10 * time.Minute)

				w.lasts, w.node(1).Spec.Availability = never, swarm.NodeAvailabilityActive
				w.back(1, false)
				if w.run(time.Minute); w.running("db") != 1 {
					t.Errorf("does not run\n%s", w)
				}
			})
		}
	}
}

func (w *sim) writers(service string) (n int) {
	for _, t := range w.tasks {
		if t.Name == service && w.alive(t) {
			n++
		}
	}
	return n
}

// A host that the cluster cannot reach may still reach the file server.
func TestRemoteWriterWaitsForItsUser(t *testing.T) {
	w := newSim(t, 2)
	w.create("db", 1, nfs)
	w.run(10 * time.Second)
	w.down(1)
	w.run(2 * orphanAfter)
	w.plan()
	wantWaiting(t, w, "db", "`minictl node rm host1`")

	w.nodes = w.nodes[1:]
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:n2:v1:running")
}

// Only the predecessor's own host could see a database on the volume.
func TestRemoteWriterStartsFirstOnlyOnItsHost(t *testing.T) {
	w := newSim(t, 2)
	w.create("db", 1, nfs, func(s *swarm.ServiceSpec) {
		s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
		s.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelOwnNames: "true"}
	})
	w.run(10 * time.Second)
	w.lasts = w.alive
	w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain
	w.run(time.Minute)
	if n := w.writers("db"); n > 1 {
		t.Fatalf("%d writers\n%s", n, w)
	}
}

func TestRenamedRemoteWriterWaits(t *testing.T) {
	w := newSim(t, 2)
	w.create("db", 1, nfs)
	w.run(10 * time.Second)

	w.lasts, w.node(1).Spec.Availability = w.alive, swarm.NodeAvailabilityPause
	delete(w.services, "db")
	w.create("postgres", 1, nfs)
	w.run(time.Minute)
	wantLive(t, w, "postgres", "1:n2:v1:ready")
	wantWaiting(t, w, "postgres", "for service db")

	w.lasts = never
	w.run(time.Minute)
	wantLive(t, w, "postgres", "1:n2:v1:running")
}

func TestOneWriterPerSlot(t *testing.T) {
	w := newSim(t, 2)
	w.create("db", 2, mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/{{.Task.Slot}}"}))
	w.run(10 * time.Second)
	w.node(1).Status.State = swarm.NodeStateUnknown
	if w.run(5 * time.Minute); w.writers("db") != 2 {
		t.Errorf("%d writers\n%s", w.writers("db"), w)
	}
}

// A task that was never told to start is no writer, wherever it is stuck.
func TestUnstartedTaskBlocksNothing(t *testing.T) {
	w := newSim(t, 2)
	w.create("db", 1, nfs)
	w.run(time.Second)
	w.down(1)
	w.redeploy("db")
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:n2:v1:running")
}
