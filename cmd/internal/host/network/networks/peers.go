package networks

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"

	"github.com/minictl/minictl/netdriver"
)

// SetPeers passes the other hosts' endpoints and the hubs to the overlay driver, for each given network ID that has
// endpoints on this host.
func (as *Attachments) SetPeers(ctx context.Context, networks []string) error {
	as.mu.Lock()
	defer as.mu.Unlock()
	var errs []error
	for _, id := range networks {
		if len(as.attached[id]) > 0 {
			errs = append(errs, as.setIsolation(ctx, id, nil)) // first, so that an address is judged by its new holder
			errs = append(errs, as.overlay.SetPeers(ctx, netdriver.NetworkID(id), as.peers(id)))
		}
	}
	return errors.Join(errs...)
}

// peers returns a network's endpoints on the other live hosts.
func (as *Attachments) peers(networkID string) []netdriver.Peer {
	self := as.cluster.Self().ID
	var out []netdriver.Peer
	for _, r := range as.records.Records(networkID) {
		mac, err := net.ParseMAC(r.MAC)
		if r.Owner == self || !r.Alive || !r.VTEP.IsValid() || as.tunnel.Refuses(r.VTEP) || err != nil {
			continue
		}
		for _, p := range r.Addresses() {
			encrypted := as.tunnel.Address(r.Owner)
			out = append(out, netdriver.Peer{Address: p.Addr(), MAC: mac, VTEP: r.VTEP, EncryptedVTEP: encrypted})
		}
	}
	return out
}

// Attached returns the IDs of the networks that this host has joined in the kernel.
func (as *Attachments) Attached() []string {
	as.mu.Lock()
	defer as.mu.Unlock()
	return slices.Collect(maps.Keys(as.attached))
}
