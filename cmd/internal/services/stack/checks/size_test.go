package checks

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

func TestRevivedSecretsReadsEachReleaseOnce(t *testing.T) {
	allocationsFor := func(count int) float64 {
		specWith := func(value string) swarm.ServiceSpec {
			spec := want("web").Spec
			for i := range count {
				spec.TaskTemplate.ContainerSpec.Env = append(spec.TaskTemplate.ContainerSpec.Env, fmt.Sprintf("secret_%d=%s", i, value))
			}
			return spec
		}
		h := records.NewHistory("shop")
		old, running := specWith("old"), specWith("new")
		for _, spec := range []swarm.ServiceSpec{old, running} {
			h.AddRelease(api.Release{State: api.ReleaseDeployed}, &api.ReleaseSpec{Services: []api.ReleaseService{{Spec: spec}}})
		}
		return testing.AllocsPerRun(1, func() {
			if got := RevivedSecrets(h, running, old); len(got) != count {
				t.Errorf("%d of %d secrets are found", len(got), count)
			}
		})
	}
	if usual, tenfold := allocationsFor(20), allocationsFor(200); tenfold > 12*usual {
		t.Errorf("%.0f allocations, and %.0f for ten times the secrets", usual, tenfold)
	}
}
