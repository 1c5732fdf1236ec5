package services_test

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/testing/tier"
)

// randomVariables returns variables of 512 bytes that compress as little as keys do.
func randomVariables(size int) (env []string) {
	for i := range size / 512 {
		noise := make([]byte, 378)
		rand.Read(noise)
		env = append(env, fmt.Sprintf("KEY%04d=%s", i, base64.StdEncoding.EncodeToString(noise)))
	}
	return env
}

// releaseSharing returns appRelease with more services, which have the same variables.
func releaseSharing(version string, services int, env []string) *api.ReleaseSpec {
	release := appRelease(version)
	for i := range services {
		spec := idle(version)
		spec.Name += fmt.Sprint(i)
		spec.TaskTemplate.ContainerSpec.Env = env
		release.Services = append(release.Services, api.ReleaseService{Spec: spec})
	}
	return release
}

// TestPlanOutlastsRenewalsOfItsClaim renews the claim whenever the plan reads the cluster, as the client of a slow plan does.
func TestPlanOutlastsRenewalsOfItsClaim(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		claim := api.StackClaim{Token: "token", Holder: "a client"}
		stacks := a.manager().newStacks()
		observe := stacks.Services.Observe
		deployWhile := func(meanwhile func() error) (reads int, err error) {
			if _, err := stacks.StackClaim(t.Context(), "app", claim); err != nil {
				t.Fatal(err)
			}
			stacks.Services.Observe = func(ctx context.Context, ids map[string]bool) (servicestatus.Facts, error) {
				if reads++; reads > 1 { // the first read precedes the plan
					if err := meanwhile(); err != nil {
						t.Error(err)
					}
				}
				return observe(ctx, ids)
			}
			_, err = stacks.StackDeploy(t.Context(), "app", api.StackDeploy{Spec: appRelease("1"), Token: claim.Token})
			return reads, err
		}

		_, err := deployWhile(func() error { return stacks.StackUnclaim(t.Context(), "app", claim.Token) })
		if err == nil || !strings.Contains(err.Error(), "out of touch") {
			t.Fatalf("with a claim that has ended during the plan: %v", err)
		}

		reads, err := deployWhile(func() error { _, err := stacks.StackClaim(t.Context(), "app", claim); return err })
		if err != nil || reads != 2 {
			t.Fatalf("the deploy has read the cluster %d times: %v", reads, err)
		}
	})
}

// TestAllVariablesOfManyServicesChange has the largest transaction that stored variables lead to, and its rollbacks.
func TestAllVariablesOfManyServicesChange(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		deploy := func(version string) int {
			return a.submit(api.StackDeploy{Spec: releaseSharing(version, 4, randomVariables(api.MaxVariablesSize))})
		}
		a.ends(deploy("1"), api.ReleaseDeployed, "1")
		a.ends(deploy("2"), api.ReleaseDeployed, "2")
		a.ends(deploy("3-crashing"), api.ReleaseRolledBack, "2")
		a.ends(a.submit(api.StackDeploy{}), api.ReleaseDeployed, "1")
	})
}

func TestFirstDeployAndItsDryRunRefuseALargeRelease(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		stacks := a.manager().stacks
		if _, err := stacks.StackClaim(t.Context(), "app", api.StackClaim{Token: "token", Holder: "a client"}); err != nil {
			t.Fatal(err)
		}
		largeRecord := appRelease("1")
		largeRecord.Source = strings.Repeat("x", 1<<20)

		for want, release := range map[string]*api.ReleaseSpec{
			"the limit is 32768 KiB": releaseSharing("1", 129, randomVariables(api.MaxVariablesSize)),
			"settings of app_idle0":  releaseSharing("1", 1, []string{"A=" + strings.Repeat("x", api.MaxReleaseService)}),
			"even when compressed":   releaseSharing("1", 1, randomVariables(400<<10)),
			"release and its plan":   largeRecord,
		} {
			for _, isDryRun := range []bool{true, false} {
				_, err := stacks.StackDeploy(t.Context(), "app", api.StackDeploy{Spec: release, Token: "token", DryRun: isDryRun})
				if err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("dry run %v: got %v, want %q", isDryRun, err, want)
				}
			}
		}
		if releases := a.stack().Releases; len(releases) > 0 {
			t.Errorf("the stack has %v", releases)
		}
	})
}
