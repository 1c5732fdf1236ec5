package dockersocket

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestChoiceIsMadeOnce(t *testing.T) {
	service := func(source, label string) *swarm.ServiceSpec {
		spec := &swarm.ServiceSpec{}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeBind, Source: source}}}
		setLabel(spec, label)
		return spec
	}
	const socket, ours, dockers = "/var/run/docker.sock", api.SocketOfMinictl, api.SocketOfDocker

	for name, c := range map[string]struct {
		spec, current *swarm.ServiceSpec
		want          string
		isPrinted     bool
	}{
		"new":                        {service(socket, ""), nil, ours, true},
		"new, with Docker's volumes": {service(api.DockerVolumes, ""), nil, ours, true},
		"no such mount":              {service("/srv", ""), nil, "", false},
		"given":                      {service(socket, dockers), service(socket, ours), dockers, false},
		"stored":                     {service(socket, ""), service(socket, dockers), dockers, false},
		"left to the hosts":          {service(socket, ""), service(socket, ""), "", true},
		"a new mount":                {service(socket, ""), service("/srv", ""), ours, true},
	} {
		guess, _ := Choose(c.spec, c.current)
		if got := labelOf(c.spec); got != c.want || (guess != "") != c.isPrinted {
			t.Errorf("%s: got %q and %q", name, got, guess)
		}
	}
}
