package control

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestPredictHosts(t *testing.T) {
	const gibibyte = 1 << 30
	hosts := []swarm.Node{
		{Description: swarm.NodeDescription{Hostname: "a", Resources: swarm.Resources{NanoCPUs: 1e9, MemoryBytes: 2 * gibibyte}}},
		{Description: swarm.NodeDescription{Hostname: "b", Resources: swarm.Resources{NanoCPUs: 2e9, MemoryBytes: 8 * gibibyte}}},
	}
	hosts[1].Status.State = swarm.NodeStateDown // it may return

	web := func(reserved swarm.Resources, constraints ...string) swarm.ServiceSpec {
		return swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}, TaskTemplate: swarm.TaskSpec{
			ContainerSpec: &swarm.ContainerSpec{Image: "web"},
			Resources:     &swarm.ResourceRequirements{Reservations: &reserved},
			Placement:     &swarm.Placement{Constraints: constraints},
		}}
	}
	running := func(spec swarm.ServiceSpec) *object.Service {
		service := &object.Service{}
		service.SetSpec(spec)
		return service
	}
	large, huge := swarm.Resources{MemoryBytes: 8 * gibibyte}, swarm.Resources{MemoryBytes: 9 * gibibyte}

	scaledToZero, scheduled, global := web(huge), web(huge), web(large, "node.labels.disk==ssd")
	scaledToZero.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(0))}
	scheduled.Mode.ReplicatedJob, scheduled.Labels = &swarm.ReplicatedJob{}, map[string]string{api.LabelSchedule: "@daily"}
	global.Mode.Global = &swarm.GlobalService{}

	const nothing, onlyNote = "Note: Refusal:}", "Note:no host can run.* Refusal:}"
	for name, c := range map[string]struct {
		spec swarm.ServiceSpec
		was  *object.Service
		want string
	}{
		"one host is large enough": {web(large), nil, nothing},
		"too much memory":          {web(huge), nil, `Refusal:.*reserves 9GiB of memory.* a \(1 CPU and 2GiB of memory\), b .*reservations}`},
		"too many CPUs":            {web(swarm.Resources{NanoCPUs: 25e8}), nil, "Refusal:.*reserves 2.5 CPUs,"},
		"kept on a small host":     {web(large, "node.hostname==a"), nil, "Refusal:.*keeps it there: node.hostname==a"},
		"unmet constraints":        {web(large, "node.labels.disk==ssd"), nil, "Refusal:.*none meets node.labels.disk==ssd"},
		"a raised reservation":     {web(huge), running(web(large)), "Refusal:no host"},
		"it waits already":         {web(huge), running(web(huge)), onlyNote},
		"its first replica":        {web(huge), running(scaledToZero), "Refusal:no host"},
		"no replicas":              {scaledToZero, nil, onlyNote},
		"a scheduled job":          {scheduled, nil, onlyNote},
		"global, on no host":       {global, nil, nothing},
	} {
		got := fmt.Sprintf("%+v", PredictHosts(&c.spec, c.was, hosts))
		if !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
