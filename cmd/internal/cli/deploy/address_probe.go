package deploy

import (
	"context"
	"fmt"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
)

// probeAddresses has the hosts connect to the addresses, or to the first port of a range. It returns a result for each address,
// which is nil if the address could not be tried. Only TCP can be.
func (d *deployer) probeAddresses(ctx context.Context, addresses []address) []*api.ProbeFailure {
	var request api.ProbeRequest
	var indexes []int
	for i, a := range addresses {
		if a.protocol == network.TCP {
			request.Ports = append(request.Ports, api.PortProbe{Host: a.hostname, IP: a.probeIP, Port: uint16(a.first)})
			indexes = append(indexes, i)
		}
	}

	results := make([]*api.ProbeFailure, len(addresses))
	if len(indexes) == 0 {
		return results
	}
	if response, err := d.cluster.Probe(ctx, request); err == nil {
		for i, index := range indexes {
			results[index] = response.Ports[i]
		}
	}
	return results
}

// describeAddress returns the text beside an address of a service, and advice if the address does not answer.
func describeAddress(service string, a address, result *api.ProbeFailure) (text, advice string) {
	switch {
	case result == nil:
		return a.reach() + " (not tried)", ""
	case *result == "":
		return a.reach(), ""
	}

	command := fmt.Sprintf("minictl doctor %s:%d", service, a.first)
	if a.boundIP.IsValid() { // doctor traces only the ports that other hosts can reach
		command = "minictl service logs " + service
	}
	if *result != api.ProbeRefused {
		return "does not answer on " + a.hostname, fmt.Sprintf("To find out why %s does not answer:\n    %s\n", service, command)
	}
	return "refuses connections on " + a.hostname, fmt.Sprintf("%s must run and listen on 0.0.0.0:\n    %s\n", service, command)
}
