package services_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/probe"
)

// sharedApp plays the stack app, and the stack customer, whose site needs app_db.
type sharedApp struct {
	*application
	lifetime time.Duration
	// goodVersion is the version of app_db with which the site works.
	goodVersion atomic.Value
}

// simulateSharedApp makes app a preview if it has a lifetime.
func simulateSharedApp(t *testing.T, lifetime time.Duration, test func(*testing.T, *sharedApp)) {
	t.Helper()
	simulateApplication(t, func(t *testing.T, base *application) {
		a := &sharedApp{application: base, lifetime: lifetime}
		a.goodVersion.Store("1")
		a.mu.Lock()
		a.migrated["1"] = true
		a.mu.Unlock()

		for _, h := range a.s.hosts {
			ask := func(ctx context.Context, _ string, request probe.Request) (probe.Response, error) {
				result := api.ProbeResult{Status: 500}
				if db, err := h.control.ServiceInspect(ctx, "app_db", false); err == nil && db.Spec.Labels["version"] == a.goodVersion.Load() {
					result.Status = 200
				}
				return probe.Response{Results: slices.Repeat([]api.ProbeResult{result}, len(request.Routes))}, nil
			}
			// Visitors have had errors ever since the first change.
			visitors := func(ctx context.Context) map[string]bool {
				db, _ := h.control.ServiceInspect(ctx, "app_db", false)
				return map[string]bool{"customer.test": db.Spec.Labels["version"] != "1"}
			}
			h.control.ProbeReplicas = probe.Cluster{Store: h.control.Store, Ask: ask, FailingVisitors: visitors}.Probe
		}
		a.deploy(t.Context(), "1")
		a.endsAs(api.ReleaseDeployed)

		site := idle("1")
		site.Annotations = swarm.Annotations{
			Name: "customer_site", Labels: map[string]string{api.LabelStack: "customer", api.LabelRoutes: "http://customer.test:80"},
		}
		site.Mode.Replicated.Replicas = new(uint64(1))
		site.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Image: "site:1", Env: []string{"DB_HOST=app_db"}}
		site.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: shop}}
		site.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone}
		if _, err := a.manager().control.ServiceCreate(t.Context(), site, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		a.until("site", func() bool { return len(a.leader().control.Prober().TakeBaseline(t.Context(), site)) > 0 })
		a.pass(5 * time.Second)
		test(t, a)
	})
}

func (a *sharedApp) request(ctx context.Context, req api.StackDeploy) (api.StackPlan, error) {
	stacks := a.leader().stacks
	req.Token, req.Expires = "token", a.lifetime
	if _, err := stacks.StackClaim(ctx, "app", api.StackClaim{Token: req.Token, Holder: "a client"}); err != nil {
		a.s.t.Fatal(err)
	}
	return stacks.StackDeploy(ctx, "app", req)
}

func (a *sharedApp) deploy(ctx context.Context, version string) {
	db := idle("1")
	db.Name, db.Labels["version"] = "app_db", version
	db.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: shop}}
	release := &api.ReleaseSpec{Services: []api.ReleaseService{{Spec: db}, {Spec: idle("1")}}}
	if _, err := a.request(ctx, api.StackDeploy{Spec: release}); err != nil {
		a.s.t.Fatal(err)
	}
	a.pass(time.Second)
}

func (a *sharedApp) endsAs(state api.ReleaseState) *api.StackRollout {
	a.s.t.Helper()
	a.until("end", func() bool { return !a.stack().HasActiveRollout() })
	r := a.stack().Rollout
	if r.State != state {
		a.s.t.Fatalf("release %d is %s, want %s: %+v", r.Release, r.State, state, r)
	}
	return r
}

func confirming(ctx context.Context, stack string) context.Context {
	return api.WithRequester(ctx, api.Requester{Confirmed: []string{stack}})
}

func TestReleaseIsJudgedByItsUsersRoutes(t *testing.T) {
	t.Parallel()
	simulateSharedApp(t, 0, func(t *testing.T, a *sharedApp) {
		a.deploy(t.Context(), "2")
		got := a.endsAs(api.ReleaseRolledBack).Error
		const cause = "customer uses app, and http://customer.test answered before"
		if !strings.Contains(got, cause) || !strings.HasSuffix(got, "--confirm customer") {
			t.Errorf("the error is %q", got)
		}

		a.deploy(t.Context(), "restarted") // the site takes a while to reconnect
		a.pass(10 * time.Second)
		a.goodVersion.Store("restarted")
		a.endsAs(api.ReleaseDeployed)

		a.deploy(confirming(t.Context(), "customer"), "3")
		a.endsAs(api.ReleaseDeployed)
		a.deploy(t.Context(), "4") // the site was broken before
		a.endsAs(api.ReleaseDeployed)

		a.goodVersion.Store("4")
		a.deploy(t.Context(), "5")
		a.succeeds(a.operate(api.StackOperation{Stack: "customer", Verb: api.VerbStop, Services: []string{"customer_site"}}))
		a.endsAs(api.ReleaseDeployed)
	})
}

// site returns the customer's replica, which is the only container.
func (a *sharedApp) site() (h *host, containerID string) {
	h = a.s.hosts[slices.IndexFunc(a.s.hosts, func(h *host) bool { return len(h.running()) > 0 })]
	return h, h.running()[0].ID
}

func TestReleaseThatCrashesAUserIsRolledBack(t *testing.T) {
	t.Parallel()
	simulateSharedApp(t, 0, func(t *testing.T, a *sharedApp) {
		a.deploy(t.Context(), "2")
		h, id := a.site()
		_ = h.set(id, container.StateExited, 1)
		a.endsAs(api.ReleaseRolledBack)
	})
}

func TestUsersDeadHostFailsNoRelease(t *testing.T) {
	t.Parallel()
	simulateSharedApp(t, 0, func(t *testing.T, a *sharedApp) {
		a.deploy(t.Context(), "2")
		dead, _ := a.site()
		a.s.cut(func(from, to *host) bool { return from == dead || to == dead })
		a.pass(2 * time.Minute)
		a.s.cut(nil)
		a.endsAs(api.ReleaseDeployed)
	})
}

func TestExpiryWaitsForTheUsers(t *testing.T) {
	t.Parallel()
	simulateSharedApp(t, time.Minute, func(t *testing.T, a *sharedApp) {
		exists := func() bool {
			_, err := a.leader().control.ServiceInspect(t.Context(), "app_db", false)
			return err == nil
		}
		if a.pass(3 * time.Minute); !exists() {
			t.Fatal("the preview has gone despite its user")
		}
		if err := a.leader().control.ServiceRemove(t.Context(), "customer_site"); err != nil {
			t.Fatal(err)
		}
		a.until("expiry", func() bool { return !exists() })
	})
}

func TestRemovalNeedsTheUsersNames(t *testing.T) {
	t.Parallel()
	simulateSharedApp(t, 0, func(t *testing.T, a *sharedApp) {
		stacks := a.leader().stacks
		const reason = "app_db would be removed, and is used by customer"
		down := api.StackOperation{Stack: "app", Verb: api.VerbDown, Removal: &api.Removal{All: true}}
		rest := &api.ReleaseSpec{Services: []api.ReleaseService{{Spec: idle("1")}}}

		ctx := confirming(t.Context(), "app") // its own name is not enough
		_, downErr := stacks.StackOperate(ctx, down)
		_, pruneErr := a.request(ctx, api.StackDeploy{Spec: rest, Remove: []string{"app_db"}})
		for command, err := range map[string]error{
			"down": downErr, "deploy --prune": pruneErr, "service rm": stacks.Direct().ServiceRemove(ctx, "app_db"),
			"stack deploy --prune": stacks.StackCheck(ctx, "app", api.StackCheck{Prune: true}),
		} {
			if err == nil || !strings.Contains(err.Error(), reason) || !strings.HasSuffix(err.Error(), "--confirm customer") {
				t.Errorf("%s: %v", command, err)
			}
		}
		if err := stacks.Direct().ServiceRemove(ctx, "app_idle"); err != nil {
			t.Errorf("a service without users: %v", err)
		}

		dryRun := down
		dryRun.DryRun = true
		response, err := stacks.StackOperate(ctx, dryRun)
		if err != nil || !slices.Equal(response.Rollout.Warnings, []string{reason, "a real run needs --confirm customer"}) {
			t.Errorf("the dry run says %+v: %v", response.Rollout, err)
		}
		stop := a.awaitOperation(a.operate(api.StackOperation{Stack: "app", Verb: api.VerbStop, Services: []string{"app_db"}}))
		if stop.State != api.ReleaseDeployed || !slices.Contains(stop.Warnings, "app_db stops, and is used by customer") {
			t.Errorf("the stop says %+v", stop)
		}

		if response, err = stacks.StackOperate(confirming(t.Context(), "customer"), down); err != nil {
			t.Fatal(err)
		}
		a.succeeds(response.Rollout.ID)
	})
}
