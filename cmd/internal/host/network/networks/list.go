package networks

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// Reader lists, inspects and looks up networks. It changes nothing.
type Reader struct {
	log        *slog.Logger
	catalog    *catalog.Catalog
	leases     *leases.Leases
	containers *inventory.Inventory
	quorum     *quorum.Quorum
	cluster    Cluster
	records    Records
	store      store.Store

	drivers *Drivers
}

// NetworkList implements docker network ls.
func (rd *Reader) NetworkList(ctx context.Context, f api.Filters) ([]network.Summary, error) {
	if err := f.Only("id", "name", "driver", "scope", "type", "label", "dangling"); err != nil {
		return nil, err
	}

	for t := range f["type"] {
		if t != "builtin" && t != "custom" {
			return nil, apierror.Invalid("invalid filter: 'type'='%s'", t)
		}
	}

	dangling, err := f.Bool("dangling")
	if err != nil {
		return nil, err
	}

	all, err := rd.catalog.All(ctx)
	if err != nil {
		return nil, err
	}

	out := []network.Summary{}
	for _, n := range all {
		if matchNetwork(f, n) && (dangling == nil || !n.Predefined() && *dangling == rd.isEmpty(n)) {
			out = append(out, network.Summary{Network: n.View()})
		}
	}
	return out, nil
}

// isEmpty reports whether a network has no endpoints.
func (rd *Reader) isEmpty(n *catalog.Network) bool {
	return len(rd.containers.EndpointsOn(n.ID)) == 0 && len(rd.records.Records(n.ID)) == 0
}

func matchNetwork(f api.Filters, n *catalog.Network) bool {
	return f.Labels("label", n.Labels) &&
		f.Named("id", n.ID) &&
		f.Named("name", n.Name) &&
		f.Is("driver", n.Driver) &&
		f.Any("scope", n.InScope) &&
		f.Any("type", func(v string) bool { return (v == "builtin") == n.Predefined() })
}

// NetworkInspect describes a network, with its containers on every live host.
func (rd *Reader) NetworkInspect(ctx context.Context, ref, scope string, verbose bool) (api.NetworkInspect, error) {
	var n *catalog.Network
	err := rd.catalog.Look(ctx, func(all []*catalog.Network) (err error) {
		if scope != "" {
			all = slices.DeleteFunc(all, func(n *catalog.Network) bool {
				// Clients also look for "host" and "bridge" in the swarm's scope, for services.
				return !n.InScope(scope) && !(scope == catalog.ScopeSwarm && n.Predefined() && n.Name != network.NetworkNone)
			})
		}
		n, err = catalog.Pick(all, ref)
		return err
	})
	if err != nil {
		return api.NetworkInspect{}, err
	}

	r := api.NetworkInspect{Inspect: network.Inspect{Network: n.View(), Containers: map[string]network.EndpointResource{}}}
	r.Scope, r.VNI, r.Hubs = n.InspectedScope(), n.VNI, n.Hubs
	if scope == catalog.ScopeSwarm && n.Predefined() {
		r.ID = n.Name // service specs use the name as the ID, and --network-rm compares the two
	}
	if s, ok := rd.drivers.Driver(n).(netdriver.Sizer); ok && len(n.Subnets) > 0 {
		if r.MTU, err = s.MTU(n.ForDriver()); err != nil {
			return r, err
		}
	}

	if n.Global() {
		rd.globalEndpoints(n, &r.Inspect)
	} else {
		for _, u := range rd.containers.EndpointsOn(n.ID) {
			r.Containers[u.ContainerID] = network.EndpointResource{
				Name: u.Name, EndpointID: u.Endpoint.ID, MacAddress: network.HardwareAddr(u.Endpoint.HardwareAddr()),
				IPv4Address: u.Endpoint.Address, IPv6Address: u.Endpoint.Address6,
			}
		}
	}

	if verbose {
		if r.Services, err = rd.byService(ctx, n, rd.tasks(ctx, n, &r.Inspect)); err != nil {
			return api.NetworkInspect{}, err
		}
	}

	if len(n.Subnets) > 0 {
		var shown []netip.Addr
		for _, c := range r.Containers {
			for _, p := range []netip.Prefix{c.IPv4Address, c.IPv6Address} {
				if p.IsValid() {
					shown = append(shown, p.Addr())
				}
			}
		}
		used, reserves, err := rd.leases.Used(ctx, n, shown)
		if err != nil {
			return api.NetworkInspect{}, err
		}
		r.Reserves = reserves
		r.Status = &network.Status{IPAM: network.IPAMStatus{Subnets: usage(n.Subnets, used)}}
	}
	return r, nil
}

// usage counts the used and the free addresses of each subnet.
func usage(subnets []netdriver.Subnet, used []netip.Addr) network.SubnetStatuses {
	out := network.SubnetStatuses{}
	for _, s := range subnets {
		in := 0
		for _, a := range used {
			if s.Prefix.Contains(a) {
				in++
			}
		}
		_, free := ipam.Usage(s, in)
		out[s.Prefix] = network.SubnetStatus{IPsInUse: uint64(in), DynamicIPsAvailable: uint64(free)}
	}
	return out
}

// globalEndpoints adds a global network's containers on all live hosts to r, and lists their hosts as peers.
func (rd *Reader) globalEndpoints(n *catalog.Network, r *network.Inspect) {
	peers := map[cluster.NodeID]netip.Addr{} // by node, because hosts behind NAT may have the same address
	for _, rec := range rd.records.Records(n.ID) {
		if !rec.Alive {
			continue
		}

		mac, err := net.ParseMAC(rec.MAC)
		if err != nil {
			continue
		}

		c := network.EndpointResource{Name: rec.Name, EndpointID: rec.ID, MacAddress: network.HardwareAddr(mac)}
		for _, p := range rec.Addresses() {
			if p.Addr().Is4() {
				c.IPv4Address = p
			} else {
				c.IPv6Address = p
			}
		}

		r.Containers[rec.Container] = c
		if rec.VTEP.IsValid() {
			peers[rec.Owner] = rec.VTEP
		}
	}

	members := rd.cluster.Members()
	for id, ip := range peers {
		r.Peers = append(r.Peers, network.PeerInfo{Name: cluster.NameOf(members, string(id)), IP: ip})
	}
	slices.SortFunc(r.Peers, func(a, b network.PeerInfo) int { return cmp.Or(a.IP.Compare(b.IP), cmp.Compare(a.Name, b.Name)) })
}

// tasks returns the endpoints for a verbose inspect, each with its host's address. This host's endpoints also get the
// information that the network's plugin has about them.
func (rd *Reader) tasks(ctx context.Context, n *catalog.Network, r *network.Inspect) []network.Task {
	hosts := map[string]netip.Addr{}
	for _, rec := range rd.records.Records(n.ID) {
		hosts[rec.ID] = rec.VTEP
	}

	local := rd.pluginInfo(ctx, n)
	var out []network.Task
	for _, c := range r.Containers {
		ip := c.IPv4Address
		if !ip.IsValid() {
			ip = c.IPv6Address
		}
		t := network.Task{Name: c.Name, EndpointID: c.EndpointID, EndpointIP: ip.Addr(), Info: map[string]string{}}
		maps.Copy(t.Info, local[c.EndpointID])
		if ip := hosts[c.EndpointID]; ip.IsValid() {
			t.Info["Host IP"] = ip.String()
		}
		out = append(out, t)
	}

	slices.SortFunc(out, func(a, b network.Task) int { return a.EndpointIP.Compare(b.EndpointIP) })
	return out
}

// NetworkOf returns an endpoint's network. If the network is not found, it returns a partial record that is sufficient
// for [Attachments.Leave].
func (rd *Reader) NetworkOf(ctx context.Context, ep state.Endpoint) *catalog.Network {
	if n, err := rd.catalog.Find(ctx, ep.NetworkID); err == nil {
		return n
	}
	n := &catalog.Network{ID: ep.NetworkID, Name: ep.NetworkName, Driver: ep.Driver, Scope: catalog.ScopeLocal}
	if ep.OnCluster() {
		n.Scope = catalog.ScopeGlobal
	}
	return n
}
