package discovery

import (
	"context"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
)

// hostSuffix is the domain under which the host's own programs find containers, so that a split-DNS resolver can route to it.
const hostSuffix = "minictl"

// HostView returns the resolver's view for the host itself: the names of all networks, ordered by network name.
func (nm *Names) HostView() dnsd.View {
	v := dnsd.View{Suffix: hostSuffix, Ndots: -1}
	all, err := nm.cfg.Catalog.All(context.Background())
	if err != nil {
		nm.cfg.Log.Debug("networks for the host's resolver", "err", err)
		return v
	}

	v.ZonesFor = func(name string) (zones []*dnsd.Zone) {
		for _, n := range all {
			meaning := nm.cfg.Directory.Names().Lookup("", []naming.Network{{ID: n.ID, Name: n.Name}}, name)
			hasNames := n.Driver != netdriver.TypeHost && n.Driver != netdriver.TypeNull && n.Name != nm.cfg.GatewayBridge
			if hasNames && meaning.AppliesTo(n.ID) {
				zones = append(zones, dnsd.NewZone(n.Name, nm.seenFromHost(n, meaning.Owner)))
			}
		}
		return zones
	}
	return v
}

// seenFromHost returns the endpoints on a network that an owner admits, with the addresses by which this host reaches them.
// The host has no route into an overlay. It reaches local containers over the gateway bridge; remote addresses are correct but
// unreachable.
func (nm *Names) seenFromHost(n *catalog.Network, owner naming.Owner) []dnsd.Host {
	var hosts []dnsd.Host
	var local []string
	for _, c := range nm.cfg.Containers.All() {
		spec, st := c.Spec(), c.Status()
		serviceID, _ := object.ServiceOf(&spec)
		endpoints := st.Endpoints
		for _, ep := range endpoints {
			if ep.NetworkID != n.ID || !nm.cfg.Directory.Admits(owner, n.ID, serviceID) {
				continue
			}
			local = append(local, ep.ID)
			addrs := state.Addrs(ep.InboundAddresses())
			for _, gw := range endpoints {
				if n.Driver == netdriver.TypeOverlay && gw.OnGateway() {
					addrs = state.Addrs(gw.InboundAddresses())
				}
			}
			hosts = append(append(hosts, dnsd.Host{Names: ep.Names, Addrs: addrs}), withoutVIP(st.Serves.Record(n.ID), addrs)...)
		}
	}

	if key := nm.cfg.Networks.RecordKey(n); key != "" {
		for _, r := range nm.cfg.Records.Records(key) {
			if r.Alive && !slices.Contains(local, r.ID) && nm.cfg.Directory.Admits(owner, n.ID, r.ServiceID()) {
				addrs := state.Addrs(r.Addresses())
				hosts = append(append(hosts, dnsd.Host{Names: r.Names, Addrs: addrs}), withoutVIP(r.Service, addrs)...)
			}
		}
	}
	return hosts
}

// withoutVIP returns a service's names with the task's addresses, because virtual IPs work only inside sandboxes.
func withoutVIP(s *cluster.Service, addrs []netip.Addr) []dnsd.Host {
	if s == nil {
		return nil
	}
	return OfService(&cluster.Service{ID: s.ID, Names: s.Names}, addrs)
}
