package deploy

import (
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

func TestConflictsComeAllAtOnce(t *testing.T) {
	s := stackOf()
	s.networks = []network.Summary{
		{Network: network.Network{Name: "local", Scope: "local"}},
		{Network: network.Network{Name: "open", Scope: "swarm", Driver: "overlay"}},
		{Network: network.Network{Name: "lan", Scope: "swarm", Options: map[string]string{"parent": "eth0"}}},
	}

	web := serviceOf("web").Spec
	web.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: "key"}, {SecretName: "own"}}
	app := &composefile.Application{
		Services: []composefile.Service{{Spec: web}},
		Networks: []composefile.Network{
			{Name: "gone", External: true}, {Name: "local"}, {Name: "open", Options: client.NetworkCreateOptions{Internal: true}},
			{Name: "lan", Options: client.NetworkCreateOptions{Options: map[string]string{"parent": "eth1"}}},
		},
		Volumes: []composefile.Volume{{Name: "media", External: true}, {Name: "there", External: true}},
		Secrets: []swarm.SecretSpec{{Annotations: swarm.Annotations{Name: "own"}}},
	}

	got := findConflicts(s, app, map[string]bool{"there": true}, nil)
	begin := []string{
		"network gone", "network lan has another parent", "network local", "network open has internal", "secret key", "volume media",
	}
	if !slices.EqualFunc(got, begin, strings.HasPrefix) {
		t.Errorf("conflicts:\n%s", strings.Join(got, "\n"))
	}
}

func TestBuiltImageIsNeverPulled(t *testing.T) {
	o := options{pull: "always"}
	if built, named := o.pullPolicy(composefile.Service{Pull: "build"}), o.pullPolicy(composefile.Service{Pull: "never"}); built != "never" || named != "always" {
		t.Errorf("the policies are %s and %s", built, named)
	}
}
