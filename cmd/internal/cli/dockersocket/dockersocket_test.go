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
		listens       *bool
		want          string
		isPrinted     bool
	}{
		"new, beside Docker":              {service(socket, ""), nil, new(true), ours, true},
		"new, with Docker's volumes":      {service(api.DockerVolumes, ""), nil, new(true), ours, true},
		"no such mount":                   {service("/srv", ""), nil, new(true), "", false},
		"given":                           {service(socket, dockers), service(socket, ours), new(false), dockers, false},
		"stored":                          {service(socket, ""), service(socket, dockers), new(false), dockers, false},
		"earlier release, beside Docker":  {service(socket, ""), service(socket, ""), new(true), dockers, true},
		"earlier release, alone":          {service(socket, ""), service(socket, ""), new(false), ours, true},
		"earlier release, on an old host": {service(socket, ""), service(socket, ""), nil, "", false},
		"a new mount":                     {service(socket, ""), service("/srv", ""), new(true), ours, true},
	} {
		guess, _ := Choose(c.spec, c.current, func() *bool { return c.listens })
		if got := labelOf(c.spec); got != c.want || (guess != "") != c.isPrinted {
			t.Errorf("%s: got %q and %q", name, got, guess)
		}
	}
}
