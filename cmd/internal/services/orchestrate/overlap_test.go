package orchestrate

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"pgregory.net/rapid"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// newComposeService runs five replicas on one host, with the update settings of a compose file that has none.
func newComposeService(t *testing.T, changes ...func(*swarm.ServiceSpec)) *sim {
	t.Helper()
	w := newSim(t, 1)
	w.node(1).Description.Resources.MemoryBytes = 6 << 30
	withoutRoute := func(s *swarm.ServiceSpec) { delete(s.Labels, api.LabelRoutes) }
	w.create("web", 5, append([]func(*swarm.ServiceSpec){startFirstSite, withoutRoute, fromCompose}, changes...)...)
	w.run(time.Minute)
	return w
}

// watchUpdate updates web. It returns each number of new tasks that there has been, and the fewest tasks that have served.
func (w *sim) watchUpdate() (created []int, fewest int) {
	fewest = len(strings.Fields(w.visited("web")))
	w.update("web", image("v2"))
	w.check = func() {
		created = append(created, strings.Count(w.live("web"), ":v2:"))
		fewest = min(fewest, len(strings.Fields(w.visited("web"))))
	}
	w.run(3 * time.Minute)
	return slices.Compact(created), fewest
}

func TestNewReplicasStartTogether(t *testing.T) {
	oneByOne := []int{1, 2, 3, 4, 5}
	for name, c := range map[string]struct {
		change  func(*swarm.ServiceSpec)
		created []int
		fewest  int
	}{
		"by default":              {func(*swarm.ServiceSpec) {}, []int{1, 5}, 5},
		"parallelism in the file": {func(s *swarm.ServiceSpec) { s.Labels[api.LabelSwitchRoutes] = "false" }, oneByOne, 5},
		"a delay":                 {func(s *swarm.ServiceSpec) { s.UpdateConfig.Delay = time.Second }, oneByOne, 5},
		"rules of Swarm":          {func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Labels = nil }, oneByOne, 5},
		"stop-first":              {func(s *swarm.ServiceSpec) { s.UpdateConfig.Order = swarm.UpdateOrderStopFirst }, oneByOne, 4},
		"no room for another":     {func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 5} }, oneByOne, 4},
		"memory for one more": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 1 << 30}}
		}, oneByOne, 4},
		"a shared volume": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "uploads", Target: "/uploads"}}
		}, oneByOne, 5},
	} {
		t.Run(name, func(t *testing.T) {
			w := newComposeService(t, c.change)
			if created, fewest := w.watchUpdate(); !slices.Equal(created, c.created) || fewest < c.fewest {
				t.Errorf("the numbers of new tasks were %v, and %d have served; want %v and %d\n%s", created, fewest, c.created, c.fewest, w)
			}
			w.wantUpdate(swarm.UpdateStateCompleted, 5)
		})
	}
}

func TestNewReplicasLeaveAddresses(t *testing.T) {
	w := newSim(t, 1)
	s := w.create("web", 8, startFirstSite, fromCompose, func(s *swarm.ServiceSpec) { delete(s.Labels, api.LabelRoutes) })
	s.Endpoint.VirtualIPs = []swarm.EndpointVirtualIP{{NetworkID: "small", Addr: netip.MustParsePrefix("10.0.0.2/28")}}
	w.run(time.Minute)

	most := 0
	w.update("web", image("v2"))
	w.check = func() {
		most = max(most, len(slices.DeleteFunc(w.sorted(), (*object.Task).Ended)))
	}
	w.run(3 * time.Minute)
	w.wantUpdate(swarm.UpdateStateCompleted, 8)
	if most != 11 {
		t.Errorf("%d tasks have had addresses at once, want 11: with the service's own, three quarters of 16", most)
	}
}

func TestReplicasWithoutVirtualIPGoOneByOne(t *testing.T) {
	w := newSim(t, 1)
	s := w.create("web", 3, startFirstSite, fromCompose, func(s *swarm.ServiceSpec) { delete(s.Labels, api.LabelRoutes) })
	s.Endpoint.Spec.Mode = swarm.ResolutionModeDNSRR
	w.run(time.Minute)
	if created, _ := w.watchUpdate(); !slices.Equal(created, []int{1, 2, 3}) {
		t.Errorf("the numbers of new tasks were %v", created)
	}
}

func TestLastOldReplicaOutlastsAnEarlyCrash(t *testing.T) {
	w := newComposeService(t, func(s *swarm.ServiceSpec) { s.UpdateConfig.Monitor = 10 * time.Second })
	w.breaks = func(task *object.Task) bool {
		return isImage("v2")(task) && running(task) && w.now.Sub(task.Status.Started) >= 7*time.Second
	}
	w.update("web", image("v2"))

	hasReplacedOthers := false
	for _, seen := range w.watchVisitors(time.Minute) {
		hasReplacedOthers = hasReplacedOthers || strings.Count(seen, "v1") == 1
		if !strings.Contains(seen, "v1") {
			t.Errorf("only %q have served", seen)
		}
	}
	if !hasReplacedOthers {
		t.Error("the crash has come before the new replicas took over")
	}
	w.wantUpdate(swarm.UpdateStateRollbackCompleted, 5)
}

// readyByAge has the hosts report the tasks of some images as they do if a program opens no port.
func (w *sim) readyByAge(images ...string) {
	for _, task := range w.tasks {
		if running(task) && slices.Contains(images, task.Spec.ContainerSpec.Image) {
			task.Status.Portless, task.Status.ReadyByAge = true, true
			w.hosts[task.ID] = task.Status
		}
	}
}

func TestWorkersAreWatchedOnce(t *testing.T) {
	w := newComposeService(t)
	w.readyByAge("v1")
	w.update("web", image("v2"))
	w.plan()
	if created := strings.Count(w.live("web"), ":v2:"); created != 5 {
		t.Fatalf("%d new workers start, want all 5", created)
	}

	for strings.Count(w.visited("web"), "v2") < 5 {
		w.step()
	}
	w.readyByAge("v2")
	w.plan()
	w.run(2 * time.Second) // for the old ones to stop
	w.wantUpdate(swarm.UpdateStateCompleted, 5)
}

func TestSlowServersAreReplacedOneByOne(t *testing.T) {
	w := newComposeService(t)
	w.update("web", image("v2"))
	w.plan()
	for range 20 {
		for _, task := range w.tasks {
			if st, isKnown := w.hosts[task.ID]; isKnown && isImage("v2")(task) {
				st.Portless, st.ReadyByAge = true, true
				w.hosts[task.ID] = st
			}
		}
		w.step()
		isStarting := func(task *object.Task) bool { return live(task) && !running(task) }
		if starting := len(w.tasks) - len(slices.DeleteFunc(w.sorted(), isStarting)); starting > 1 {
			t.Fatalf("%d replicas start at once\n%s", starting, w)
		}
	}
}

func TestOverlappingUpdatesSettle(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newSim(t, rapid.IntRange(1, 2).Draw(t, "nodes"))
		replicas := rapid.IntRange(2, 4).Draw(t, "replicas")
		w.create("web", uint64(replicas), startFirstSite, fromCompose, func(s *swarm.ServiceSpec) {
			delete(s.Labels, api.LabelRoutes)
			s.UpdateConfig.FailureAction = rapid.SampledFrom([]swarm.FailureAction{"pause", "continue", "rollback"}).Draw(t, "action")
		})
		w.run(10 * time.Second)

		crashAfter := time.Duration(rapid.IntRange(0, 6).Draw(t, "crash")) * time.Second
		w.breaks = func(task *object.Task) bool {
			return isImage("bad")(task) && running(task) && w.now.Sub(task.Status.Started) >= crashAfter
		}
		for range 2 {
			w.update("web", image(rapid.SampledFrom([]string{"v1", "v2", "bad"}).Draw(t, "image")))
			w.plan()
			w.run(time.Duration(rapid.IntRange(0, 12).Draw(t, "seconds")) * time.Second)
		}

		w.update("web", image("v2"))
		w.run(40 * time.Second)
		if got, want := w.visited("web"), strings.TrimSpace(strings.Repeat("v2 ", replicas)); got != want || unfinished(w.services["web"]) {
			t.Fatalf("%q serve, want %q and no unfinished update\n%s", got, want, w)
		}
	})
}
