package orchestrate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"pgregory.net/rapid"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Whatever happens to services and hosts: when it is over, each service has as many tasks as it wants, of its last spec, one
// a slot, and the leader has nothing more to write. Leaders change at any moment. At every start, a replica has its own data
// and no other writer; see sim.starts.
func TestWalk(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newSim(t, rapid.IntRange(1, 5).Draw(t, "nodes"))
		walkServices(t, w)
		broken := rapid.IntRange(0, 10).Draw(t, "broken") // of a hundred steps
		w.breaks = func(*object.Task) bool { return rapid.IntRange(0, 99).Draw(t, "breaks") < broken }
		slow := rapid.Bool().Draw(t, "slow")
		w.lasts = func(t *object.Task) bool { return slow && w.alive(t) && w.now.Second()%15 != 0 }

		for range rapid.IntRange(1, 12).Draw(t, "events") {
			event(t, w)
			w.run(time.Duration(rapid.IntRange(0, 12).Draw(t, "seconds")) * time.Second)
		}

		w.breaks, w.lasts, w.full = never, never, ""
		for i := range w.nodes {
			w.nodes[i].Spec.Availability = swarm.NodeAvailabilityActive
			if w.nodes[i].Status.State != swarm.NodeStateReady {
				w.back(i+1, false)
			}
		}

		w.run(time.Minute)
		choose(w)
		for name, s := range w.services {
			if paused(s) {
				w.update(name, image("last"))
			}
		}

		w.run(4 * time.Minute)
		whole(t, w)

		w.writes = 0
		w.run(20 * time.Second)
		if w.writes > 0 {
			t.Errorf("%d writes at rest\n%s", w.writes, w)
		}
	})
}

// choose is a user who is asked which copy of a volume a replica is to have.
func choose(w *sim) {
	for _, t := range w.sorted() {
		if !strings.Contains(t.Waiting, "the copies may differ") {
			continue
		}
		name := volumebinding.Local(t, object.Node{})[0]
		i := slices.IndexFunc(w.nodes, func(n object.Node) bool { c, ok := n.Volume(name); return ok && c.MovedTo == "" })
		if err := w.rebind(t.Name, t.Slot, i+1, false); err != nil {
			w.Fatalf("%v\n%s", err, w)
		}
	}
}

func walkServices(t *rapid.T, w *sim) {
	for i := range rapid.IntRange(1, 3).Draw(t, "services") {
		w.create(fmt.Sprint("s", i), uint64(rapid.IntRange(0, 6).Draw(t, "replicas")), func(s *swarm.ServiceSpec) {
			if rapid.IntRange(0, 3).Draw(t, "global") == 0 {
				s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
			}

			if rapid.Bool().Draw(t, "compose") {
				fromCompose(s)
			}

			config := func() *swarm.UpdateConfig {
				return &swarm.UpdateConfig{
					Parallelism:     uint64(rapid.IntRange(0, 3).Draw(t, "parallelism")),
					Delay:           time.Duration(rapid.IntRange(0, 3).Draw(t, "delay")) * time.Second,
					FailureAction:   rapid.SampledFrom([]swarm.FailureAction{"pause", "continue", "rollback"}).Draw(t, "action"),
					MaxFailureRatio: rapid.SampledFrom([]float32{0, 0.5}).Draw(t, "ratio"),
					Order:           rapid.SampledFrom([]swarm.UpdateOrder{"stop-first", "start-first"}).Draw(t, "order"),
				}
			}
			if rapid.Bool().Draw(t, "configured") {
				s.UpdateConfig, s.RollbackConfig = config(), config()
			}

			if route := rapid.SampledFrom([]string{"", "", "a.internal:80", "a.internal:80,sticky"}).Draw(t, "route"); route != "" {
				s.Labels = map[string]string{api.LabelRoutes: route, api.LabelSwitchRoutes: "true"}
			}

			rapid.SampledFrom([]func(*swarm.ServiceSpec){
				mounting(), mounting(), volumes("data"), volumes(s.Name + "-{{.Task.Slot}}"), directory, nfs,
			}).Draw(t, "data")(s)
		})
	}
}

// event lets one thing happen to a service, a host or the leader.
func event(t *rapid.T, w *sim) {
	name := fmt.Sprint("s", rapid.IntRange(0, len(w.services)-1).Draw(t, "service"))
	i := rapid.IntRange(1, len(w.nodes)).Draw(t, "node")
	switch rapid.SampledFrom([]string{
		"image", "force", "scale", "rollback", "down", "daemon", "back", "reboot", "availability", "leader", "rebalance",
		"redeploy", "decoy", "move", "disk", "move to",
	}).Draw(t, "event") {
	case "image":
		w.update(name, image(fmt.Sprint("v", rapid.IntRange(1, 3).Draw(t, "image"))))
	case "force":
		w.update(name, func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ })
	case "scale":
		if w.services[name].Spec.Mode.Replicated != nil {
			w.update(name, scale(uint64(rapid.IntRange(0, 6).Draw(t, "replicas"))))
		}
	case "rollback":
		w.rollback(name)
	case "redeploy":
		w.redeploy(name)
	case "decoy":
		w.volume(w.node(i), "data")
	case "move":
		from, to := w.node(i), w.node(i%len(w.nodes)+1)
		c, there := from.Volume(name + "-1")
		if other, taken := to.Volume(c.Name); there && c.MovedTo == "" && (!taken || other.MovedTo != "") && w.up(from.ID) && from.ID != w.full {
			w.move(c.Name, from, to)
		}
	case "disk":
		w.full = w.node(i).ID
	case "down":
		w.down(i)
	case "daemon": // is down, and nothing else of the host
		w.node(i).Status.State = swarm.NodeStateUnknown
	case "back":
		if !w.up(w.node(i).ID) {
			w.back(i, false)
		}
	case "reboot":
		w.back(i, true)
	case "availability":
		w.node(i).Spec.Availability = rapid.SampledFrom([]swarm.NodeAvailability{"active", "pause", "drain"}).Draw(t, "availability")
	case "leader":
		w.newLeader()
	case "rebalance":
		s := *w.services[name]
		s.Rebalance = true
		w.services[name] = &s
	case "move to":
		if s := *w.services[name]; s.Spec.Mode.Replicated != nil {
			s.MoveTo = w.node(i).ID
			w.services[name] = &s
		}
	}
}

// whole looks that every service is as it was asked for.
func whole(t testingT, w *sim) {
	t.Helper()
	for name, s := range w.services {
		want := len(w.nodes)
		if s.Spec.Mode.Replicated != nil {
			want = int(*s.Spec.Mode.Replicated.Replicas)
		}

		slots := map[string]bool{}
		for _, task := range w.tasks {
			if task.Name != name || !live(task) {
				continue
			}
			place := fmt.Sprint(task.Slot)
			if task.Slot == 0 {
				place = task.Host()
			}
			if slots[place] {
				t.Errorf("two tasks in slot %s of %s", place, name)
			}
			slots[place] = true
			if !running(task) || task.Spec.ContainerSpec.Image != s.Spec.TaskTemplate.ContainerSpec.Image {
				t.Errorf("not as wanted: %s", line(task))
			}
		}

		if len(slots) != want {
			t.Errorf("%s has %d tasks, wants %d", name, len(slots), want)
		}
		if underway(s) || paused(s) || s.HasMoveRequest() {
			t.Errorf("%s is not at rest: %+v, rebalance %v, move to %q", name, s.Update, s.Rebalance, s.MoveTo)
		}
	}

	if w.failed() {
		t.Fatalf("%s", w)
	}
}

// While no host and no container fails, updates, drains, scaling and rebalancing cost no replica, whatever comes in the
// middle of them: with stop-first as many are missing as are replaced at a time, else none.
func TestWalkLosesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newSim(t, rapid.IntRange(2, 4).Draw(t, "nodes"))
		config := swarm.UpdateConfig{
			Parallelism: uint64(rapid.IntRange(1, 3).Draw(t, "parallelism")),
			Order:       rapid.SampledFrom([]swarm.UpdateOrder{"stop-first", "start-first"}).Draw(t, "order"),
		}
		floor, missing := rapid.IntRange(1, 6).Draw(t, "replicas"), 0
		if config.Order == swarm.UpdateOrderStopFirst {
			missing = int(config.Parallelism)
		}
		w.create("web", uint64(floor), func(s *swarm.ServiceSpec) { s.UpdateConfig, s.RollbackConfig = &config, &config })
		w.run(10 * time.Second)

		w.check = func() {
			if n := w.running("web"); n < floor-missing {
				w.Fatalf("%d run, at least %d should\n%s", n, floor-missing, w)
			}
			slots := map[int]int{}
			for _, t := range w.tasks {
				if live(t) {
					if slots[t.Slot]++; slots[t.Slot] > 2 {
						w.Fatalf("more than a head and an heir in slot %d\n%s", t.Slot, w)
					}
				}
			}
		}

		for range rapid.IntRange(1, 10).Draw(t, "events") {
			switch rapid.SampledFrom([]string{"image", "rollback", "scale", "drain", "leader", "rebalance"}).Draw(t, "event") {
			case "image":
				w.update("web", image(fmt.Sprint("v", rapid.IntRange(1, 3).Draw(t, "image"))))
			case "rollback":
				w.rollback("web")
			case "scale":
				n := rapid.IntRange(1, 6).Draw(t, "replicas")
				floor = min(floor, n)
				w.update("web", scale(uint64(n)))
			case "drain": // one at a time
				for i := range w.nodes {
					w.nodes[i].Spec.Availability = swarm.NodeAvailabilityActive
				}
				w.node(rapid.IntRange(1, len(w.nodes)).Draw(t, "node")).Spec.Availability = swarm.NodeAvailabilityDrain
			case "leader":
				w.newLeader()
			case "rebalance":
				s := *w.services["web"]
				s.Rebalance = true
				w.services["web"] = &s
			}
			w.run(time.Duration(rapid.IntRange(0, 15).Draw(t, "seconds")) * time.Second)
		}
	})
}
