package catalog

import (
	"cmp"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/netdriver"
)

// Scopes of networks. Docker calls a network that all hosts share "global" or "swarm". Network.Scope uses "global".
const (
	ScopeLocal  = "local"
	ScopeGlobal = "global"
	ScopeSwarm  = "swarm"
)

// AskScope records the scope that a request names. It refuses one that the driver cannot have.
func (n *Network) AskScope(asked string) error {
	forServices := n.Global() || n.OnWire() || n.Driver == netdriver.TypeBridge
	if asked != "" && asked != n.Scope && !(asked == ScopeSwarm && forServices) {
		return apierror.Unsupported("minictl does not support --scope %s for networks of the driver %s: "+
			"leave it out (bridge networks belong to one host, overlay networks to the cluster)", asked, n.Driver)
	}
	n.AskedScope = asked
	return nil
}

// InScope reports whether a filter for that scope selects the network.
func (n *Network) InScope(scope string) bool {
	if n.PerHost() {
		return scope == ScopeSwarm
	}
	return scope == n.Scope || scope == ScopeSwarm && n.Global()
}

// listedScope returns the scope in lists of networks.
func (n *Network) listedScope() string {
	if n.Global() && (n.Ingress || n.Edge || n.Labels[api.LabelStack] != "") {
		return cmp.Or(n.AskedScope, ScopeSwarm)
	}
	return cmp.Or(n.AskedScope, n.Scope)
}

// InspectedScope returns the scope that network inspect shows. Stack deploy and Portainer's agent read it, and accept
// only "swarm" for a network that services can use.
func (n *Network) InspectedScope() string {
	if n.Driver == netdriver.TypeOverlay {
		return cmp.Or(n.AskedScope, ScopeSwarm)
	}
	return n.listedScope()
}
