package services_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/probe"
)

// TestStackKeepsItsRoutesAnswering changes only a service without routes, on which the answers of the routed service depend.
func TestStackKeepsItsRoutesAnswering(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		var goodVersions atomic.Value
		goodVersions.Store("1")
		for _, h := range a.s.hosts {
			ask := func(ctx context.Context, _ string, request probe.Request) (probe.Response, error) {
				backend, err := h.control.ServiceInspect(ctx, "app_idle", false)
				result := api.ProbeResult{Status: 500}
				if strings.Contains(goodVersions.Load().(string), backend.Spec.Labels["version"]) {
					result.Status = 200
				}
				return probe.Response{Results: slices.Repeat([]api.ProbeResult{result}, len(request.Routes))}, err
			}
			h.control.ProbeReplicas = probe.Cluster{Store: h.control.Store, Ask: ask}.Probe
		}
		image := "db:1"
		deploy := func(version string) int {
			release, backend := appRelease("1"), idle("1")
			backend.Labels["version"] = version
			backend.TaskTemplate.ContainerSpec.Image = image
			backend.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
			release.Services[1].Spec.Labels[api.LabelRoutes] = "http://app.test:80"
			release.Services = append(release.Services, api.ReleaseService{Spec: backend})
			return a.submit(api.StackDeploy{Spec: release})
		}

		a.ends(deploy("1"), api.ReleaseDeployed, "1")
		a.ends(deploy("2"), api.ReleaseRolledBack, "1")
		if got := a.stack().Rollout.Error; !strings.Contains(got, "app_web has failed: http://app.test answered before") {
			t.Errorf("the error is %q", got)
		}

		image = "newer-db:1" // which takes a while to convert its data
		upgrade := deploy("5")
		a.pass(2 * time.Minute)
		goodVersions.Store("5")
		a.ends(upgrade, api.ReleaseDeployed, "1")

		goodVersions.Store("4") // the site breaks between two deploys
		a.ends(deploy("3"), api.ReleaseDeployed, "1")
		a.ends(deploy("4"), api.ReleaseDeployed, "1")
		a.ends(a.submit(api.StackDeploy{}), api.ReleaseDeployed, "1") // a rollback is never undone for its answers
	})
}

// A release that prunes services is judged both before and after it removes them.
func TestBrokenRouteBringsBackPrunedServices(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		idOf := func(ctx context.Context, name string) string {
			service, _ := a.manager().control.ServiceInspect(ctx, name, false)
			return service.ID
		}
		for _, h := range a.s.hosts {
			// The site answers only as app_web, and only while app_idle exists.
			h.control.ProbeReplicas = func(ctx context.Context, routes map[string][]api.Route, timeout time.Duration) (all []api.ReplicaProbe) {
				for name := range routes {
					ask := func(ctx context.Context, _ string, _ probe.Request) (probe.Response, error) {
						result := api.ProbeResult{Status: 500}
						if _, err := h.control.ServiceInspect(ctx, "app_idle", false); err == nil && name == "app_web" {
							result.Status = 200
						}
						return probe.Response{Results: []api.ProbeResult{result}}, nil
					}
					prober := probe.Cluster{Store: h.control.Store, Ask: ask}
					all = append(all, prober.Probe(ctx, map[string][]api.Route{name: routes[name]}, timeout)...)
				}
				return all
			}
		}
		release := func(version string, more ...api.ReleaseService) *api.ReleaseSpec {
			spec := appRelease(version)
			spec.Services[1].Spec.Labels[api.LabelRoutes] = "http://app.test:80"
			spec.Services = append(spec.Services, more...)
			return spec
		}
		backend := api.ReleaseService{Spec: idle("1")}
		a.ends(a.submit(api.StackDeploy{Spec: release("1", backend)}), api.ReleaseDeployed, "1")
		web := idOf(t.Context(), "app_web")

		renamed := release("1", backend)
		renamed.Services[1].Spec.Name = "app_site"
		a.ends(a.submit(api.StackDeploy{Spec: renamed, Remove: []string{"app_web"}}), api.ReleaseRolledBack, "1")
		if idOf(t.Context(), "app_web") != web {
			t.Error("app_web was removed before its successor had answered")
		}

		a.ends(a.submit(api.StackDeploy{Spec: release("2"), Remove: []string{"app_idle"}}), api.ReleaseRolledBack, "1")
		if idOf(t.Context(), "app_idle") == "" {
			t.Error("the rollback has not brought app_idle back")
		}
	})
}
