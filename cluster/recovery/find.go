package recovery

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/containerd/errdefs"
)

// findTimeout bounds Find, including the wait for gossip to see the member.
const findTimeout = 10 * time.Second

// Find contacts a member at an address that the operator gives, as IP or IP:PORT. It is needed when all members have changed
// their addresses at once. After this first contact, gossip spreads the new addresses.
func (r *Recovery) Find(ctx context.Context, nameOrID, address string) error {
	session := r.env.Peers.Session()
	if session == nil && r.env.Local.Clustered() {
		return fmt.Errorf("find %s: this host has not opened its cluster port yet: try again, or see `minictl cluster status`: %w",
			nameOrID, errdefs.ErrUnavailable)
	}
	if session == nil {
		return fmt.Errorf("find %s: this host is in no cluster with others: %w", nameOrID, errdefs.ErrFailedPrecondition)
	}

	id := r.env.Local.Resolve(nameOrID)
	if id == "" || id == r.env.Local.Self().ID {
		return fmt.Errorf("find %s: no other node of this cluster has that name or ID (minictl cluster status): %w",
			nameOrID, errdefs.ErrNotFound)
	}
	addr, err := r.parseFindAddress(nameOrID, address, r.env.Local.Known()[id].Addr.Port())
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()

	start := time.Now()
	if err := session.Meet(ctx, id, addr); err != nil {
		// A member in another epoch (a generation of the store, started by a recovery from a lost quorum) rejects the
		// connection. It has been found all the same, so only wait until the cluster's status lists it.
		if inOtherEpoch := r.env.Peers.SightedSince(id, start); inOtherEpoch {
			r.env.Peers.AwaitSightings(ctx, start)
			return nil
		}
		return fmt.Errorf("find %s at %s: %w: check that this is its address, that its daemon runs, and that TCP port %d is open",
			nameOrID, addr, err, addr.Port())
	}
	if err := r.env.Peers.Liveness.Await(ctx, id); err != nil {
		return fmt.Errorf("find %s at %s: it answered and was not seen again: %w: %w", nameOrID, addr, err, errdefs.ErrUnavailable)
	}
	return nil
}

// parseFindAddress parses IP or IP:PORT. nameOrID is only for the error's message.
func (r *Recovery) parseFindAddress(nameOrID, address string, defaultPort uint16) (netip.AddrPort, error) {
	if ip, err := netip.ParseAddr(address); err == nil {
		return netip.AddrPortFrom(ip, defaultPort), nil
	}
	if addr, err := netip.ParseAddrPort(address); err == nil {
		return addr, nil
	}

	if host, port, err := net.SplitHostPort(address); err == nil && net.ParseIP(host) != nil {
		return netip.AddrPort{}, fmt.Errorf("find %s at %s: %q is not a port: %w", nameOrID, host, port, errdefs.ErrInvalidArgument)
	}
	example := r.env.Local.Self().Addr.Addr()
	return netip.AddrPort{}, fmt.Errorf("find %s: %q is not an address, such as %s: %w", nameOrID, address, example, errdefs.ErrInvalidArgument)
}
