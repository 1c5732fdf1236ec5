package checks

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The replica would stop for the update, and then wait for ever beside its volume.
func TestRefusesAnImageThatCannotRunAtItsData(t *testing.T) {
	w := newWorld(t)
	w.mustDeploy("db: {image: redis, volumes: [data:/d]}", command{})
	for i, n := range w.Nodes {
		if w.Nodes[i].Description.Platform.Architecture = "aarch64"; n.ID == w.running["shop_db"][0].Node {
			w.Nodes[i].Description.Platform.Architecture = "x86_64"
		}
	}

	next := *w.releases[0]
	spec := api.CloneSpec(next.Services[0].Spec)
	spec.TaskTemplate.ContainerSpec.Image, spec.TaskTemplate.Placement.Platforms = "redis:arm", []swarm.Platform{{Architecture: "arm64"}}
	next.Services = []api.ReleaseService{{Spec: spec}}

	if a := w.release(&next, api.StackData{StorageConsent: forAll(true)}, nil); !strings.Contains(strings.Join(a.Refusals, ""), "not for that host's architecture") {
		t.Error(a)
	}
}
