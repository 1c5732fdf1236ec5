package services_test

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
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
