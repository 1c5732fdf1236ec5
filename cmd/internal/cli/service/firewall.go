package service

import (
	"cmp"
	"context"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// newPortClient records the ports that a command publishes anew.
type newPortClient struct {
	client.APIClient
	s *dockerCLI
}

// ServiceCreate creates a service, all of whose ports are new.
func (c newPortClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	r, err := c.APIClient.ServiceCreate(ctx, o)
	if err != nil || len(portsOf(o.Spec)) == 0 {
		return r, err
	}

	if o.Spec.Name == "" { // the daemon has chosen one
		created, _ := c.ServiceInspect(ctx, r.ID, client.ServiceInspectOptions{}) // only a warning depends on it
		o.Spec.Name = created.Service.Spec.Name
	}
	c.s.newPorts = append(c.s.newPorts, portsOf(o.Spec)...)
	return r, nil
}

// ServiceUpdate updates a service, and compares its ports with those that it had.
func (c newPortClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	added := portsOf(o.Spec)
	if len(added) > 0 {
		before, _ := c.ServiceInspect(ctx, id, client.ServiceInspectOptions{}) // the update reports what is wrong
		had := portsOf(before.Service.Spec)
		added = slices.DeleteFunc(added, func(p api.HostPort) bool { return slices.Contains(had, p) })
	}

	r, err := c.APIClient.ServiceUpdate(ctx, id, o)
	if err == nil {
		c.s.newPorts = append(c.s.newPorts, added...)
	}
	return r, err
}

func portsOf(spec swarm.ServiceSpec) (ports []api.HostPort) {
	if spec.EndpointSpec == nil {
		return nil
	}
	for _, p := range spec.EndpointSpec.Ports {
		ports = append(ports, api.HostPort{Publisher: spec.Name, Protocol: string(cmp.Or(p.Protocol, network.TCP)), Number: uint16(p.PublishedPort)})
	}
	return ports
}

// warnOfClosedPorts says how to open the command's new ports that the hosts' firewalls close.
func (s *dockerCLI) warnOfClosedPorts(ctx context.Context) {
	if cl, err := s.c.Client(); err == nil {
		s.c.Warn(clusterapi.New(cl).ClosedPortWarnings(ctx, s.newPorts))
	}
}
