package orchestrate

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"pgregory.net/rapid"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func options(label string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelRunOptions: label}
	}
}

var (
	overlapping = updating(swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst})
	noRestart   = policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone})
	fixed       = options(`{"Endpoints": {"shop": {"IPAMConfig": {"IPv4Address": "10.0.0.9"}}}}`)
	behindVPN   = options(`{"HostConfig": {"NetworkMode": "service:vpn"}}`)
)

// neverTwo fails the test as soon as a service has two containers on hosts that are up.
func neverTwo(w *sim, service string) {
	w.check = func() {
		all := slices.DeleteFunc(w.sorted(), func(t *object.Task) bool { return t.Name != service || !w.alive(t) || !w.up(t.Node) })
		if len(all) > 1 {
			w.Fatalf("two containers\n%s", w)
		}
	}
}

// head returns a service's only task that is meant to run.
func head(w *sim, service string) *object.Task {
	w.Helper()
	all := slices.DeleteFunc(w.sorted(), func(t *object.Task) bool { return t.Name != service || !live(t) })
	if len(all) != 1 {
		w.Fatalf("%s has %d tasks\n%s", service, len(all), w)
	}
	return all[0]
}

// What two containers cannot share makes start-first fall back to stop-first.
func TestOptionsThatCannotOverlap(t *testing.T) {
	for name, c := range map[string]struct {
		hosts   int
		options func(*swarm.ServiceSpec)
	}{
		"name":         {2, options(`{"Name": "web"}`)},
		"address":      {2, fixed},
		"MAC":          {2, options(`{"Endpoints": {"shop": {"MacAddress": "02:00:00:00:00:01"}}}`)},
		"volume":       {2, options(`{"HostConfig": {"Binds": ["data:/data"]}}`)},
		"volumes-from": {2, options(`{"HostConfig": {"VolumesFrom": ["store"]}}`)},
		"port":         {1, options(`{"HostConfig": {"PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "80"}]}}}`)},
		"namespace":    {1, options(`{"HostConfig": {"NetworkMode": "container:vpn"}}`)},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, c.hosts)
			w.create("web", 1, overlapping, c.options)
			neverTwo(w, "web")
			w.run(10 * time.Second)
			w.update("web", image("v2"))
			w.run(time.Minute)
			wantUpdated(t, w, "web", 1)
		})
	}
}

func TestBindsAreBound(t *testing.T) {
	w := newSim(t, 2)
	w.volume(w.node(2), "data")
	w.create("db", 1, options(`{"HostConfig": {"Binds": ["data:/data"]}}`))
	w.run(10 * time.Second)
	wantLive(t, w, "db", "1:n2:v1:running")

	w.node(2).Spec.Availability = swarm.NodeAvailabilityDrain
	w.run(time.Minute)
	wantWaiting(t, w, "db", "volume data is on host2, which is drained")
}

func TestPortBindingsKeepReplicasApart(t *testing.T) {
	on := func(addr string) func(*swarm.ServiceSpec) {
		return options(`{"HostConfig": {"PortBindings": {"80/tcp": [{"HostIp": "` + addr + `", "HostPort": "80"}]}}}`)
	}

	w := newSim(t, 1)
	w.create("a", 2, on("127.0.0.1"))
	w.create("b", 1, on("127.0.0.2"))
	w.run(10 * time.Second)
	wantWaiting(t, w, "a", "host-mode port already in use")
	wantLive(t, w, "b", "1:n1:v1:running")
}

// An address leaves a host that is down, for good. It stays with one that only lacks its daemon.
func TestFixedAddressMoves(t *testing.T) {
	w := newSim(t, 2)
	w.create("dns", 1, fixed)
	w.run(10 * time.Second)

	w.node(1).Status.State = swarm.NodeStateUnknown
	w.run(5 * time.Minute)
	wantWaiting(t, w, "dns", "may still have the same name or address on host1, whose daemon is down")

	w.down(1)
	w.run(10 * time.Second)
	w.back(1, false)
	w.run(time.Minute)
	wantLive(t, w, "dns", "1:n2:v1:running")
}

func TestJoinerFollowsItsLender(t *testing.T) {
	w := newSim(t, 3)
	joined := func(when string) {
		t.Helper()
		w.run(time.Minute)
		app, vpn := head(w, "app"), head(w, "vpn")
		if !running(app) || app.Node != vpn.Node || app.Joined["vpn"] != (object.Joined{Container: vpn.ID, PID: vpn.Status.PID}) {
			t.Fatalf("%s: it has joined %+v\n%s", when, app.Joined, w)
		}
	}

	w.create("app", 1, behindVPN, noRestart, overlapping)
	neverTwo(w, "app")
	w.run(10 * time.Second)
	wantWaiting(t, w, "app", "it joins a container of service vpn, which has none running")

	w.create("vpn", 1, overlapping, constrained("node.hostname!=host1"))
	w.run(4 * time.Second)
	if head(w, "app").Node == "" || running(head(w, "vpn")) && head(w, "app").State() == swarm.TaskStateAssigned {
		t.Errorf("it waits until the lender is ready\n%s", w)
	}
	joined("at first")

	first := head(w, "app")
	w.newLeader()
	w.update("vpn", inStack)
	if joined("after a new label"); head(w, "app").ID != first.ID {
		t.Errorf("it was replaced for nothing\n%s", w)
	}

	w.update("vpn", image("v2"))
	joined("after the lender's update")
	w.update("app", image("v2"))
	joined("after its own")

	w.nodeOf(head(w, "vpn")).Spec.Availability = swarm.NodeAvailabilityPause
	crashed := head(w, "vpn").ID
	w.breaks = func(t *object.Task) bool { return t.ID == crashed }
	joined("after the lender's crash")

	restarted := *head(w, "vpn")
	restarted.Status.PID++
	w.tasks[restarted.ID], w.hosts[restarted.ID] = &restarted, restarted.Status
	joined("after a restart without a leader")
}

func TestLenderFollowsItsJoinersData(t *testing.T) {
	w := newSim(t, 3)
	w.create("vpn", 1, noRestart)
	w.run(10 * time.Second)
	wantLive(t, w, "vpn", "1:n1:v1:running")

	w.volume(w.node(3), "data")
	w.create("app", 1, behindVPN, volumes("data"))
	w.run(time.Minute)
	wantLive(t, w, "app", "1:n3:v1:running")

	w.move("data", w.node(3), w.node(2))
	w.run(time.Minute)
	wantLive(t, w, "app", "1:n2:v1:running")

	w.node(2).Spec.Availability = swarm.NodeAvailabilityPause
	w.update("vpn", image("v2"))
	w.run(time.Minute)
	wantWaiting(t, w, "vpn", "service app joins its container, so it belongs on host2")
}

func TestLenderIsNotRebalanced(t *testing.T) {
	w := newSim(t, 2)
	w.create("vpn", 1)
	w.create("app", 1, behindVPN)
	w.run(time.Minute)

	w.services["vpn"].Rebalance = true
	if w.run(time.Minute); w.ids != 2 || w.services["vpn"].Rebalance {
		t.Errorf("%d tasks\n%s", w.ids, w)
	}
}

func TestVolumesFromACompletedContainer(t *testing.T) {
	w := newSim(t, 2)
	w.exits = func(t *object.Task) bool { return t.Name == "store" }
	w.create("store", 1, noRestart, constrained("node.hostname==host2"))
	w.create("app", 1, options(`{"HostConfig": {"VolumesFrom": ["service:store:ro"]}}`))
	w.run(time.Minute)
	wantLive(t, w, "app", "1:n2:v1:running")
	if w.ids != 2 {
		t.Errorf("%d tasks\n%s", w.ids, w)
	}

	was := head(w, "app").Joined["store"]
	w.update("store", image("v2"))
	w.run(time.Minute)
	if app := head(w, "app"); !running(app) || app.Joined["store"] == was {
		t.Errorf("it has joined %v\n%s", app.Joined, w)
	}
}

// Whatever happens to a lender, its joiner and their hosts, they end up together and at rest.
func TestWalkWithJoins(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newSim(t, rapid.IntRange(1, 3).Draw(t, "nodes"))
		some := func(what string, all ...func(*swarm.ServiceSpec)) func(*swarm.ServiceSpec) {
			return rapid.SampledFrom(append(all, func(*swarm.ServiceSpec) {})).Draw(t, what)
		}
		w.create("s0", 1, some("order", overlapping), some("address", fixed))
		w.create("s1", 1, some("order", overlapping), some("data", volumes("s1-{{.Task.Slot}}"), constrained("node.hostname==host1")),
			options(`{"HostConfig": {"NetworkMode": "service:s0"}}`))

		broken := rapid.IntRange(0, 10).Draw(t, "broken") // of a hundred steps
		w.breaks = func(*object.Task) bool { return rapid.IntRange(0, 99).Draw(t, "breaks") < broken }
		for range rapid.IntRange(1, 12).Draw(t, "events") {
			event(t, w)
			w.run(time.Duration(rapid.IntRange(0, 12).Draw(t, "seconds")) * time.Second)
		}

		w.breaks, w.full = never, ""
		for i := range w.nodes {
			w.nodes[i].Spec.Availability = swarm.NodeAvailabilityActive
			w.back(i+1, false)
		}
		for _, name := range []string{"s0", "s1"} {
			w.update(name, func(s *swarm.ServiceSpec) { scale(1)(s); image("last")(s) })
		}

		w.run(2 * time.Minute)
		whole(t, w)
		if joined := head(w, "s1").Joined["s0"]; joined.Container != head(w, "s0").ID {
			t.Fatalf("it has joined %v\n%s", joined, w)
		}

		w.writes = 0
		if w.run(20 * time.Second); w.writes > 0 {
			t.Errorf("%d writes at rest\n%s", w.writes, w)
		}
	})
}
