package orchestrate

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func isGlobal(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} }

func constrained(exprs ...string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{Constraints: exprs} }
}

func TestHostDown(t *testing.T) {
	w := newSim(t, 3)
	w.create("web", 3)
	w.create("once", 3, policy(swarm.RestartPolicy{Condition: "none"}))
	w.run(10 * time.Second)

	w.down(3)
	w.run(4 * time.Second) // no delay: four states from assigned to running
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running 3:n1:v1:running 3:n3:v1:running")
	wantLive(t, w, "once", "1:n1:v1:running 2:n2:v1:running 3:n3:v1:running")

	w.back(3, false)
	w.run(4 * time.Second) // what it said last may be from before: nothing ends yet
	if w.running("web") != 4 {
		t.Errorf("%d run before the host can have spoken\n%s", w.running("web"), w)
	}
	w.run(3 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running 3:n3:v1:running") // the newest has ended
}

// A daemon restart or upgrade replaces no task, even if the leader changes. A longer outage does.
func TestDaemonDown(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2)
	w.run(10 * time.Second)
	w.node(2).Status.State = swarm.NodeStateUnknown
	w.run(30 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running")
	w.newLeader()
	w.run(40 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running")
	w.run(30 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running 2:n2:v1:running")
	w.back(2, false)
	w.run(10 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running")
}

func TestHostOfAnotherProtocolKeepsItsReplicas(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2)
	w.run(10 * time.Second)
	w.node(2).Status.State = swarm.NodeStateUnknown
	w.node(2).OtherProtocol = true
	w.run(10 * time.Minute)
	wantLive(t, w, "web", "1:n1:v1:running 2:n2:v1:running")
}

// A host that lost its power returns with its last words, that all runs. Nothing may be ended for that.
func TestHostRebooted(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2)
	w.run(10 * time.Second)
	w.down(2)
	w.run(10 * time.Second)

	w.check = func() {
		for _, task := range w.tasks {
			if task.Node == "n1" && !task.Wanted() {
				t.Fatalf("ended: %s", line(task))
			}
		}
	}

	w.back(2, true)
	w.run(20 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running")
}

// A rebooted host's kernel answers before its daemon has reported that the tasks are gone.
func TestHostAnswersBeforeItsDaemon(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2)
	w.run(10 * time.Second)
	w.down(2)
	w.run(10 * time.Second)

	w.node(2).Status.State = swarm.NodeStateUnknown
	w.run(20 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running 2:n2:v1:running")

	w.back(2, true)
	w.run(20 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running")
}

func TestHostRemoved(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2)
	w.create("all", 0, isGlobal)
	w.run(10 * time.Second)
	w.nodes = w.nodes[:1]
	w.run(10 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running")
	wantLive(t, w, "all", "0:n1:v1:running")
	for _, task := range w.tasks {
		if task.Node == "n2" && (task.Service == "all" || task.State() != swarm.TaskStateOrphaned || task.Desired != swarm.TaskStateShutdown) {
			t.Errorf("not orphaned: %s", line(task))
		}
	}
}

func TestDrain(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2)
	w.create("once", 2, policy(swarm.RestartPolicy{Condition: "none"}))
	w.run(10 * time.Second)
	w.check = func() {
		if w.running("web") < 2 {
			t.Fatalf("a replica is missing\n%s", w)
		}
	}
	w.node(2).Spec.Availability = swarm.NodeAvailabilityDrain
	w.run(10 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running")
	wantLive(t, w, "once", "1:n1:v1:running")

	w.node(2).Spec.Availability = swarm.NodeAvailabilityActive // nothing moves back
	w.run(10 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running")
}

// A task that keeps data waits for its host, and returns to it.
func TestDrainData(t *testing.T) {
	w := newSim(t, 2)
	w.create("db", 1, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}
	})
	w.run(10 * time.Second)
	w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:?:v1:pending")
	for _, task := range w.tasks {
		if live(task) && !strings.HasPrefix(task.Waiting, "no suitable node (volume data is on host1, which is drained") {
			t.Errorf("waits with %q", task.Waiting)
		}
	}

	w.node(1).Spec.Availability = swarm.NodeAvailabilityActive
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:n1:v1:running")
}

// Labels and resources of a node change, and what no longer fits goes.
func TestNodeChanges(t *testing.T) {
	w := newSim(t, 2)
	for i := range w.nodes {
		w.nodes[i].Spec.Labels = map[string]string{"disk": "ssd"}
		w.nodes[i].Description.Resources = swarm.Resources{NanoCPUs: 4e9}
	}
	w.create("db", 2, constrained("node.labels.disk==ssd"))
	w.create("big", 2, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e9}}
	})
	w.run(10 * time.Second)

	w.node(2).Spec.Labels = nil
	w.node(1).Description.Resources.NanoCPUs = 5e8
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:n1:v1:running 2:n1:v1:running")
	wantLive(t, w, "big", "1:n2:v1:running 2:n2:v1:running")
	n := 0
	for _, task := range w.tasks {
		if task.Why == "assigned node no longer meets constraints" && task.Ended() {
			n++
		}
	}
	if n != 2 {
		t.Errorf("%d tasks say why they ended\n%s", n, w)
	}

	w.node(1).Spec.Labels = nil // and nobody else has it
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:?:v1:pending 2:?:v1:pending")
}

func TestGlobal(t *testing.T) {
	w := newSim(t, 3)
	w.node(3).Spec.Labels = map[string]string{"off": "1"}
	w.create("all", 0, isGlobal, constrained("node.labels.off!=1"))
	w.run(10 * time.Second)
	wantLive(t, w, "all", "0:n1:v1:running 0:n2:v1:running")

	w.node(3).Spec.Labels = nil
	w.node(2).Spec.Availability = swarm.NodeAvailabilityDrain
	w.run(10 * time.Second)
	wantLive(t, w, "all", "0:n1:v1:running 0:n3:v1:running")

	w.node(2).Spec.Availability = swarm.NodeAvailabilityActive
	w.node(3).Spec.Availability = swarm.NodeAvailabilityPause
	w.update("all", image("v2"))
	w.run(40 * time.Second)
	wantLive(t, w, "all", "0:n1:v2:running 0:n2:v2:running 0:n3:v1:running")

	w.node(3).Spec.Availability = swarm.NodeAvailabilityActive
	w.down(1)
	w.run(20 * time.Second)
	wantLive(t, w, "all", "0:n1:v2:running 0:n2:v2:running 0:n3:v2:running")
}

// A global service's task that its node cannot take says so, with docker's shorter text.
func TestGlobalWaits(t *testing.T) {
	w := newSim(t, 1)
	w.create("all", 0, isGlobal, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 1e9}}
	})
	w.run(3 * time.Second)
	wantLive(t, w, "all", "0:?n1:v1:pending")
	for _, task := range w.tasks {
		if task.Waiting != "insufficient resources on 1 node" {
			t.Errorf("waits with %q", task.Waiting)
		}
	}
	w.node(1).Description.Resources.NanoCPUs = 1e9
	w.run(5 * time.Second)
	wantLive(t, w, "all", "0:n1:v1:running")
}

func TestGlobalSkipsOtherProcessors(t *testing.T) {
	only := func(archs ...string) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Placement = &swarm.Placement{}
			for _, arch := range archs {
				s.TaskTemplate.Placement.Platforms = append(s.TaskTemplate.Placement.Platforms, swarm.Platform{Architecture: arch})
			}
		}
	}

	w := newSim(t, 2)
	w.node(1).Description.Platform.Architecture, w.node(2).Description.Platform.Architecture = "x86_64", "aarch64"
	w.create("all", 0, isGlobal, only("amd64"))
	w.run(10 * time.Second)
	wantLive(t, w, "all", "0:n1:v1:running")

	w.update("all", only("amd64", "arm64"))
	w.run(40 * time.Second)
	wantLive(t, w, "all", "0:n1:v1:running 0:n2:v1:running")

	w.update("all", func(s *swarm.ServiceSpec) { only("arm64")(s); image("v2")(s) })
	w.run(40 * time.Second)
	wantLive(t, w, "all", "0:n2:v2:running")
	if u := w.services["all"].Update; u == nil || u.State != swarm.UpdateStateCompleted {
		t.Errorf("the update: %+v", u)
	}
}

func TestRebalance(t *testing.T) {
	w := newSim(t, 3)
	w.node(2).Spec.Availability, w.node(3).Spec.Availability = swarm.NodeAvailabilityDrain, swarm.NodeAvailabilityDrain
	w.create("web", 6)
	w.create("one", 1)
	w.run(10 * time.Second)
	w.node(2).Spec.Availability, w.node(3).Spec.Availability = swarm.NodeAvailabilityActive, swarm.NodeAvailabilityActive
	for _, name := range []string{"web", "one"} {
		s := *w.services[name]
		s.Rebalance = true
		w.services[name] = &s
	}

	w.check = func() {
		heirs := 0
		for _, task := range w.tasks {
			if live(task) && !running(task) {
				heirs++
			}
		}
		if w.running("web") < 6 || w.running("one") < 1 || heirs > 1 {
			t.Fatalf("not one at a time, or one is missing\n%s", w)
		}
	}

	w.run(time.Minute)
	on := map[string]int{}
	for _, task := range w.tasks {
		if live(task) {
			on[task.Node]++
		}
	}
	if on["n1"] > 3 || on["n2"] < 2 || on["n3"] < 2 || w.services["web"].Rebalance || w.services["one"].Rebalance {
		t.Errorf("not even: %v\n%s", on, w)
	}
}

// The host that answers "node ls" may see another return before the leader does.
func TestRebalanceAwaitsAHostBriefly(t *testing.T) {
	for after, want := range map[time.Duration]string{2 * time.Second: "n2", time.Minute: "n1"} {
		w := newSim(t, 2)
		w.down(2)
		w.create("web", 2)
		w.run(10 * time.Second)

		w.services["web"].Rebalance = true
		w.run(after)
		w.back(2, true)
		w.run(time.Minute)
		wantLive(t, w, "web", "1:"+want+":v1:running 2:n1:v1:running")
	}
}

func TestPlanKeepsItsInput(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 3)
	w.run(10 * time.Second)
	w.update("web", image("v2"))
	w.breaks = func(t *object.Task) bool { return t.Slot == 2 }
	for range 20 {
		w.now = w.now.Add(time.Second)
		before := w.String()
		Plan(w.state())
		if after := w.String(); before != after {
			t.Fatalf("changed:\n%s\nto\n%s", before, after)
		}
		w.run(time.Second)
	}
}
