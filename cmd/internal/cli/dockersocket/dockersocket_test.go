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
		listens       bool
		want          string
		isPrinted     bool
	}{
		"new, beside Docker":             {service(socket, ""), nil, true, ours, true},
		"new, with Docker's volumes":     {service(api.DockerVolumes, ""), nil, true, ours, true},
		"no such mount":                  {service("/srv", ""), nil, true, "", false},
		"given":                          {service(socket, dockers), service(socket, ours), false, dockers, false},
		"stored":                         {service(socket, ""), service(socket, dockers), false, dockers, false},
		"earlier release, beside Docker": {service(socket, ""), service(socket, ""), true, dockers, true},
		"earlier release, alone":         {service(socket, ""), service(socket, ""), false, ours, true},
		"a new mount":                    {service(socket, ""), service("/srv", ""), true, ours, true},
	} {
		guess, _ := Choose(c.spec, c.current, func() bool { return c.listens })
		if got := labelOf(c.spec); got != c.want || (guess != "") != c.isPrinted {
			t.Errorf("%s: got %q and %q", name, got, guess)
		}
	}
}
