package deploy

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

func TestAHostThatIsDownIsNotTakenForUpToDate(t *testing.T) {
	host := swarm.Node{ID: "n2", Description: swarm.NodeDescription{Hostname: "host2"}, Status: swarm.NodeStatus{State: swarm.NodeStateDown}}
	s := &stackState{name: "shop", localNodeID: "n2", nodes: []swarm.Node{host}}
	d := &deployer{client: &client.Client{}, volumeBindings: []composefile.VolumeBinding{{Volume: "shop_data", Host: "host2"}}}

	var db composefile.Service
	db.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "shop_data"}}}
	app := &composefile.Application{Services: []composefile.Service{db}}

	reportUnapplied(s, app, d.inspectHosts(t.Context(), s, app))
	if want := "cannot tell whether the volumes and mounts on host2 are as in the files: host2 is down"; !slices.Equal(app.Unapplied, []string{want}) {
		t.Errorf("not applied: %q", app.Unapplied)
	}
}
