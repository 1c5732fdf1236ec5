package deploy

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestPlatformIsALabelOnlyAmongSeveralArchitectures(t *testing.T) {
	host := func(arch string, a swarm.NodeAvailability) swarm.Node {
		return swarm.Node{Spec: swarm.NodeSpec{Availability: a}, Description: swarm.NodeDescription{Platform: swarm.Platform{OS: "linux", Architecture: arch}}}
	}
	job := func() swarm.ServiceSpec {
		return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop_migrate", Labels: map[string]string{api.LabelPlatform: "linux/amd64"}}}
	}

	for name, c := range map[string]struct {
		other    swarm.Node
		existing []swarm.Service
		kept     bool
	}{
		"one architecture":     {other: host("aarch64", swarm.NodeAvailabilityActive)},
		"a witness of another": {other: host("x86_64", swarm.NodeAvailabilityDrain)},
		"two architectures":    {other: host("x86_64", swarm.NodeAvailabilityActive), kept: true},
		"its host is drained":  {other: host("x86_64", swarm.NodeAvailabilityDrain), existing: []swarm.Service{{Spec: job()}}, kept: true},
	} {
		s := &stackState{nodes: []swarm.Node{host("aarch64", swarm.NodeAvailabilityActive), c.other}, services: c.existing}
		s.localNodeID, s.nodes[0].ID = "self", "self"

		spec := job()
		s.dropUnneededPlatform(&spec)
		if _, kept := spec.Labels[api.LabelPlatform]; kept != c.kept {
			t.Errorf("%s: the labels are %v", name, spec.Labels)
		}
	}
}
