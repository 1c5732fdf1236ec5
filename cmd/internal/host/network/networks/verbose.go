package networks

import (
	"context"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// byService groups a network's endpoints by service name. As in Docker, containers without a service are under "".
func (rd *Reader) byService(
	ctx context.Context, n *catalog.Network, endpoints []network.Task,
) (map[string]network.ServiceInfo, error) {
	services, err := object.Services(ctx, rd.store, false)
	if err != nil {
		return nil, rd.quorum.Explain("list the services of network "+n.Name, err)
	}

	// chosen maps a custom container name to the name of its service.
	out, chosen := map[string]network.ServiceInfo{}, map[string]string{}
	for _, s := range services {
		if attached(&s.Spec.TaskTemplate, n.ID) {
			out[s.Spec.Name] = serviceInfo(s, n.ID)
			if name := s.Options.Name; name != "" {
				chosen[name] = s.Spec.Name
			}
		}
	}

	for _, ep := range endpoints {
		name := chosen[ep.Name]
		if object.TaskOf(ep.Name) != "" {
			// A task's default container name starts with its service's name and a dot.
			name, _, _ = strings.Cut(ep.Name, ".")
		}

		info := out[name]
		info.Tasks = append(info.Tasks, ep)
		out[name] = info
	}
	return out, nil
}

func serviceInfo(s *object.Service, networkID string) network.ServiceInfo {
	info := network.ServiceInfo{Ports: []string{}, Tasks: []network.Task{}}
	if addrs := s.Addresses(networkID); len(addrs) > 0 {
		info.VIP = addrs[0]
	}

	for _, p := range s.Endpoint.Ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost {
			info.Ports = append(info.Ports, fmt.Sprintf("Target: %d, Publish: %d", p.TargetPort, p.PublishedPort))
		}
	}
	return info
}
