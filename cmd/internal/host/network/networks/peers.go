package networks

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"

	"github.com/minictl/minictl/netdriver"
)

// SetPeers passes the remote endpoints of some networks to the overlay driver.
func (ns *Networks) SetPeers(ctx context.Context, networks []string) error {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	var errs []error
	for _, id := range networks {
		if len(ns.attached[id]) > 0 {
			errs = append(errs, ns.cfg.Overlay.SetPeers(ctx, netdriver.NetworkID(id), ns.peers(id)))
		}
	}
	return errors.Join(errs...)
}

// peers returns a network's endpoints on the other live hosts.
func (ns *Networks) peers(networkID string) []netdriver.Peer {
	self := ns.cfg.Cluster.Self().ID
	var out []netdriver.Peer
	for _, r := range ns.cfg.Records.Records(networkID) {
		mac, err := net.ParseMAC(r.MAC)
		if r.Owner == self || !r.Alive || !r.VTEP.IsValid() || err != nil {
			continue
		}
		for _, p := range r.Addresses() {
			out = append(out, netdriver.Peer{Address: p.Addr(), MAC: mac, VTEP: r.VTEP, EncryptedVTEP: ns.cfg.Tunnel.Address(r.Owner)})
		}
	}
	return out
}

// Attached returns the IDs of the networks that this host has joined in the kernel.
func (ns *Networks) Attached() []string {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	return slices.Collect(maps.Keys(ns.attached))
}
