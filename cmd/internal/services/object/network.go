package object

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// Network is a network that a spec can reference.
type Network struct {
	swarm.Network
	Global    bool // cluster-wide, and so usable by services
	Plugin    bool // a global one that a plugin carries: services have names there, but no addresses
	PerHost   bool // usable too, but each host has its own, without services' names and addresses
	Hubs      api.Hubs
	Unchanged store.Cond // holds while the network exists
}

// Refusal says why a service cannot be on the network as it is specified, or returns "".
func (n Network) Refusal(s *swarm.ServiceSpec) string {
	if !n.Plugin || s.EndpointSpec != nil && s.EndpointSpec.Mode == swarm.ResolutionModeDNSRR {
		return ""
	}
	return fmt.Sprintf("service %s cannot have a virtual address on network %s of the plugin %s, only on an overlay: "+
		"give it --endpoint-mode dnsrr (deploy.endpoint_mode in a file), so that its name leads to its replicas, "+
		"and publish any ports with mode=host", s.Name, n.Spec.Name, n.DriverState.Name)
}
