package orchestrate

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func wantUpdated(t *testing.T, w *sim, service string, replicas int) {
	t.Helper()
	n := 0
	for _, task := range w.tasks {
		if live(task) && running(task) && task.Spec.ContainerSpec.Image == "v2" {
			n++
		}
	}
	if u := w.services[service].Update; n != replicas || u == nil || u.State != swarm.UpdateStateCompleted {
		t.Errorf("%d of %d replicas are updated\n%s", n, replicas, w)
	}
}

// There are more hosts that reject it than a slot has history.
func TestPastHostsThatReject(t *testing.T) {
	w := newSim(t, 9)
	w.breaks = func(t *object.Task) bool { return t.Node != "n9" }
	w.create("web", 2)
	w.run(time.Minute)
	wantLive(t, w, "web", "1:n9:v1:running 2:n9:v1:running")

	w.update("web", image("v2"))
	w.run(time.Minute)
	wantUpdated(t, w, "web", 2)
}

// A compose file without restart has this policy. A rejected task has not run, so the next one is no restart.
func TestUpdateWithoutRestartsPassesAHostThatRejects(t *testing.T) {
	for _, order := range []swarm.UpdateOrder{swarm.UpdateOrderStopFirst, swarm.UpdateOrderStartFirst} {
		w := newSim(t, 3)
		w.create("web", 3, policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}), func(s *swarm.ServiceSpec) {
			s.UpdateConfig = &swarm.UpdateConfig{Order: order, Parallelism: 1}
		})
		w.run(10 * time.Second)

		w.breaks = func(t *object.Task) bool { return t.Node == "n3" && t.Spec.ContainerSpec.Image == "v2" }
		w.update("web", image("v2"))
		w.run(time.Minute)
		wantUpdated(t, w, "web", 3)

		w.breaks = func(t *object.Task) bool { return t.Spec.ContainerSpec.Image == "v3" }
		w.update("web", image("v3"))
		w.run(time.Minute)
		if !paused(w.services["web"]) || w.running("web") != 3 {
			t.Errorf("%s: an update that every host rejects must pause, and stop no replica\n%s", order, w)
		}
	}
}

// Without a predecessor and a restart policy, nothing repeats the rejected task.
func TestRejectionAfterAHostsDeathFailsTheUpdate(t *testing.T) {
	w := newSim(t, 3)
	w.create("web", 1, policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}))
	w.run(10 * time.Second)
	wantLive(t, w, "web", "1:n1:v1:running")

	w.update("web", func(s *swarm.ServiceSpec) {
		image("v2")(s)
		s.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id!=n1"}}
	})
	w.plan()
	w.down(1)
	w.breaks = always
	w.run(time.Minute)
	if !paused(w.services["web"]) {
		t.Errorf("the update is not paused\n%s", w)
	}
}

func TestPastAFullDisk(t *testing.T) {
	w := newSim(t, 3)
	w.create("old", 3)
	w.run(10 * time.Second)

	w.full = "n3"
	w.create("web", 3)
	w.update("old", image("v2"))
	w.run(90 * time.Second)
	if wantUpdated(t, w, "old", 3); w.running("web") != 3 {
		t.Errorf("%d replicas run\n%s", w.running("web"), w)
	}

	w.full = ""
	w.run(time.Minute)
	whole(t, w)
}

// The leader cannot tell a host with a full disk from one that does not reach it.
func TestSilentHostHasTwoCauses(t *testing.T) {
	w := newSim(t, 1)
	w.full = "n1"
	w.create("web", 1)
	w.run(30 * time.Second)

	wantWaiting(t, w, "web", "is that disk full, or the host cut off from the leader?")
	wantWaiting(t, w, "web", "a full disk or no link to the leader")
}

func TestDeathDuringAnUpdate(t *testing.T) {
	for after := range 20 {
		for node := 1; node <= 3; node++ {
			w := newSim(t, 3)
			w.create("web", 3)
			w.run(10 * time.Second)
			w.update("web", image("v2"))
			w.run(time.Duration(after) * time.Second)
			w.down(node)
			w.run(time.Minute)

			outdated := slices.ContainsFunc(w.sorted(), func(t *object.Task) bool {
				return live(t) && w.up(t.Node) && t.Spec.ContainerSpec.Image != "v2"
			})
			if outdated || w.running("web") != 3 || unfinished(w.services["web"]) {
				t.Fatalf("host%d died %d s into the update\n%s", node, after, w)
			}
		}
	}
}

func TestHostNetworkStopsFirst(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 0, isGlobal, func(s *swarm.ServiceSpec) {
		s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
	})
	w.breaks = func(t *object.Task) bool { return w.alive(t) && w.writers("web") > 1 } // the port is taken
	w.run(10 * time.Second)
	w.update("web", image("v2"))
	w.run(time.Minute)
	wantUpdated(t, w, "web", 1)
}

func TestRollbackRestoresAddresses(t *testing.T) {
	on := func(network string) object.Endpoint {
		return object.Endpoint{VirtualIPs: []swarm.EndpointVirtualIP{{NetworkID: network, Addr: netip.MustParsePrefix("10.0.0.2/24")}}}
	}
	w := newSim(t, 1)
	w.create("web", 1, func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{FailureAction: "rollback"} }).Endpoint = on("old")
	w.run(10 * time.Second)

	w.breaks = func(t *object.Task) bool { return t.Spec.ContainerSpec.Image == "v2" }
	w.update("web", image("v2"))
	w.services["web"].Endpoint, w.services["web"].PreviousEndpoint = on("new"), new(on("old"))
	w.run(time.Minute)
	if got := w.services["web"].Endpoint.VirtualIPs; !slices.Equal(got, on("old").VirtualIPs) {
		t.Errorf("has %v\n%s", got, w)
	}
}
