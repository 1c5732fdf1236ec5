package services_test

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func projectService(project, name string) swarm.ServiceSpec {
	return swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: project + "_" + name, Labels: map[string]string{api.LabelStack: project}},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(1))}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1", Labels: map[string]string{api.LabelOwnNames: "true"}}},
	}
}

// TestNewProjectsCountEachOther asks for the hosts of nine projects at the same moment, through all managers.
func TestNewProjectsCountEachOther(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.manager()

		var mu sync.Mutex
		counts := map[string]int{}
		var clients sync.WaitGroup
		for i := range 9 {
			clients.Go(func() {
				stacks, project := a.s.hosts[i%3].stacks, fmt.Sprint("project", i)
				claim := api.StackClaim{Token: "token", Holder: "a client"}
				if _, err := stacks.StackClaim(t.Context(), project, claim); err != nil {
					t.Error(err)
				}

				req := api.StackHostRequest{Token: claim.Token, Services: []swarm.ServiceSpec{projectService(project, "web")}}
				chosen, err := stacks.StackHost(t.Context(), project, req)
				if err != nil {
					t.Error(err)
				}
				claim.Renew = true
				if _, err := stacks.StackClaim(t.Context(), project, claim); err != nil {
					t.Error(err)
				}

				mu.Lock()
				defer mu.Unlock()
				counts[chosen.Host]++
			})
		}
		clients.Wait()

		for count := range maps.Values(counts) {
			if count != 3 {
				t.Fatalf("the projects by host: %v", counts)
			}
		}
	})
}

func TestPlanSaysThatAProjectIsSplit(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		manager := a.manager()
		nodes, err := manager.nodes(t.Context())
		if err != nil {
			t.Fatal(err)
		}

		release := &api.ReleaseSpec{StackSite: api.StackSite{FirstHost: nodes[1].Name()}}
		for _, name := range []string{"first", "second", "web"} {
			spec := projectService("app", name)
			if name != "web" {
				spec.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{
					{TargetPort: 80, PublishedPort: 80, PublishMode: swarm.PortConfigPublishModeHost},
				}}
			}
			release.Services = append(release.Services, api.ReleaseService{Spec: spec})
		}

		plan, err := manager.stacks.StackDeploy(t.Context(), "app", api.StackDeploy{Spec: release, DryRun: true})
		want := fmt.Sprintf(", apart from app_first, app_web on %s, because it does not fit on %[1]s", nodes[1].Name())
		if err != nil || len(plan.Notes) != 1 || !strings.HasPrefix(plan.Notes[0], "app is split: app_second runs on ") ||
			!strings.HasSuffix(plan.Notes[0], want) {
			t.Errorf("the plan is %+v: %v", plan, err)
		}
	})
}

func TestPlanNamesTheHostThatAProjectGoesTo(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		nodes, err := a.manager().nodes(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		request := func(home string) api.StackDeploy {
			release := &api.ReleaseSpec{
				StackSite: api.StackSite{Home: home, HomeIsChosen: true, FirstHost: nodes[0].Name()},
				Services:  []api.ReleaseService{{Spec: projectService("app", "web")}},
			}
			return api.StackDeploy{Spec: release, Recreate: []string{"app_web"}}
		}
		wantHost := func(home, want string) {
			t.Helper()
			req := request(home)
			req.DryRun = true
			if plan, err := a.manager().stacks.StackDeploy(t.Context(), "app", req); err != nil || plan.Host != want {
				t.Errorf("with the home %s, the plan is %+v, want the host %q: %v", home, plan, want, err)
			}
		}

		wantHost(nodes[0].Name(), nodes[0].Name())
		a.mu.Lock()
		a.migrated["1"] = true // this project needs no migration
		a.mu.Unlock()
		a.submit(request(nodes[0].Name()))
		a.until("the first release", func() bool { return a.stack().Current() != nil })
		wantHost(nodes[0].Name(), "")
		wantHost(nodes[1].Name(), nodes[1].Name())
	})
}

func TestPlanSaysThatAServiceFindsNoHost(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		dryRun := func(spec swarm.ServiceSpec) api.StackPlan {
			release := &api.ReleaseSpec{Services: []api.ReleaseService{{Spec: spec}}}
			plan, err := a.manager().stacks.StackDeploy(t.Context(), "app", api.StackDeploy{Spec: release, DryRun: true})
			if err != nil {
				t.Fatal(err)
			}
			return plan
		}

		huge := projectService("app", "web")
		huge.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{MemoryBytes: 1 << 50}}
		if plan := dryRun(huge); plan.Host != "" || !strings.Contains(fmt.Sprint(plan.Refusals), "no host can run service app_web") {
			t.Errorf("with a reservation that no host has, the plan is %+v", plan)
		}

		many := projectService("app", "web")
		many.Mode.Replicated.Replicas = new(uint64(9))
		many.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1}
		if plan := dryRun(many); !strings.Contains(fmt.Sprint(plan.Notes), "a replica of app_web would wait") {
			t.Errorf("with more replicas than hosts, the plan is %+v", plan)
		}
	})
}

func TestUnchangedDeployRecordsWhichPinsMayMove(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		again := appRelease("1")
		again.Services[0].PinFollowsData = true
		a.ends(a.submit(api.StackDeploy{Spec: again}), api.ReleaseDeployed, "1")

		stored := object.LocalRelease(t.Context(), a.manager().stacks.Services.Store, "app")
		if !stored.Service(again.Services[0].Spec.Name).PinFollowsData || len(a.stack().Releases) != 1 {
			t.Errorf("the release is %+v, of %d", stored, len(a.stack().Releases))
		}
	})
}

func TestDeployIsRefusedIfItCannotJoinAnotherStack(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		manager := a.manager()
		view, err := object.ReadView(t.Context(), manager.stacks.Services.Store, store.ReadFromLeader)
		if err != nil {
			t.Fatal(err)
		}
		var lenderNodes []string
		for _, task := range view.Tasks {
			if task.Name == "app_web" {
				lenderNodes = append(lenderNodes, task.Node)
			}
		}

		for _, operator := range []string{"==", "!="} {
			spec := projectService("media", "client")
			spec.TaskTemplate.ContainerSpec.Labels[api.LabelRunOptions] = `{"HostConfig": {"NetworkMode": "service:app_web"}}`
			spec.TaskTemplate.Placement = &swarm.Placement{}
			for _, node := range lenderNodes {
				if operator == "!=" || node == lenderNodes[0] {
					spec.TaskTemplate.Placement.Constraints = append(spec.TaskTemplate.Placement.Constraints, "node.id"+operator+node)
				}
			}

			release := &api.ReleaseSpec{Services: []api.ReleaseService{{Spec: spec}}}
			plan, err := manager.stacks.StackDeploy(t.Context(), "media", api.StackDeploy{Spec: release, DryRun: true})
			answer := fmt.Sprint(plan.Refusals, err)
			if strings.Contains(answer, "media_client joins the container of app_web") != (operator == "!=") {
				t.Errorf("with %s: %s", operator, answer)
			}
		}
	})
}
