package ingress

import (
	"context"
	"net/netip"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
)

// keepApart takes this host off the network, or keeps it off, if an address there would hide a part of its own LAN. It reports
// whether that is so. Such a host serves the ports from its own tasks alone. in.mu must be held.
func (in *Ingress) keepApart(ctx context.Context, n *catalog.Network) (apart bool, err error) {
	// Sync runs at every change of a service, and listing the routes takes time for every container.
	wasCompared := in.compared.Swap(true)
	if have := in.endpoint.Load(); wasCompared && have != nil && have.NetworkID == n.ID && !in.Hidden().IsValid() {
		return false, nil
	}

	overlaps, err := in.cfg.Networks.Routes.OverlapsOf(n)
	if err != nil {
		in.compared.Store(false)
		return false, err
	}

	if apart = len(overlaps) > 0; apart && in.setHidden(&overlaps[0].Hidden) {
		in.cfg.Log.Warn("this host stays off the ingress network", "err", overlaps[0].String())
	}
	if in.Hidden().IsValid() { // it stays so until there is a new endpoint
		err = in.leave(ctx)
	}
	return apart, err
}

// setHidden sets the prefix that Hidden returns, and reports whether it has changed.
func (in *Ingress) setHidden(now *netip.Prefix) (changed bool) {
	was := in.Hidden()
	in.hidden.Store(now)
	if changed = was != in.Hidden(); changed {
		in.cfg.HiddenChanged()
	}
	return changed
}

// Hidden returns the prefix that this host could no longer reach if it joined the ingress network. The prefix is valid
// only while the host stays off the network for that reason.
func (in *Ingress) Hidden() netip.Prefix {
	if p := in.hidden.Load(); p != nil {
		return *p
	}
	return netip.Prefix{}
}

// serving reports whether this host has the services' ports open, with an endpoint or apart.
func (in *Ingress) serving() bool { return in.endpoint.Load() != nil || in.hidden.Load() != nil }
