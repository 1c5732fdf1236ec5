package orchestrate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

const gibibyte = 1 << 30

// newShop returns three hosts of 8 GiB. The first deploy of a project has been given host2.
func newShop(t *testing.T) *sim {
	w := newSim(t, 3)
	for i := range w.nodes {
		w.nodes[i].Description.Resources.MemoryBytes = 8 * gibibyte
		w.nodes[i].MemoryInUse = gibibyte / 8
	}
	w.stack.FirstHost = "host2"
	w.stack.Releases = []api.Release{{State: api.ReleaseDeploying}}
	return w
}

func (w *sim) finishFirstDeploy() {
	w.run(time.Minute)
	w.stack.Releases[0].State = api.ReleaseDeployed
}

func ofShop(s *swarm.ServiceSpec) {
	fromCompose(s)
	s.Labels = map[string]string{api.LabelStack: "shop"}
	s.TaskTemplate.ContainerSpec.Image = s.Name // or those with volumes would count as one database
}

func reservingMemory(bytes int64) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: bytes}}
	}
}

// wantLayout compares the services on each host that is up with a text such as "n1: web; n2: db web".
func wantLayout(t *testing.T, w *sim, want string) {
	t.Helper()
	var hosts []string
	for _, n := range w.nodes {
		var names []string
		for _, task := range w.tasks {
			if task.Node == n.ID && live(task) && w.up(n.ID) {
				names = append(names, task.Name)
			}
		}
		slices.Sort(names)
		if len(names) > 0 {
			hosts = append(hosts, n.ID+": "+strings.Join(names, " "))
		}
	}
	if got := strings.Join(hosts, "; "); got != want {
		t.Errorf("got %q, want %q\n%s", got, want, w)
	}
}

func TestProjectRunsOnOneHost(t *testing.T) {
	member := func(s *swarm.ServiceSpec) { s.Labels[volumebinding.LabelGroup] = "etcd" }
	everywhere := func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} }
	spread := func(s *swarm.ServiceSpec) { s.Labels[api.LabelSpread] = "true" }
	ofSwarm := func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Labels = nil }
	for name, c := range map[string]struct {
		replicas uint64
		change   func(*swarm.ServiceSpec) // of a and b
		want     string
	}{
		"single replicas":      {1, func(*swarm.ServiceSpec) {}, "n2: a b db web"},
		"further replicas":     {2, func(*swarm.ServiceSpec) {}, "n1: a b; n2: a b db web"},
		"a database's members": {1, member, "n1: b; n2: a db web"},
		"constraints":          {1, constrained("node.hostname==host3"), "n2: db web; n3: a b"},
		"global services":      {1, everywhere, "n1: a b; n2: a b db web; n3: a b"},
		"too little room":      {1, reservingMemory(5 * gibibyte), "n1: b; n2: a db web"},
		"x-spread":             {1, spread, "n1: a; n2: b db web"},
		"Swarm's services":     {1, ofSwarm, "n1: a; n2: b db web"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newShop(t)
			w.create("a", c.replicas, ofShop, c.change)
			w.create("b", c.replicas, ofShop, c.change)
			w.create("db", 1, ofShop, volumes("data"))
			w.create("web", 1, ofShop)
			w.finishFirstDeploy()
			wantLayout(t, w, c.want)

			if name != "x-spread" && name != "Swarm's services" { // each update of those chooses anew
				for _, service := range []string{"a", "b", "web"} {
					w.update(service, image("v2"))
					w.run(2 * time.Minute)
				}
				wantLayout(t, w, c.want)
			}
		})
	}
}

func TestFreeServicesLeaveTogetherAndRejoinTheirData(t *testing.T) {
	for name, c := range map[string]struct{ leave, restore func(*sim) }{
		"dead": {func(w *sim) { w.down(2) }, func(w *sim) { w.back(2, true) }},
		"drained": {
			func(w *sim) { w.node(2).Spec.Availability = swarm.NodeAvailabilityDrain },
			func(w *sim) { w.node(2).Spec.Availability = swarm.NodeAvailabilityActive },
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newShop(t)
			w.node(1).MemoryInUse = 4 * gibibyte
			w.create("db", 1, ofShop, volumes("data"))
			for _, service := range []string{"api", "cache", "web"} {
				w.create(service, 1, ofShop)
			}
			w.finishFirstDeploy()

			c.leave(w)
			w.run(2 * time.Minute)
			wantLayout(t, w, "n3: api cache web")
			c.restore(w)
			w.run(2 * time.Minute)
			wantLayout(t, w, "n2: db; n3: api cache web")

			w.update("web", image("v2"))
			w.run(time.Minute)
			wantLayout(t, w, "n2: db web; n3: api cache")
			w.services["api"].Rebalance = true
			w.run(time.Minute)
			wantLayout(t, w, "n2: api db web; n3: cache")
		})
	}
}

func TestProjectWithoutDataStaysWhereItHasFailedOverTo(t *testing.T) {
	w := newShop(t)
	w.create("cache", 1, ofShop)
	w.create("web", 1, ofShop)
	w.finishFirstDeploy()
	w.down(2)
	w.run(2 * time.Minute)
	w.back(2, true)
	w.run(time.Minute)

	w.update("web", image("v2"))
	w.services["cache"].Rebalance = true
	w.run(time.Minute)
	wantLayout(t, w, "n1: cache web")

	w.stack.Home, w.stack.HomeIsChosen = "host3", true
	w.update("web", image("v3"))
	w.update("cache", image("v3"))
	w.run(time.Minute)
	wantLayout(t, w, "n3: cache web")
}

func TestSpreadProjectMovesOnlyWithItsUpdates(t *testing.T) {
	w := newShop(t)
	w.stack.Releases[0].State = api.ReleaseDeployed
	for i, service := range []string{"api", "web", "db"} {
		changes := []func(*swarm.ServiceSpec){ofShop, constrained(fmt.Sprintf("node.id==n%d", i+1))}
		if service == "db" {
			changes = append(changes, volumes("data"))
		}
		w.create(service, 1, changes...)
		w.run(time.Minute)
		w.update(service, func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = nil })
	}
	w.newLeader()
	w.run(time.Minute)
	wantLayout(t, w, "n1: api; n2: web; n3: db")

	w.update("api", image("v2"))
	w.update("web", image("v2"))
	w.run(time.Minute)
	wantLayout(t, w, "n3: api db web")
}

func TestCrashesDoNotSplitAProject(t *testing.T) {
	w := newShop(t)
	w.create("db", 1, ofShop, volumes("data"))
	w.create("web", 1, ofShop)
	w.breaks = func(task *object.Task) bool { return running(task) && task.Name == "web" && task.Node == "n2" }
	w.finishFirstDeploy()
	wantLayout(t, w, "n2: db web")
}

func TestForecastLayout(t *testing.T) {
	w := newShop(t)
	w.create("db", 1, ofShop, volumes("data"), reservingMemory(5*gibibyte))
	w.create("search", 1, ofShop, volumes("index"), reservingMemory(5*gibibyte))
	w.create("gpu", 1, ofShop, constrained("node.id==n3"))
	w.create("web", 3, ofShop)

	want := "{host2 [db web] [{search [host1] it does not fit on host2} " +
		"{gpu [host3] its constraints, its image or its devices rule out host2}] [] %t false " +
		"map[host1:{0 5368709120 []} host2:{0 5368709120 []}]}"
	if got := fmt.Sprint(ForecastLayout(w.state(), "shop")); got != fmt.Sprintf(want, true) {
		t.Errorf("before the deploy: %s", got)
	}
	w.run(time.Minute)
	wantLayout(t, w, "n1: search web; n2: db web; n3: gpu web")

	want = strings.Replace(want, "it does not fit on host2", "its data is there", 1)
	if got := fmt.Sprint(ForecastLayout(w.state(), "shop")); got != fmt.Sprintf(want, false) {
		t.Errorf("after the deploy: %s", got)
	}
}

func TestForecastNamesNoHostThatIsDown(t *testing.T) {
	w := newShop(t)
	w.create("db", 1, ofShop, volumes("data"))
	w.finishFirstDeploy()
	w.down(2)
	w.create("web", 1, ofShop)

	for _, wait := range []time.Duration{0, 2 * time.Minute} {
		w.run(wait)
		if got := ForecastLayout(w.state(), "shop"); got.Host != "host1" || len(got.Apart) > 0 {
			t.Errorf("after %s: %+v", wait, got)
		}
	}
}

func TestForecastSaysWhichServicesWait(t *testing.T) {
	w := newShop(t)
	w.create("old", 3, ofShop, reservingMemory(5*gibibyte))
	w.finishFirstDeploy()
	w.create("new", 1, ofShop, reservingMemory(5*gibibyte))

	state := w.state()
	const want = "[{new no suitable node (insufficient resources on 3 nodes)}]"
	if got := fmt.Sprint(ForecastLayout(state, "shop").Waiting); got != want {
		t.Errorf("beside the old service: %s", got)
	}
	state.Services = slices.DeleteFunc(state.Services, func(s *object.Service) bool { return s.Spec.Name == "old" })
	if got := ForecastLayout(state, "shop").Waiting; got != nil {
		t.Errorf("in place of the old service: %v", got)
	}
}

func TestPreviewNamesTheProjectOnlyOnItsHost(t *testing.T) {
	w := newShop(t)
	w.create("cache", 1, ofShop, updating(swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}))
	w.create("web", 2, ofShop)
	w.finishFirstDeploy()

	for node, want := range map[string][]api.HostedService{
		"n1": {{Name: "web", Movable: 1, Elsewhere: 1}},
		"n2": {{Name: "cache", Movable: 1, Project: "shop"}, {Name: "web", Movable: 1, Elsewhere: 1, Project: "shop"}},
	} {
		if got := PreviewEvacuation(w.state(), node).Services; !slices.Equal(got, want) {
			t.Errorf("%s: got %+v, want %+v", node, got, want)
		}
	}
}

func TestLenderDoesNotFollowAnotherStacksJoiner(t *testing.T) {
	w := newShop(t)
	w.create("vpn", 1, ofShop)
	w.finishFirstDeploy()

	w.create("app", 1, behindVPN, constrained("node.hostname==host1"))
	w.run(time.Minute)
	wantLive(t, w, "vpn", "1:n2:vpn:running")
	wantWaiting(t, w, "app", "it joins the container of service vpn on host2")
}
