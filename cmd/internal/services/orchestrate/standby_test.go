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
)

// site gives a service a route, and the update settings of a compose file that has none.
func site(route string, order swarm.UpdateOrder) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.Labels = map[string]string{api.LabelRoutes: route, api.LabelSwitchRoutes: "true", api.LabelAssets: "/assets"}
		s.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: order, FailureAction: swarm.UpdateFailureActionRollback}
		s.RollbackConfig = &swarm.UpdateConfig{Parallelism: 1, Order: order, FailureAction: swarm.UpdateFailureActionContinue}
	}
}

func startFirstSite(s *swarm.ServiceSpec) { site("a.internal:80", swarm.UpdateOrderStartFirst)(s) }

// visited returns the images of the tasks that get new visitors, as in "v1 v1".
func (w *sim) visited(service string) string {
	var images []string
	for _, t := range w.tasks {
		if t.Name == service && t.Serves() && !t.OnStandby() && w.up(t.Node) {
			images = append(images, t.Spec.ContainerSpec.Image)
		}
	}
	slices.Sort(images)
	return strings.Join(images, " ")
}

// watchVisitors runs the simulation, and returns each state that visitors have seen.
func (w *sim) watchVisitors(d time.Duration) []string {
	seen := []string{w.visited("web")}
	w.check = func() { seen = append(seen, w.visited("web")) }
	w.run(d)
	return slices.Compact(seen)
}

func (w *sim) wantVisitors(want ...string) {
	w.Helper()
	if got := w.watchVisitors(3 * time.Minute); !slices.Equal(got, want) {
		w.Errorf("visitors have seen %q, want %q\n%s", got, want, w)
	}
}

func (w *sim) wantUpdate(state swarm.UpdateState, tasks int) {
	w.Helper()
	if got := w.services["web"].Update.State; got != state || w.running("web") != tasks {
		w.Errorf("the update is %s with %d tasks, want %s with %d\n%s", got, w.running("web"), state, tasks, w)
	}
}

func newSite(t *testing.T, changes ...func(*swarm.ServiceSpec)) *sim {
	t.Helper()
	w := newSim(t, 3)
	w.create("web", 3, changes...)
	w.run(time.Minute)
	return w
}

// failsInThirdSlot picks the third replica of an image, just before it would be ready.
func failsInThirdSlot(image string) func(*object.Task) bool {
	return func(t *object.Task) bool {
		return isImage(image)(t) && t.Slot == 3 && t.State() == swarm.TaskStateStarting
	}
}

func TestRoutesSwitchAtFullCapacity(t *testing.T) {
	w := newSite(t, startFirstSite)
	w.update("web", image("v2"))
	w.wantVisitors("v1 v1 v1", "v2 v2 v2")
	w.wantUpdate(swarm.UpdateStateCompleted, 3)

	w.rollback("web")
	w.wantVisitors("v2 v2 v2", "v1 v1 v1")
	w.wantUpdate(swarm.UpdateStateRollbackCompleted, 3)
}

func TestFirstTaskOfAReleaseStartsAlone(t *testing.T) {
	w := newSite(t, startFirstSite)
	w.update("web", image("v2"))

	var created []int
	w.check = func() { created = append(created, strings.Count(w.live("web"), ":v2:")) }
	w.run(time.Minute)
	if got := slices.Compact(created); !slices.Equal(got, []int{1, 3}) {
		t.Errorf("the numbers of new tasks were %v, want 1 and then 3", got)
	}
}

func TestReleaseThatFailsBeforeTheSwitchGetsNoVisitor(t *testing.T) {
	for action, want := range map[swarm.FailureAction]swarm.UpdateState{
		swarm.UpdateFailureActionRollback: swarm.UpdateStateRollbackCompleted,
		swarm.UpdateFailureActionPause:    swarm.UpdateStatePaused,
	} {
		w := newSite(t, startFirstSite, func(s *swarm.ServiceSpec) { s.UpdateConfig.FailureAction = action })
		before := w.live("web")
		w.breaks = failsInThirdSlot("v2")

		w.update("web", image("v2"))
		w.wantVisitors("v1 v1 v1")
		w.wantUpdate(want, 3)
		if after := w.live("web"); after != before {
			t.Errorf("%s: the tasks were %s, and are %s", action, before, after)
		}
	}
}

func TestUpdateThatToleratesFailuresStillSwitches(t *testing.T) {
	w := newSite(t, startFirstSite, func(s *swarm.ServiceSpec) { s.UpdateConfig.FailureAction = swarm.UpdateFailureActionContinue })
	w.breaks = failsInThirdSlot("v2")
	w.update("web", image("v2"))
	w.wantVisitors("v1 v1 v1", "v2 v2")
}

func TestStopFirstSwitchesHalfway(t *testing.T) {
	for name, change := range map[string]func(*swarm.ServiceSpec){
		"by its order":     site("a.internal:80", swarm.UpdateOrderStopFirst),
		"without settings": routes("a.internal:80"),
		"for lack of room": func(s *swarm.ServiceSpec) {
			startFirstSite(s)
			s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSite(t, change)
			w.update("web", image("v2"))
			w.wantVisitors("v1 v1 v1", "v1 v1", "v2", "v2 v2", "v2 v2 v2")
		})
	}
}

func TestGradualUpdates(t *testing.T) {
	for name, change := range map[string]func(*sim, *swarm.ServiceSpec){
		"parallelism in the file": func(_ *sim, s *swarm.ServiceSpec) { s.Labels[api.LabelSwitchRoutes] = "false" },
		"settings of Swarm":       func(_ *sim, s *swarm.ServiceSpec) { delete(s.Labels, api.LabelSwitchRoutes) },
		"a delay":                 func(_ *sim, s *swarm.ServiceSpec) { s.UpdateConfig.Delay = time.Second },
		"no route":                func(_ *sim, s *swarm.ServiceSpec) { delete(s.Labels, api.LabelRoutes) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newSite(t, startFirstSite)
			w.update("web", func(s *swarm.ServiceSpec) {
				image("v2")(s)
				change(w, s)
			})
			w.wantVisitors("v1 v1 v1", "v1 v1 v2", "v1 v2 v2", "v2 v2 v2")
		})
	}
}

func TestStickySessionsGetTheGracePeriod(t *testing.T) {
	for route, want := range map[string]int{"a.internal:80,sticky": 10, "a.internal:80": 0} {
		w := newSite(t, site(route, swarm.UpdateOrderStartFirst))
		w.update("web", image("v2"))

		seconds := 0
		w.check = func() {
			if w.visited("web") == "v2 v2 v2" && strings.Contains(w.live("web"), ":v1:") {
				seconds++
				w.wantUpdate(swarm.UpdateStateUpdating, 6)
			}
		}
		w.run(time.Minute)
		w.wantUpdate(swarm.UpdateStateCompleted, 3)
		if seconds != want {
			t.Errorf("%s: the old tasks have run for %d seconds after the switch, want %d", route, seconds, want)
		}
	}
}

// A scale or a repeated deploy gives the service a new version, while the first new task waits for the switch.
func TestNewVersionDuringTheSwitch(t *testing.T) {
	for seconds := range 12 {
		w := newSite(t, startFirstSite)
		w.update("web", image("v2"))
		w.run(time.Duration(seconds) * time.Second)
		w.update("web", scale(3))
		if got := w.watchVisitors(time.Minute); got[len(got)-1] != "v2 v2 v2" || len(got) > 2 || w.running("web") != 3 {
			t.Errorf("after %d seconds: visitors have seen %q\n%s", seconds, got, w)
		}
	}
}

func TestOneReleaseAtATime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newSim(t, rapid.IntRange(1, 4).Draw(t, "nodes"))
		route := rapid.SampledFrom([]string{"a.internal:80", "a.internal:80,sticky"}).Draw(t, "route")
		order := rapid.SampledFrom([]swarm.UpdateOrder{"stop-first", "start-first"}).Draw(t, "order")
		w.create("web", uint64(rapid.IntRange(1, 5).Draw(t, "replicas")), site(route, order), func(s *swarm.ServiceSpec) {
			s.UpdateConfig.FailureAction = rapid.SampledFrom([]swarm.FailureAction{"pause", "continue", "rollback"}).Draw(t, "action")
			if rapid.Bool().Draw(t, "compose") {
				fromCompose(s)
			}
		})
		w.check = func() {
			if images := slices.Compact(strings.Fields(w.visited("web"))); len(images) > 1 {
				w.Fatalf("visitors see %s\n%s", images, w)
			}
		}

		broken := rapid.IntRange(0, 5).Draw(t, "broken") // of a hundred steps
		w.breaks = func(*object.Task) bool { return rapid.IntRange(0, 99).Draw(t, "breaks") < broken }
		for range rapid.IntRange(1, 10).Draw(t, "events") {
			n := rapid.IntRange(1, len(w.nodes)).Draw(t, "node")
			switch rapid.SampledFrom([]string{"image", "image", "rollback", "scale", "drain", "down", "leader"}).Draw(t, "event") {
			case "image":
				w.update("web", image(fmt.Sprint("v", rapid.IntRange(1, 3).Draw(t, "image"))))
			case "rollback":
				w.rollback("web")
			case "scale":
				w.update("web", scale(uint64(rapid.IntRange(1, 5).Draw(t, "replicas"))))
			case "drain":
				w.node(n).Spec.Availability = swarm.NodeAvailabilityDrain
			case "down":
				w.down(n)
			case "leader":
				w.newLeader()
			}
			w.run(time.Duration(rapid.IntRange(0, 15).Draw(t, "seconds")) * time.Second)
		}

		w.breaks = never
		for i := range w.nodes {
			w.nodes[i].Spec.Availability = swarm.NodeAvailabilityActive
			w.back(i+1, false)
		}
		w.run(time.Minute)
		if paused(w.services["web"]) {
			w.update("web", image("last"))
		}
		w.run(3 * time.Minute)

		spec := w.services["web"].Spec
		replicas := int(*spec.Mode.Replicated.Replicas)
		want := strings.TrimSpace(strings.Repeat(spec.TaskTemplate.ContainerSpec.Image+" ", replicas))
		if got := w.visited("web"); got != want || w.running("web") != replicas || unfinished(w.services["web"]) {
			t.Fatalf("in the end visitors see %q, want %q\n%s", got, want, w)
		}
	})
}

func TestPreviousImageIsTheLastThatHadVisitors(t *testing.T) {
	w := newSite(t, startFirstSite)
	step := func(what string, change func(*swarm.ServiceSpec), want string) {
		t.Helper()
		w.update("web", change)
		w.run(3 * time.Minute)
		for _, task := range w.tasks {
			if live(task) && task.PreviousImage != want {
				t.Fatalf("after %s, a task has the previous image %q, want %q\n%s", what, task.PreviousImage, want, w)
			}
		}
	}

	step("a release", image("v2"), "v1")
	step("a restart", func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }, "v1")
	step("a scale", scale(4), "v1")

	w.breaks = failsInThirdSlot("v3")
	step("a failed release", image("v3"), "v1")
	step("the next release", image("v4"), "v2")
	step("a return", image("v2"), "v4")
}

func TestSwitchGivesUpRoomThatASuccessorNeeds(t *testing.T) {
	reserve := func(gigabytes int64) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: gigabytes << 30}}
		}
	}
	w := newSim(t, 1)
	w.node(1).Description.Resources.MemoryBytes = 4 << 30
	w.create("web", 2, startFirstSite, reserve(1))
	w.run(time.Minute)

	w.update("web", reserve(2))
	w.run(time.Minute)
	w.wantUpdate(swarm.UpdateStateCompleted, 2)
}

func TestReleaseSpreadsTheReplicas(t *testing.T) {
	w := newSim(t, 1)
	w.create("db", 1)
	w.create("web", 2, startFirstSite)
	w.run(time.Minute)

	w.nodes = newSim(t, 2).nodes
	w.update("web", image("v2"))
	w.run(time.Minute)
	if got := w.live("web"); !strings.Contains(got, "n1") || !strings.Contains(got, "n2") {
		t.Errorf("the tasks are %s", got)
	}
}

func TestTaskOnAPausedNodeGoesOnStandby(t *testing.T) {
	w := newSite(t, startFirstSite, func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} })
	w.node(3).Spec.Availability = swarm.NodeAvailabilityPause
	w.update("web", image("v2"))
	w.wantVisitors("v1 v1 v1", "v2 v2")
}

func TestPausedUpdateSwitchesBackAndLetsTasksMove(t *testing.T) {
	w := newSite(t, routes("a.internal:80"))
	w.breaks = func(t *object.Task) bool {
		return isImage("v2")(t) && t.Slot == 2 && t.State() == swarm.TaskStateStarting
	}
	w.update("web", image("v2"))
	w.wantVisitors("v1 v1 v1", "v1 v1", "v2", "v1")

	w.breaks = never
	w.run(time.Minute)
	s := *w.services["web"]
	s.Evacuate = "n1"
	w.services["web"] = &s
	w.run(time.Minute)
	if w.services["web"].Evacuate != "" || w.visited("web") != "v1" {
		t.Errorf("the evacuation has not ended, or visitors see %q\n%s", w.visited("web"), w)
	}
}
