package control

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

const wantsGPU = `{"HostConfig": {"DeviceRequests": [{"Driver": "nvidia", "Count": 1}]}}`

func TestPredictDevices(t *testing.T) {
	hosts := []swarm.Node{{Description: swarm.NodeDescription{Hostname: "a"}}, {Description: swarm.NodeDescription{Hostname: "b"}}}
	object.AddDevices(&hosts[1], []string{"nvidia.com/gpu=0"})

	spec := withOptions("web", wantsGPU)
	pinned := withOptions("web", wantsGPU)
	pinned.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==a"}}
	waiting := &object.Service{}
	waiting.SetSpec(spec)

	for _, c := range []struct {
		spec  swarm.ServiceSpec
		was   *object.Service
		hosts []swarm.Node
		want  string
	}{
		{spec, nil, hosts[1:], "Note: Refusal:}"},
		{spec, nil, hosts, "only on b Refusal:}"},
		{pinned, nil, hosts, "Refusal:.* as on b, but node.hostname==a"},
		{spec, nil, hosts[:1], "Refusal:.* no host offers"},
		{spec, waiting, hosts[:1], "(?s)no host offers.* Refusal:}"},
	} {
		got := fmt.Sprintf("%+v", PredictDevices(&c.spec, c.was, c.hosts))
		if !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s, want %s", got, c.want)
		}
	}
}
