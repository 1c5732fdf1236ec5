package reach

import (
	"fmt"
	"net/netip"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// A manager's refusals are failed preconditions: a joining host would take "unavailable" for an election, and keep asking.

// errUnreached says that the admitting manager cannot connect back to a joining host, and suggests the likeliest fix.
// The text of failure begins with the address that was tried.
func errUnreached(manager node.Node, j joiner, failure error) error {
	n := j.Node
	fix := fmt.Sprintf("open port %d (tcp and udp) in the firewalls on the way, or give --advertise-addr an address that %s reaches. "+
		"A host that cannot be dialled joins an encrypted cluster with --dial-out", n.Addr.Port(), manager.Name)

	switch {
	// NAT is involved, and the host advertises another address than the one that the manager sees it come from.
	case n.Addr.Addr() != j.seen && (j.translated() || n.Addr.Addr() != n.LocalAddr().Addr()):
		fix = fmt.Sprintf("it sees %s come from %s. Check --advertise-addr, or leave it out to have the address found", n.Name, j.seen)
	case n.Bind.IsValid(): // the host listens on another address than it advertises, and so needs port forwarding
		fix = fmt.Sprintf("forward port %d (tcp and udp) to %s, and open it in the firewalls on the way", n.Addr.Port(), n.Bind)
	}
	return fmt.Errorf("%s cannot reach %s at %w: %s: %w", manager.Name, n.Name, failure, fix, errdefs.ErrFailedPrecondition)
}

// errUnreachedByOther says that the admitting manager reaches the joining host n, but another manager does not.
func errUnreachedByOther(admitting, other, n node.Node, failure string) error {
	return fmt.Errorf("%s cannot reach %s at %s, although %s can: open port %d (tcp and udp) to all members, "+
		"or give --advertise-addr an address that all reach. A host that they cannot dial joins an encrypted cluster with --dial-out: %w",
		other.Name, n.Name, failure, admitting.Name, n.Addr.Port(), errdefs.ErrFailedPrecondition)
}

// errBehindRouter says that n is unreachable behind NAT. obstacle is what an operator must do before n can join as a
// host that opens all connections itself. A witness runs no containers, and needs no port for their packets.
func errBehindRouter(manager, n node.Node, failure error, obstacle string) error {
	ports := fmt.Sprintf("ports %d (tcp and udp) and %d (udp)", n.Addr.Port(), n.DataPathPort)
	if n.Witness {
		ports = fmt.Sprintf("port %d (tcp and udp)", n.Addr.Port())
	}

	return fmt.Errorf("%s cannot reach %s, which is behind NAT, at %w: forward %s to %s, and allow that in the provider's firewall. "+
		"Or let it only dial out, for which %s: %w",
		manager.Name, n.Name, failure, ports, n.LocalAddr().Addr(), obstacle, errdefs.ErrFailedPrecondition)
}

// errManagerUnreached says that the joining host, self, cannot connect to the manager m.
func errManagerUnreached(self, m node.Node, err error) error {
	return fmt.Errorf("%s cannot reach the manager %s at %s on TCP port %d (%s): open that port (tcp and udp) to all members. "+
		"If %[2]s is behind NAT, it must advertise its public address: %[6]w",
		self.Name, m.Name, m.Addr.Addr(), m.Addr.Port(), reason(err), errdefs.ErrUnavailable)
}

// errAdvertisedElsewhere says that the joining host reaches m at remote, but not at the address that m advertises.
func errAdvertisedElsewhere(self, m node.Node, remote netip.AddrPort, err error) error {
	return fmt.Errorf("%s cannot reach %s at %s on TCP port %d (%s), which it advertises, although it answers at %s: open that port. "+
		"If %[2]s is behind NAT, it must init or join with --advertise-addr %[6]s: %[7]w",
		self.Name, m.Name, m.Addr.Addr(), m.Addr.Port(), reason(err), remote.Addr(), errdefs.ErrUnavailable)
}
