package services_test

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// TestStackKeepsItsNames has a later stack wait for a name, while the first one replaces its service, and drops the name in a release
// that fails.
func TestStackKeepsItsNames(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		cache := func(version string, aliases ...string) swarm.ServiceSpec {
			spec := idle(version)
			spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: shop, Aliases: aliases}}
			return spec
		}
		release := func(version string, cache swarm.ServiceSpec) api.StackDeploy {
			spec := appRelease(version)
			spec.Services = append(spec.Services, api.ReleaseService{Spec: cache, DependsOn: spec.Services[1].DependsOn})
			return api.StackDeploy{Spec: spec}
		}
		wantOwner := func(when string) {
			services, err := object.Services(t.Context(), a.manager().cluster.LocalStore.Store(), store.ReadFromLeader)
			if got := naming.NewTable(services).Lookup("", []naming.Network{{ID: shop}}, "redis").Owner.Stack; err != nil || got != "app" {
				t.Fatalf("after %s, redis is of %q: %v", when, got, err)
			}
		}
		ends := func(number int, want api.ReleaseState) {
			a.until("end", func() bool { r := a.stack().Rollout; return r != nil && r.Release == number && r.State.Ended() })
			if r := a.stack().Rollout; r.State != want {
				t.Fatalf("release %d is not %s: %+v", number, want, r)
			}
		}
		ends(a.submit(release("1", cache("1", "redis"))), api.ReleaseDeployed)

		newcomer := cache("1", "redis")
		newcomer.Name, newcomer.Labels = "acme_redis", map[string]string{api.LabelStack: "acme"}
		dryRun := api.StackDeploy{Spec: &api.ReleaseSpec{Services: []api.ReleaseService{{Spec: newcomer}}}, DryRun: true}
		plan, err := a.manager().stacks.StackDeploy(t.Context(), "acme", dryRun)
		const note = "on the network shop, redis still means app_idle to other projects. They reach this project's as acme_redis"
		if err != nil || !slices.Contains(plan.Notes, note) {
			t.Errorf("the newcomer's plan is %+v: %v", plan, err)
		}
		if _, err := a.manager().control.ServiceCreate(t.Context(), newcomer, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}

		ends(a.submit(release("2-crashing", cache("2"))), api.ReleaseRolledBack)
		wantOwner("a rollback")

		global := cache("3", "redis")
		global.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
		ends(a.submit(release("3", global)), api.ReleaseDeployed)
		wantOwner("a change of the mode")
	})
}
