package datapath

import (
	"context"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
)

// FollowRoutes announces this host's routes whenever they change, until ctx ends.
func (dp *DataPath) FollowRoutes(ctx context.Context) {
	dp.cfg.WatchRoutes.Follow(ctx, dp.cfg.Log, "routes", func() {
		dp.AnnounceRoutes()
		dp.cfg.Ingress.RoutesChanged()
		dp.cfg.RoutesChanged()
	})
}

// AnnounceRoutes tells the cluster the prefixes that this host has routes to, so that new subnets avoid them. Subnets
// of local networks are told apart, since hosts may have the same ones. A prefix that overlaps the ingress network, and so
// keeps this host off that network, is always announced.
func (dp *DataPath) AnnounceRoutes() {
	routes, err := dp.cfg.Routes()
	if err != nil {
		dp.cfg.Log.Warn("list this host's routes", "err", err)
		return
	}
	var own []netip.Prefix
	for _, n := range dp.cfg.Catalog.Local() {
		for _, s := range n.Subnets {
			if s.Prefix.Bits() > 0 { // a plugin's network may have no subnet
				own = append(own, s.Prefix.Masked())
			}
		}
	}

	routes = slices.DeleteFunc(routes, func(p netip.Prefix) bool { return slices.Contains(own, p.Masked()) })
	if hidden := dp.cfg.Ingress.Hidden(); hidden.IsValid() {
		routes = append(routes, hidden)
	}
	dp.cfg.Announcer.SetRoutes(routes, own)
}

// FollowMTU announces the data path's MTU whenever links change, until ctx ends.
func (dp *DataPath) FollowMTU(ctx context.Context) {
	dp.cfg.WatchLinks.Follow(ctx, dp.cfg.Log, "links", dp.announceMTU)
}

// announceMTU announces the MTU of the interface with the data path's address.
func (dp *DataPath) announceMTU() {
	self := dp.cfg.Cluster.Self()
	if !dp.cfg.Cluster.Clustered() || !self.DataPath.IsValid() {
		return
	}
	if mtu, err := advertise.MTU(self.LocalDataPath()); err == nil { // while the interface is gone, the last value stays
		dp.cfg.Announcer.SetMTU(mtu)
	}
}
