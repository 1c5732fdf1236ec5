package reach

import (
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// A host's data path is its address for containers' packets. DataPathBind is set if NAT translates that address. A host
// that only dials out accepts no connections. Such a host, and hosts that share a public address, can get containers'
// packets only through the WireGuard tunnels of an encrypted cluster. A witness runs no containers, and so is exempt.

// Admissible returns an error unless the members can exchange packets with a host that has n's addresses. self is one of them.
func Admissible(n, self node.Node, nodes map[node.ID]node.Node) error {
	if n.DataPath.Is4() != self.DataPath.Is4() {
		return fmt.Errorf("the data path of %s, %s, and those of this cluster, such as %s, "+
			"are of different IP families, and a tunnel cannot mix them: "+
			"join with --advertise-addr or --data-path-addr of the cluster's: %w",
			n.Name, n.DataPath, self.DataPath, errdefs.ErrInvalidArgument)
	}

	if obstacle := dialOutObstacle(n, nodes); n.DialOut && obstacle != "" {
		return fmt.Errorf("%s only dials out, for which %s: %w", n.Name, obstacle, errdefs.ErrFailedPrecondition)
	}

	for id, o := range nodes {
		if id != n.ID && shareRouter(n, o) && !node.ManagerEncrypts(nodes) {
			return fmt.Errorf("%s and %s share the public address %s, where only one can get the containers' packets: %s; then join again: %w",
				n.Name, o.Name, n.DataPath, howToEncrypt(nodes), errdefs.ErrFailedPrecondition)
		}
	}
	return nil
}

// shareRouter reports whether two hosts with containers have different ports of one public address forwarded to them.
func shareRouter(a, b node.Node) bool {
	return a.DataPath == b.DataPath && a.Addr != b.Addr && a.DataPathBind.IsValid() && b.DataPathBind.IsValid() && !a.Witness && !b.Witness
}

// dialOutObstacle returns what an operator must do before n can join as a host that only dials out, or "".
func dialOutObstacle(n node.Node, nodes map[node.ID]node.Node) string {
	if n.Witness || node.ManagerEncrypts(nodes) {
		return ""
	}
	return "the cluster must be encrypted: " + howToEncrypt(nodes)
}

// howToEncrypt returns advice for the operator of an unencrypted cluster.
func howToEncrypt(nodes map[node.ID]node.Node) string {
	for _, n := range nodes {
		if n.Tunnel.Preparing() && !n.IsWorker() {
			return node.SwitchUnderWay
		}
	}
	return "run `minictl cluster update --encrypt` on a manager"
}
