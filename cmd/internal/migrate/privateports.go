package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/portmap"
)

// Up to 0.4.0, a database's published port answered everybody. Services' specs also lacked the address 0.0.0.0 or :: that their files
// had before a port, so no record says which ports their users meant to be public, or of one IP family.

// markPrivatePorts sets "privateOnly" on the databases' ports of running containers, and names the containers that are no replicas.
func markPrivatePorts(_ context.Context, h Host) error {
	var described []string
	err := editRecords(h.State, state.Containers, func(record rawFields) bool {
		var c state.Container
		if json.Unmarshal(record["spec"], &c.Spec) != nil || c.Spec.HostConfig == nil || c.Spec.Config == nil {
			return false
		}

		requests, _ := ports.Requests(&c.Spec) // a container with an invalid port has never started
		requests = slices.DeleteFunc(requests, func(r portmap.Request) bool { return !r.PrivateOnly })
		for _, r := range requests {
			if !object.IsTaskContainer(c.Spec.Name, c.Spec.Config.Labels) {
				described = append(described, fmt.Sprintf("%s (-p %s)", c.Spec.Name, api.PublicForm(ports.PortOf(r))))
			}
		}
		return len(requests) > 0 && markMappings(record, requests)
	})
	if len(described) > 0 {
		h.Notify("These containers' database ports will answer only private addresses. To open one to all, run its container again " +
			"with the flag shown: " + commaList(described) + ".")
	}
	return err
}

// markMappings sets "privateOnly" on the mappings in a container's record that stem from one of the requests.
func markMappings(record rawFields, requests []portmap.Request) (isChanged bool) {
	var status rawFields
	var endpoints []rawFields
	if json.Unmarshal(record["status"], &status) != nil || json.Unmarshal(status["endpoints"], &endpoints) != nil {
		return false // the container has no endpoints
	}

	for _, endpoint := range endpoints {
		var mappings []netdriver.PortMapping
		if json.Unmarshal(endpoint["ports"], &mappings) != nil {
			continue
		}
		for i, m := range mappings {
			isRequested := slices.ContainsFunc(requests, func(r portmap.Request) bool {
				hasNumber := r.First == 0 || r.First <= m.HostPort && m.HostPort <= r.Last
				return hasNumber && r.Proto == m.Proto && r.ContainerPort == m.ContainerPort
			})
			if isRequested && !m.PrivateOnly && !m.HostIP.IsLoopback() {
				mappings[i].PrivateOnly, isChanged = true, true
			}
		}
		endpoint["ports"], _ = json.Marshal(mappings) // these have all just been decoded
	}
	status["endpoints"], _ = json.Marshal(endpoints)
	record["status"], _ = json.Marshal(status)
	return isChanged
}

// announcePortAddresses changes nothing. It names the services' ports that become private, and the stacks whose files may have addresses.
func announcePortAddresses(ctx context.Context, c Cluster) error {
	var private, stacks []string
	records, err := readTrees(ctx, c.Store, "service/")
	for _, record := range records {
		var service object.Service
		if json.Unmarshal(record.encode(), &service) != nil {
			continue
		}

		for _, port := range service.Endpoint.Spec.Ports {
			if api.IsPrivateOnly(port, netip.Addr{}) {
				private = append(private, fmt.Sprintf("%s (%s)", service.Spec.Name, api.PublicForm(port)))
			}
		}
		hasAddress := func(port swarm.PortConfig) bool { return !api.PortWildcardsOf(port).IsZero() }
		published := service.Endpoint.Spec.Ports
		if stack := service.Spec.Labels[api.LabelStack]; stack != "" && len(published) > 0 && !slices.ContainsFunc(published, hasAddress) {
			stacks = append(stacks, stack)
		}
	}

	if len(private) > 0 {
		c.Notify("These services' database ports will answer only private addresses, even if their files say 0.0.0.0, which was not stored. " +
			"To open one to all after the upgrade, deploy it as shown, or pass that to minictl service update --publish-add: " +
			commaList(private) + ".")
	}
	if len(stacks) > 0 {
		c.Notify(fmt.Sprintf("If the files of %s have 0.0.0.0: before a port, the next deploy restarts its service, and closes the port "+
			"over IPv6. To keep IPv6, list the port with [::]: as well.", commaList(stacks)))
	}
	return err
}
