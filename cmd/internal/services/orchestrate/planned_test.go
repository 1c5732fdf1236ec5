package orchestrate

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func published(s *swarm.ServiceSpec) {
	s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80}}}
}

func longGrace(s *swarm.ServiceSpec) {
	s.TaskTemplate.ContainerSpec.StopGracePeriod = new(5 * time.Minute)
}

// evacuateNode does to a node what `node evacuate` does.
func (w *sim) evacuateNode(i int) {
	w.node(i).Spec.Availability = swarm.NodeAvailabilityDrain
	w.node(i).Spec.Labels = map[string]string{api.LabelEvacuated: "true"}
}

func TestReplicasThatServeStopLast(t *testing.T) {
	for name, hold := range map[string]func(w *sim, isHeld bool){
		"move": func(w *sim, isHeld bool) {
			w.holds = nil
			if isHeld {
				w.holds = []*object.Hold{{Volume: "uploads", Node: "n1"}}
			}
		},
		"restore": func(w *sim, isHeld bool) { w.node(1).Volumes[0].Restoring = isHeld },
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 1)
			w.dependsOn = []api.Dependency{{Service: "required", Required: true}}
			w.create("web", 1, fromCompose, volumes("uploads"), published, longGrace)
			w.create("php", 1, fromCompose, volumes("uploads"))
			w.create("required", 1, fromCompose, volumes("uploads"), longGrace)
			w.create("portless", 1, fromCompose, volumes("uploads"))
			w.create("patient", 1, volumes("uploads"), longGrace)
			w.run(time.Minute)
			for _, task := range w.sorted() {
				w.report(task.ID, func(st *status) { st.Portless = task.Name == "portless" })
			}
			wantRunning := func(want ...string) {
				t.Helper()
				w.run(time.Minute)
				all := []string{"web", "php", "required", "portless", "patient"}
				if got := slices.DeleteFunc(all, func(name string) bool { return w.running(name) == 0 }); !slices.Equal(got, want) {
					t.Fatalf("%q run, want %q\n%s", got, want, w)
				}
			}

			w.lasts = func(task *object.Task) bool { return task.Name == "portless" }
			hold(w, true)
			wantRunning("web", "php", "required")

			w.lasts = never
			wantRunning()

			hold(w, false)
			wantRunning("web", "php", "required", "portless", "patient")
		})
	}
}

func TestPlannedMoveIgnoresTheRestartPolicy(t *testing.T) {
	drain := func(w *sim) { w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain }
	startingFirst := func(s *swarm.ServiceSpec) {
		fromCompose(s)
		s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
	}
	for name, c := range map[string]struct {
		kind  func(*swarm.ServiceSpec)
		leave func(*sim)
	}{
		"compose, drain":    {fromCompose, drain},
		"compose, reboot":   {startingFirst, func(w *sim) { w.services["app"].Evacuate = "n1" }},
		"compose, new pin":  {fromCompose, func(w *sim) { constrained("node.id==n2")(&w.services["app"].Spec) }},
		"swarm, evacuation": {image("v1"), func(w *sim) { w.evacuateNode(1) }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 2)
			w.create("app", 1, c.kind, neverRestarted)
			w.run(time.Minute)
			w.check = func() {
				if w.running("app") == 0 {
					t.Fatalf("the replica is missing\n%s", w)
				}
			}
			c.leave(w)
			w.run(time.Minute)
			wantLive(t, w, "app", "1:n2:v1:running")
		})
	}
}

func TestEvacuationMovesAReplicaThatIsStarting(t *testing.T) {
	w := newSim(t, 2)
	w.create("app", 1, neverRestarted)
	w.run(2 * time.Second)
	w.evacuateNode(1)
	w.run(time.Minute)
	wantLive(t, w, "app", "1:n2:v1:running")
}

func TestEvacuationOfADeadHostIgnoresTheRestartPolicy(t *testing.T) {
	for _, rebooted := range []bool{false, true} {
		w := newSim(t, 2)
		w.create("app", 1, fromCompose, neverRestarted)
		w.run(time.Minute)
		w.down(1)
		w.run(time.Minute)
		if w.running("app") != 0 {
			t.Fatalf("it was replaced without an evacuation\n%s", w)
		}

		for _, task := range Stranded(w.sorted(), "n1") {
			marked := *task
			marked.Displaced = true
			w.tasks[task.ID] = &marked
		}
		w.run(time.Minute)
		if w.running("app") != 1 {
			t.Fatalf("it was not replaced\n%s", w)
		}

		w.back(1, rebooted)
		w.run(time.Minute)
		if w.running("app") != 1 {
			t.Errorf("after the host's return (rebooted: %t):\n%s", rebooted, w)
		}
	}
}

func TestEvacuationStartsNothingThatHasEnded(t *testing.T) {
	for name, end := range map[string]func(*status){
		"stopped by hand": stoppedByUser,
		"completed":       func(st *status) { st.State = swarm.TaskStateComplete },
	} {
		t.Run(name, func(t *testing.T) {
			w := deployed(t, neverRestarted)
			w.report("t001", end)
			if stranded := Stranded(w.sorted(), "n1"); len(stranded) > 0 {
				t.Errorf("it would start again if its host were dead:\n%s", w)
			}
			w.evacuateNode(1)
			w.run(time.Minute)
			if len(w.tasks) != 1 || w.live("web") != "" {
				t.Errorf("it has started again:\n%s", w)
			}
		})
	}
}

func TestEvacuationLetsRunsFinish(t *testing.T) {
	globalJob := func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}} }
	for name, kind := range map[string][]func(*swarm.ServiceSpec){
		"job":        {job(1, 1)},
		"global job": {globalJob, constrained("node.id==n1")},
		"migration":  {fromCompose, neverRestarted},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 2)
			w.dependsOn = []api.Dependency{{Service: "task", Condition: api.ConditionCompleted}}
			w.hangs = func(*object.Task) bool { return true }
			w.create("task", 1, kind...)
			w.create("web", 0)
			w.run(time.Minute)
			if runs := PreviewEvacuation(w.state(), "n1").Runs; !slices.Equal(runs, []api.HostedRun{{Service: "task", Task: "t001"}}) {
				t.Errorf("the preview has the runs %+v", runs)
			}

			w.evacuateNode(1)
			w.run(time.Minute)
			w.hangs = never
			w.exits = func(*object.Task) bool { return true }
			w.run(time.Minute)
			if len(w.tasks) != 1 || w.tasks["t001"].State() != swarm.TaskStateComplete {
				t.Errorf("it has not run once to its end:\n%s", w)
			}
		})
	}
}

func TestDrainStopsTheJobsOfSwarm(t *testing.T) {
	w := newSim(t, 2)
	w.hangs = func(*object.Task) bool { return true }
	w.create("task", 1, job(1, 1))
	w.run(time.Minute)
	w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain
	w.run(time.Minute)
	wantLive(t, w, "task", "0:n2:v1:running")
}

// TestDrainDropsAGlobalJobThatWaitsForItsHost: the task would otherwise hold up the job and an evacuation for ever.
func TestDrainDropsAGlobalJobThatWaitsForItsHost(t *testing.T) {
	w := newSim(t, 1)
	w.create("task", 1, func(s *swarm.ServiceSpec) {
		s.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
		s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e9}}
	})
	w.run(time.Minute)
	wantLive(t, w, "task", "0:?n1:v1:pending")

	w.evacuateNode(1)
	w.run(time.Minute)
	wantLive(t, w, "task", "")
}

func TestRestoreOfADirectoryRestartsItsReplicas(t *testing.T) {
	w := newSim(t, 1)
	w.create("db", 1, directory)
	w.create("reader", 1, mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/db/public", ReadOnly: true}))
	w.create("other", 1, mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv/db2"}))
	w.run(time.Minute)

	for _, want := range []int{0, 1} {
		w.node(1).Volumes = []volume.Instance{{Name: api.DirectoryVolumeName("db", "/srv/db"), ID: "1", HasDevice: true, Restoring: want == 0}}
		w.run(time.Minute)
		if w.running("db") != want || w.running("reader") != want || w.running("other") != 1 {
			t.Fatalf("want %d of db and of reader\n%s", want, w)
		}
	}
}
