package deploy

import (
	"io"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func TestServicesToBringHome(t *testing.T) {
	web := serviceOf("shop_web", func(s *api.ReleaseService) {
		s.Spec.Mode.Replicated = &swarm.ReplicatedService{}
		s.Spec.TaskTemplate.Placement = &swarm.Placement{}
	})
	db := web.Spec
	db.Name = "shop_db"
	for name, c := range map[string]struct {
		was  api.StackSite
		data string // the host of another service's volume
		want string
	}{
		"the first choice": {api.StackSite{Home: "host1"}, "host1", "shop_web"},
		"another choice":   {api.StackSite{Home: "host2", HomeIsChosen: true}, "host1", "shop_web"},
		"the same choice":  {api.StackSite{Home: "host1", HomeIsChosen: true}, "host1", "shop_web"},
		"data elsewhere":   {api.StackSite{Home: "host1"}, "host2", ""},
	} {
		stack := stackOf(web)
		stack.StackSite = c.was
		stack.bindings = []api.Binding{{Service: "shop_db", Node: c.data, Status: api.Bound}}
		stack.nodes[0].Status.State, stack.nodes[0].Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityActive
		stack.tasks = []swarm.Task{{
			ServiceID: "shop_web", NodeID: "host2", DesiredState: swarm.TaskStateRunning, Status: swarm.TaskStatus{State: swarm.TaskStateRunning},
		}}

		a := &deployAttempt{deployer: &deployer{options: options{home: "host1"}}, stack: stack, site: composefile.Site{Home: "host1"}}
		a.app = &composefile.Application{Services: []composefile.Service{{Spec: web.Spec}, {Spec: db}}}
		if got := strings.Join(a.servicesToBringHome(), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestHomeMustTakeReplicas(t *testing.T) {
	stack := stackOf()
	stack.nodes[0].Status.State, stack.nodes[0].Spec.Availability = swarm.NodeStateReady, swarm.NodeAvailabilityDrain
	d := &deployer{options: options{home: "host1"}, console: console.New(nil, io.Discard, io.Discard)}
	if _, err := d.resolveSite(nil, stack); err == nil || !strings.Contains(err.Error(), "--availability active host1") {
		t.Errorf("got %v, want a refusal", err)
	}
}
