package services_test

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/cmd/internal/services/stack"
	"github.com/minictl/minictl/testing/memnet"
	"github.com/minictl/minictl/testing/seeds"
)

// TestStackNeedsNoClient submits releases whose client is gone at once, and kills the leader at any moment of their rollouts. Some
// releases have a migration that fails, or a server that crashes. Each ends deployed or rolled back, as it deserves. No server starts
// before its migration has completed, and each migration runs once.
func TestStackNeedsNoClient(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		var good string
		for i := range 18 {
			version := fmt.Sprint(i, []string{"", "", "-unmigrated", "", "-crashing", "-crashing"}[i%6])
			number := a.submit(api.StackDeploy{Spec: appRelease(version)})

			a.pass(time.Duration(a.s.rng.IntN(16_000)) * time.Millisecond)
			leader := a.leader()
			leader.kill()
			a.pass(10 * time.Second)
			leader.boot()

			want := api.ReleaseRolledBack
			if !strings.Contains(version, "-") {
				want, good = api.ReleaseDeployed, version
			}
			a.ends(number, want, good)
		}

		a.ends(a.submit(api.StackDeploy{To: 2}), api.ReleaseDeployed, "1")

		a.mu.Lock()
		defer a.mu.Unlock()
		for version, runs := range a.migrations {
			if len(runs) != 1 {
				t.Errorf("migration %s has run in %v", version, runs)
			}
		}
	})
}

// TestStackWaitsForASilentMigration cuts a migration's host off until the others take it for down, and ten seconds longer.
func TestStackWaitsForASilentMigration(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		number := a.submit(api.StackDeploy{Spec: appRelease("1")})

		var index int
		a.until("migration", func() bool {
			index = slices.IndexFunc(a.s.hosts, func(h *host) bool { return len(h.running()) > 0 })
			return index >= 0
		})
		silent := a.s.hosts[index]
		other := a.s.hosts[(index+1)%len(a.s.hosts)]

		a.s.cut(func(from, to *host) bool { return from == silent || to == silent })
		a.until("host that is down", func() bool {
			nodes, err := other.nodes(t.Context())
			return err == nil && slices.ContainsFunc(nodes, func(n object.Node) bool { return n.Status.State == swarm.NodeStateDown })
		})
		a.pass(10 * time.Second)
		a.s.cut(nil)

		a.ends(number, api.ReleaseDeployed, "1")
	})
}

// TestStackRollbackNeedsNoClient kills the leader at any moment of a rollback, whose client is gone. No migration is repeated.
func TestStackRollbackNeedsNoClient(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("2")}), api.ReleaseDeployed, "2")

		for i, after := range []time.Duration{0, 20, 200, 1000, 3000, 6000} {
			number := a.submit(api.StackDeploy{})
			a.pass(after * time.Millisecond)
			leader := a.leader()
			leader.kill()
			a.pass(10 * time.Second)
			leader.boot()
			a.ends(number, api.ReleaseDeployed, fmt.Sprint(1+i%2))
		}

		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.migrations["1"]) != 1 || len(a.migrations["2"]) != 1 {
			t.Errorf("the migrations have run in %v", a.migrations)
		}
	})
}

// TestStackRepeatsARelease deploys the current release's files after a failure. That rollout is nothing to wait for, or to warn of.
func TestStackRepeatsARelease(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("2-unmigrated")}), api.ReleaseRolledBack, "1")

		a.submit(api.StackDeploy{Spec: appRelease("1"), Recreate: []string{"app_web"}})
		a.until("readiness", func() bool { return a.stack().Rollout.Ready })
		plan, err := a.s.hosts[0].stacks.StackDeploy(t.Context(), "app", api.StackDeploy{Spec: appRelease("3"), DryRun: true})
		if err != nil || plan.Behind != nil || len(plan.Notes) > 0 {
			t.Errorf("the next plan is %+v: %v", plan, err)
		}
	})
}

// TestStackIsScaledWhileVerified does what compose up -d leaves time for.
func TestStackIsScaledWhileVerified(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")

		three := appRelease("2")
		three.Services[1].Spec.Mode.Replicated.Replicas = new(uint64(3))
		number := a.submit(api.StackDeploy{Spec: three})
		a.until("readiness", func() bool { r := a.stack().Rollout; return r.Release == number && r.Ready })

		c := a.manager().control
		web, err := c.ServiceInspect(t.Context(), "app_web", false)
		if err == nil {
			_, err = c.ServiceUpdate(t.Context(), web.ID, web.Version.Index, appRelease("2").Services[1].Spec, api.ServiceOptions{})
		}
		if err != nil {
			t.Fatal(err)
		}
		a.ends(number, api.ReleaseDeployed, "2")
	})
}

// TestStackStaysRemoved has docker's stack rm come during a rollout that would have pruned a service. The way back must not create it.
func TestStackStaysRemoved(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		first := appRelease("1")
		first.Services = append(first.Services, api.ReleaseService{Spec: idle("1")})
		a.ends(a.submit(api.StackDeploy{Spec: first}), api.ReleaseDeployed, "1")

		a.submit(api.StackDeploy{Spec: appRelease("2"), Remove: []string{"app_idle"}})
		a.until("new server", func() bool { return slices.Contains(a.servers(), "2") })
		for _, name := range []string{"app_idle", "app_migrate", "app_web"} {
			if err := a.manager().control.ServiceRemove(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		a.until("end of the history", func() bool { return len(a.stack().Releases) == 0 })
	})
}

// TestStackLeavesOthersServices gives a name that a rollout has yet to create to a service of no stack.
func TestStackLeavesOthersServices(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")

		second := appRelease("2")
		second.Services = append(second.Services, api.ReleaseService{Spec: idle("2"), DependsOn: second.Services[1].DependsOn})
		number := a.submit(api.StackDeploy{Spec: second})

		other, c := idle("1"), a.manager().control
		other.Labels = nil
		if _, err := c.ServiceCreate(t.Context(), other, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}

		a.ends(number, api.ReleaseRolledBack, "1")
		if v, err := c.ServiceInspect(t.Context(), "app_idle", false); err != nil || v.Spec.Labels[api.LabelStack] != "" {
			t.Errorf("the other service is %+v: %v", v.Spec, err)
		}
	})
}

// TestStackTakesOverFromARollout gives a release up halfway for one that fails. The stack must go back to the last that succeeded.
func TestStackTakesOverFromARollout(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")

		second := a.submit(api.StackDeploy{Spec: appRelease("2")})
		a.until("new server", func() bool { return slices.Contains(a.servers(), "2") })
		if again := a.submit(api.StackDeploy{Spec: appRelease("2")}); again != second {
			t.Errorf("the same release is rolled out as %d and %d", second, again)
		}

		a.ends(a.submit(api.StackDeploy{Spec: appRelease("3-unmigrated")}), api.ReleaseRolledBack, "1")
		if r := a.stack().Releases[1]; r.State != api.ReleaseSuperseded {
			t.Errorf("the release that was given up is %+v", r)
		}

		for _, name := range []string{"app_web", "app_migrate"} { // as docker's stack rm does
			if err := a.manager().control.ServiceRemove(t.Context(), name); err != nil {
				t.Fatal(err)
			}
		}
		a.until("end of the history", func() bool { return len(a.stack().Releases) == 0 })
	})
}

// TestStackHasNoWayBackToASupersededRelease would otherwise run it again after a failed update, or with service rollback.
func TestStackHasNoWayBackToASupersededRelease(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		a.submit(api.StackDeploy{Spec: appRelease("2")})
		a.until("new server", func() bool { return slices.Contains(a.servers(), "2") })
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("3")}), api.ReleaseDeployed, "3")

		if web, err := a.manager().control.ServiceInspect(t.Context(), "app_web", false); err != nil || web.PreviousSpec != nil {
			t.Errorf("a rollback of the service goes to %+v: %v", web.PreviousSpec, err)
		}
	})
}

func TestStackGoesBackToItsSite(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		good, moved := appRelease("1"), appRelease("2-unmigrated")
		good.StackSite = api.StackSite{Home: "host1", Folder: "/srv/app", WritesHostPaths: true}
		moved.StackSite = api.StackSite{Home: "host2", Folder: "/opt/app"}

		a.ends(a.submit(api.StackDeploy{Spec: good}), api.ReleaseDeployed, "1")
		a.ends(a.submit(api.StackDeploy{Spec: moved}), api.ReleaseRolledBack, "1")
		if site := a.stack().StackSite; !site.Equal(good.StackSite) {
			t.Errorf("the next deploy looks for the data at %+v", site)
		}

		superseded := appRelease("3")
		superseded.StackSite = moved.StackSite
		a.submit(api.StackDeploy{Spec: superseded})
		a.ends(a.submit(api.StackDeploy{Spec: moved}), api.ReleaseRolledBack, "1")
		if site := a.stack().StackSite; !site.Equal(good.StackSite) {
			t.Errorf("after a superseded release, the next deploy looks for the data at %+v", site)
		}
	})
}

// The next deploy resets a file's mode only if the site says that the service's present spec has a given one.
func TestGivenAttributesChangeWithTheirService(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		wantGiven := func(when string, want bool) {
			if got := a.stack().GivenAttributes["app_web"]["/key"].Mode; got != want {
				t.Errorf("%s, the mode is given: %v", when, got)
			}
		}
		atHome := func(version string) *api.ReleaseSpec {
			release := appRelease(version)
			release.Home = "host1"
			return release
		}
		first := atHome("1")
		first.GivenAttributes = map[string]api.GivenAttributes{"app_web": {"/key": {Mode: true}}}
		a.ends(a.submit(api.StackDeploy{Spec: first}), api.ReleaseDeployed, "1")

		second := a.submit(api.StackDeploy{Spec: atHome("2")})
		a.until("release", func() bool { return a.stack().Rollout.Release == second })
		wantGiven("while the server waits for its migration", true)
		a.until("new server", func() bool { return slices.Contains(a.servers(), "2") })
		wantGiven("once the server has its new spec", false)

		a.ends(a.submit(api.StackDeploy{Spec: atHome("3-unmigrated")}), api.ReleaseRolledBack, "1")
		wantGiven("after a rollback past the superseded release", true)
	})
}

// TestStackGoesBackToItsCredentials has a release that changes the registry fail. The former one must not get the other's password.
func TestStackGoesBackToItsCredentials(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		from := func(registry, version string) api.StackDeploy {
			r, spec := appRelease(version), idle(version)
			spec.TaskTemplate.ContainerSpec.Image = registry + "/idle:" + version
			r.Services = append(r.Services, api.ReleaseService{Spec: spec})
			return api.StackDeploy{Spec: r, Auth: map[string]string{spec.Name: "for " + registry}}
		}
		a.ends(a.submit(from("one.example", "1")), api.ReleaseDeployed, "1")
		a.ends(a.submit(from("two.example", "2-unmigrated")), api.ReleaseRolledBack, "1")

		c := a.manager().control
		services, err := object.Services(t.Context(), c.Store, true)
		if err != nil {
			t.Fatal(err)
		}
		i := slices.IndexFunc(services, func(s *object.Service) bool { return s.Spec.Name == "app_idle" })
		if auth, err := object.OpenAuth(services[i].Auth, c.Sealer.Open); auth != "for one.example" {
			t.Errorf("the credentials are %q: %v", auth, err)
		}
	})
}

// TestStackRemovesOnlyWhatItHasPlanned gives an orphan's name to another service during the rollout that prunes it.
func TestStackRemovesOnlyWhatItHasPlanned(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		first := appRelease("1")
		first.Services = append(first.Services, api.ReleaseService{Spec: idle("1")})
		a.ends(a.submit(api.StackDeploy{Spec: first}), api.ReleaseDeployed, "1")

		number := a.submit(api.StackDeploy{Spec: appRelease("2"), Remove: []string{"app_idle"}})
		c := a.manager().control
		if err := c.ServiceRemove(t.Context(), "app_idle"); err != nil {
			t.Fatal(err)
		}
		namesake, err := c.ServiceCreate(t.Context(), idle("2"), api.ServiceOptions{})
		if err != nil {
			t.Fatal(err)
		}

		a.ends(number, api.ReleaseDeployed, "2")
		if _, err := c.ServiceInspect(t.Context(), namesake.ID, false); err != nil {
			t.Error(err)
		}
	})
}

// TestStackClaimExpires has a client fall silent while it builds. Another gets the stack, and the first can submit nothing.
func TestStackClaimExpires(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		holder := func(token string) string {
			r, err := a.manager().stacks.StackClaim(t.Context(), "app", api.StackClaim{Token: token, Holder: token})
			if err != nil {
				t.Fatal(err)
			}
			return r.Holder
		}

		for range 10 {
			if holder("first") != "" || holder("second") != "first" {
				t.Fatal("a claim that is renewed does not hold")
			}
			a.pass(api.ClaimLasts / 2)
		}
		a.until("expiry", func() bool { return holder("second") == "" })

		if _, err := a.manager().stacks.StackDeploy(t.Context(), "app", api.StackDeploy{Token: "first", Spec: appRelease("1")}); err == nil {
			t.Error("a release is accepted without its claim")
		}
	})
}

// appRelease has two servers that wait for a migration.
func appRelease(version string) *api.ReleaseSpec {
	service := func(name string) swarm.ServiceSpec {
		return swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: "app_" + name, Labels: map[string]string{api.LabelStack: "app"}},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: name + ":" + version}},
		}
	}

	migrate, web := service("migrate"), service("web")
	migrate.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	migrate.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
	web.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(2))}
	web.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1, Order: swarm.UpdateOrderStartFirst, FailureAction: swarm.UpdateFailureActionRollback}

	return &api.ReleaseSpec{Services: []api.ReleaseService{
		{Spec: migrate},
		{Spec: web, DependsOn: []api.Dependency{{Service: migrate.Name, Condition: api.ConditionCompleted, Required: true}}},
	}}
}

// idle returns a service app_idle without replicas.
func idle(version string) swarm.ServiceSpec {
	spec := appRelease(version).Services[1].Spec
	spec.Name, spec.Mode.Replicated.Replicas = "app_idle", new(uint64(0))
	return spec
}

// application plays the programs of appRelease, and observes them.
type application struct {
	s *simulation

	mu         sync.Mutex
	started    map[string]time.Time // by container
	migrations map[string][]string  // their containers, by version
	migrated   map[string]bool      // by version
}

func simulateApplication(t *testing.T, test func(*testing.T, *application)) {
	t.Helper()
	dir := t.TempDir()
	seed := seeds.First(t)
	synctest.Test(t, func(t *testing.T) {
		a := &application{}
		a.s = &simulation{t: t, rng: rand.New(rand.NewPCG(seed, 0)), net: memnet.New(), did: map[string]int{}, over: map[string][]string{}}
		a.started, a.migrations, a.migrated = map[string]time.Time{}, map[string][]string{}, map[string]bool{}
		defer a.s.close()

		for i := range 3 {
			a.s.hosts = append(a.s.hosts, newHost(a.s, i, dir))
			a.s.hosts[i].boot()
		}
		a.s.begin()

		go func() { // also while the test waits for a host to end
			for sleep(t.Context(), moment) {
				a.play()
			}
		}()
		test(t, a)
	})
}

const moment = 100 * time.Millisecond

// play ends the programs that have run for two seconds, unless they are sound servers.
func (a *application) play() {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, h := range a.s.hosts {
		for _, c := range h.running() {
			program, version, _ := strings.Cut(c.Config.Image, ":")
			if a.started[c.ID].IsZero() {
				if a.started[c.ID] = time.Now(); program == "migrate" {
					a.migrations[version] = append(a.migrations[version], c.ID)
				} else if !a.migrated[version] {
					a.s.t.Errorf("%s starts before its migration has completed", c.Config.Image)
				}
			}

			switch {
			case time.Since(a.started[c.ID]) < 2*time.Second:
			case program == "migrate" && !strings.HasSuffix(version, "unmigrated"):
				a.migrated[version] = true
				_ = h.set(c.ID, "exited", 0)
			case program == "migrate", strings.HasSuffix(version, "crashing"):
				_ = h.set(c.ID, "exited", 1)
			}
		}
	}
}

func (a *application) pass(d time.Duration) { sleep(a.s.t.Context(), d) }

func (a *application) until(what string, ok func() bool) {
	for began := time.Now(); !ok(); a.pass(moment) {
		if time.Since(began) > patience {
			a.s.t.Fatalf("no %s: %+v\n%s", what, a.stack().Rollout, a.s)
		}
	}
}

func (a *application) leader() (h *host) {
	a.until("leader", func() bool {
		i := slices.IndexFunc(a.s.hosts, func(h *host) bool { return h.up() && h.leads() })
		h = a.s.hosts[max(i, 0)]
		return i >= 0
	})
	return h
}

// manager returns any host, once all are together.
func (a *application) manager() *host {
	a.until("healing", func() bool { return a.s.healed() == nil })
	return a.s.hosts[a.s.rng.IntN(len(a.s.hosts))]
}

func (a *application) stack() api.Stack {
	s, _ := a.s.hosts[0].stacks.StackInspect(a.s.t.Context(), "app") // it asks no other host
	return s
}

// submit returns the release's number.
func (a *application) submit(req api.StackDeploy) int {
	t, stacks := a.s.t, a.manager().stacks
	req.Token = "token"

	_, err := stacks.StackClaim(t.Context(), "app", api.StackClaim{Token: req.Token, Holder: "a client"})
	if err != nil {
		t.Fatal(err)
	}
	plan, err := stacks.StackDeploy(t.Context(), "app", req)
	if err != nil {
		t.Fatal(err)
	}
	return plan.Rollout.Release
}

// servers returns the versions that run.
func (a *application) servers() (versions []string) {
	for _, h := range a.s.hosts {
		for _, c := range h.running() {
			if version, is := strings.CutPrefix(c.Config.Image, "web:"); is {
				versions = append(versions, version)
			}
		}
	}
	return versions
}

// ends wants a release to end in a state, and two servers of a version to run then.
func (a *application) ends(number int, state api.ReleaseState, version string) {
	var r *api.StackRollout
	a.until("end", func() bool { r = a.stack().Rollout; return r != nil && r.Release == number && r.State.Ended() })
	if r.State != state {
		a.s.t.Fatalf("release %d is %s, want %s: %+v\n%s", number, r.State, state, r, a.s)
	}

	// The read is fresh, because a host that has just booted knows its leader before it has caught up.
	services, err := object.Services(a.s.t.Context(), a.manager().cluster.LocalStore.Store(), true)
	if err != nil {
		a.s.t.Fatal(err)
	}
	for _, v := range services {
		if ref := v.Spec.TaskTemplate.ContainerSpec.Image; !strings.HasSuffix(ref, ":"+version) {
			a.s.t.Errorf("after release %d, a restart of %s would run %s", number, v.Spec.Name, ref)
		}
	}
	a.until("two servers of "+version, func() bool { return slices.Equal(a.servers(), []string{version, version}) })
}

// What stacks need of a host.

func (h *host) newStacks() *stack.Stacks {
	observe := func(ctx context.Context, _ map[string]bool) (servicestatus.Facts, error) {
		f := servicestatus.Facts{Now: time.Now(), Nodes: map[string]object.Node{}}
		nodes, err := h.nodes(ctx)
		for _, n := range nodes {
			f.Nodes[n.ID] = n
		}
		return f, err
	}
	return &stack.Stacks{
		Log: h.cfg.Log, Services: control.Reporter{Control: h.control, Observe: observe}, Logs: noLogs{}, Copier: copier{h.sim}, Peers: h.cluster.Peers,
		IsClockAhead: func() bool { return false },
	}
}

func (h *host) leads() bool {
	id, led := h.cluster.LocalStore.Leader()
	return led && id == h.cluster.View.Self().ID
}

type noLogs struct{}

func (noLogs) Write(context.Context, string, string, api.LogsOptions, bool, io.Writer) error {
	return nil
}
