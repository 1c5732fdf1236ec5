package discovery

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
	lifecycle "github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// cachedZone is a network's names, with the network's key in the members' records. Names.mu guards byScope.
type cachedZone struct {
	byScope  map[directory.Scope]*dnsd.Zone // built on demand
	key      string
	replicas map[replica]cluster.Owned
}

// Zone returns the zone of a scope on an endpoint's network.
func (nm *Names) Zone(ep state.Endpoint, scope directory.Scope) *dnsd.Zone {
	nm.mu.Lock()
	defer nm.mu.Unlock()

	byScope := nm.cached(ep).byScope
	if byScope[scope] == nil {
		byScope[scope] = dnsd.NewZone(ep.NetworkName, nm.hostsOf(ep, scope))
	}
	return byScope[scope]
}

// replicas returns one live record for each replica on an endpoint's network.
func (nm *Names) replicas(ep state.Endpoint) map[replica]cluster.Owned {
	nm.mu.Lock()
	defer nm.mu.Unlock()
	return nm.cached(ep).replicas
}

// cached returns the cache's entry for an endpoint's network. nm.mu must be held.
func (nm *Names) cached(ep state.Endpoint) cachedZone {
	zone, ok := nm.zones[ep.NetworkID]
	if !ok {
		key := nm.cfg.Networks.RecordKeyOf(ep)
		zone = cachedZone{map[directory.Scope]*dnsd.Zone{}, key, byReplica(nm.cfg.Records.Records(key))}
		nm.zones[ep.NetworkID] = zone
	}
	return zone
}

// Invalidate drops the cached zones of the endpoints' networks.
func (nm *Names) Invalidate(endpoints []state.Endpoint) {
	nm.mu.Lock()
	defer nm.mu.Unlock()

	for _, ep := range endpoints {
		delete(nm.zones, ep.NetworkID)
	}
}

// RecordsChanged drops the cached zones of the networks with these record keys.
func (nm *Names) RecordsChanged(keys []string) {
	nm.mu.Lock()
	defer nm.mu.Unlock()
	maps.DeleteFunc(nm.zones, func(_ string, zone cachedZone) bool { return slices.Contains(keys, zone.key) })
}

// MembersChanged drops all cached zones.
func (nm *Names) MembersChanged() {
	nm.mu.Lock()
	defer nm.mu.Unlock()
	clear(nm.zones)
}

// hostsOf returns the DNS entries of a scope on an endpoint's network. They come from live members' records
// and, for a local network, from this host's containers.
func (nm *Names) hostsOf(ep state.Endpoint, scope directory.Scope) []dnsd.Host {
	var hosts []dnsd.Host
	if !ep.OnCluster() {
		for _, u := range nm.cfg.Containers.EndpointsOn(ep.NetworkID) {
			hosts = append(hosts, dnsd.Host{Names: u.Endpoint.Names, Addrs: state.Addrs(u.Endpoint.InboundAddresses())})
		}
	}

	key := nm.cfg.Networks.RecordKeyOf(ep)
	if key == "" {
		return hosts
	}

	hubs := nm.cfg.Directory.Hubs(ep.NetworkID)
	records := slices.DeleteFunc(nm.cfg.Records.Records(key), func(r cluster.Owned) bool {
		isListedAbove := !ep.OnCluster() && r.Owner == nm.cfg.Cluster.Self().ID
		isInScope := scope.Shows(hubs, r.Stack) && nm.cfg.Directory.Admits(scope.Owner, ep.NetworkID, r.ServiceID())
		return !r.Alive || isListedAbove || !isInScope
	})

	// Replica names such as shop-web-2 come first, because the first name of an address answers PTR queries.
	for replica, r := range byReplica(records) {
		if names := nm.cfg.Directory.Find(ep.NetworkID, replica.service).ReplicaNames(replica.place); len(names) > 0 {
			hosts = append(hosts, dnsd.Host{Names: names, Addrs: state.Addrs(r.Addresses())})
		}
	}

	for _, r := range records {
		if s := nm.cfg.Directory.Find(ep.NetworkID, r.ServiceID()); s.Deployed {
			hosts = append(hosts, s.HostsOf(r.Record)...)
			continue
		}
		own := state.Addrs(r.Addresses())
		hosts = append(append(hosts, dnsd.Host{Names: r.Names, Addrs: own}), OfService(r.Service, own)...)
	}
	return hosts
}

// replica identifies a place in a service, by the service's ID.
type replica struct{ service, place string }

// byReplica returns one live record for each replica. Of a task and its successor, it prefers the one that is ready.
func byReplica(records []cluster.Owned) map[replica]cluster.Owned {
	chosen := map[replica]cluster.Owned{}
	for _, r := range records {
		key := replica{r.ServiceID(), object.PlaceOf(r.Name)}
		if r.Alive && key.service != "" && chosen[key].Service == nil {
			chosen[key] = r
		}
	}
	return chosen
}

// viewer returns the function that the resolver calls for each of a container's queries.
func (nm *Names) viewer(c *inventory.Container) func() dnsd.View {
	return func() dnsd.View {
		status := c.Status()

		// The answer may be the address of a new service, which must refuse connections until it has a replica.
		if err := nm.cfg.Balancer.Flush(status.SandboxPath); err != nil {
			nm.cfg.Log.Warn("write a container's rules for services", "container", c.ID, "err", err)
		}
		return nm.view(c.Spec(), status)
	}
}

// view returns the zones and the upstream settings for one container's queries.
func (nm *Names) view(spec container.Spec, status state.Status) dnsd.View {
	v := dnsd.View{Internal: true}
	v.ZonesFor = func(name string) []*dnsd.Zone { return nm.zonesFor(&spec, status.Endpoints, name) }

	for _, ep := range status.Endpoints {
		// Only a container with a default route gets external names resolved.
		v.Internal = v.Internal && !ep.LeadsOutside()
	}

	if len(nm.overrides(&spec, status.Endpoints).Servers) > 0 {
		v.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			return nm.cfg.Sandboxes.Dial(ctx, status.SandboxPath, network, address)
		}
	}

	v.LoadUpstreams = func() ([]netip.AddrPort, int) {
		set := nm.host.addTo(nm.overrides(&spec, status.Endpoints))
		set.Embedded = true
		return set.Upstreams(), set.Ndots()
	}
	return v
}

// zonesFor returns the zones in which a container looks a name up, in lookup order.
func (nm *Names) zonesFor(spec *container.Spec, endpoints []state.Endpoint, name string) (zones []*dnsd.Zone) {
	if lifecycle.RulesOfContainer(spec.Config.Labels).OwnNames {
		zones = nm.ownZones(spec, endpoints)
	}

	stack := spec.Config.Labels[api.LabelStack]
	for _, ep := range endpoints { // links win over the names that all share
		if set := spec.Networks[ep.Key]; set != nil && len(set.Links) > 0 {
			meaningOf := func(target string) naming.Meaning { return nm.meaning(spec, endpoints, target) }
			zones = append(zones, nm.linkZone(ep, stack, set.Links, meaningOf))
		}
	}

	meaning := nm.meaning(spec, endpoints, name)
	named := userDefined(spec)                   // the default bridge alone has no names, as with docker
	for _, shared := range []bool{true, false} { // docker's order: the cluster's networks first
		for _, ep := range endpoints {
			isShared := ep.Global || ep.Driver == netdriver.TypeOverlay
			if !ep.IsImplicit() && named && shared == isShared && meaning.AppliesTo(ep.NetworkID) {
				zones = append(zones, nm.Zone(ep, nm.cfg.Directory.ScopeOf(ep.NetworkID, stack, meaning.Owner)))
			}
		}
	}

	// The services without a ready replica come last, so that an alias of several services resolves to those with ready replicas.
	for _, ep := range endpoints {
		scope := nm.cfg.Directory.ScopeOf(ep.NetworkID, stack, meaning.Owner)
		if zone := nm.cfg.Directory.Zone(ep.NetworkID, ep.NetworkName, scope); zone != nil && meaning.AppliesTo(ep.NetworkID) {
			zones = append(zones, zone)
		}
	}
	return zones
}

// meaning returns whose a lower-case name is to a container.
func (nm *Names) meaning(spec *container.Spec, endpoints []state.Endpoint, name string) naming.Meaning {
	networks := make([]naming.Network, 0, len(endpoints))
	for _, ep := range endpoints {
		if ep.OnCluster() { // services have names only there
			networks = append(networks, naming.Network{ID: ep.NetworkID, Name: ep.NetworkName, Hubs: nm.cfg.Directory.Hubs(ep.NetworkID)})
		}
	}
	return nm.cfg.Directory.Names().Lookup(spec.Config.Labels[api.LabelStack], networks, name)
}

// ownZones resolves a service's names to the querying replica first, and then to the other replicas, as compose does.
// Programs listen on their own name, and health checks connect to it. The virtual IP would not work for either: no
// interface has it, and it forwards only to healthy replicas.
func (nm *Names) ownZones(spec *container.Spec, endpoints []state.Endpoint) (zones []*dnsd.Zone) {
	place := object.PlaceOf(spec.Name)
	for _, ep := range endpoints {
		for _, s := range nm.cfg.Directory.On(ep.NetworkID) {
			if !strings.EqualFold(s.Names[0], spec.Config.Labels[object.LabelServiceName]) {
				continue
			}

			hosts := []dnsd.Host{{Names: append(s.ReplicaNames(place), s.Names...), Addrs: state.Addrs(ep.InboundAddresses()), OneWay: true}}
			if !s.Single {
				hosts = append(hosts, dnsd.Host{Names: s.Names, Addrs: nm.siblings(ep, replica{s.ID, place}), OneWay: true})
			}
			zones = append(zones, dnsd.NewOrderedZone(ep.NetworkName, hosts))
		}
	}
	return zones
}

// siblings returns the addresses of a service's other replicas on an endpoint's network.
func (nm *Names) siblings(ep state.Endpoint, self replica) (addrs []netip.Addr) {
	for other, r := range nm.replicas(ep) {
		if other.service == self.service && other != self {
			addrs = append(addrs, state.Addrs(r.Addresses())...)
		}
	}
	return addrs
}
