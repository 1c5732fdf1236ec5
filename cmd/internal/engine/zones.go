package engine

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
)

// zoneCache keeps each network's names as the resolver wants them, until they change.
type zoneCache struct {
	mu    sync.Mutex
	zones map[string]keptZone // by network ID

	files map[string]hostFile // those that say how this host resolves names
}

// keptZone is a network's names, and what the members' records call the network.
type keptZone struct {
	*dnsd.Zone
	known string
}

// hostFile is one of the host's files as read.
type hostFile struct {
	content  []byte
	modified time.Time
}

// drop forgets the zones of the endpoints' networks.
func (z *zoneCache) drop(endpoints []state.Endpoint) {
	z.mu.Lock()
	defer z.mu.Unlock()
	for _, ep := range endpoints {
		delete(z.zones, ep.NetworkID)
	}
}

// dropNetworks forgets the zones of networks that records have changed of.
func (z *zoneCache) dropNetworks(known []string) {
	z.mu.Lock()
	defer z.mu.Unlock()
	maps.DeleteFunc(z.zones, func(_ string, zone keptZone) bool { return slices.Contains(known, zone.known) })
}

func (z *zoneCache) dropAll() {
	z.mu.Lock()
	defer z.mu.Unlock()
	z.zones = nil
}

// zone gives a network's names: its endpoints on every live host, or on this one for a network of its own.
func (e *Engine) zone(ep state.Endpoint) *dnsd.Zone {
	z := &e.zones
	z.mu.Lock()
	defer z.mu.Unlock()
	if zone, ok := z.zones[ep.NetworkID]; ok {
		return zone.Zone
	}
	zone := dnsd.NewZone(ep.NetworkName, e.hostsOf(ep))
	if z.zones == nil {
		z.zones = map[string]keptZone{}
	}
	z.zones[ep.NetworkID] = keptZone{zone, e.endpointRecordedAs(ep)}
	return zone
}

// hostsOf are a network's endpoints with their names: those in the live members' records, and of a network that is not the
// cluster's this host's own as they are.
func (e *Engine) hostsOf(ep state.Endpoint) []dnsd.Host {
	var hosts []dnsd.Host
	if !ep.OnCluster() {
		for _, u := range e.localUses(ep.NetworkID) {
			hosts = append(hosts, dnsd.Host{Names: u.endpoint.Names, Addrs: addrsOf(u.endpoint.Addresses())})
		}
	}

	known := e.endpointRecordedAs(ep)
	if known == "" {
		return hosts
	}

	for _, r := range e.cl.Records(known) {
		if r.Alive && (ep.OnCluster() || r.Owner != e.cl.Self().ID) {
			own := addrsOf(r.Addresses())
			hosts = append(append(hosts, dnsd.Host{Names: r.Names, Addrs: own}), namesOf(r.Service, own)...)
		}
	}
	return hosts
}

func addrsOf(prefixes []netip.Prefix) []netip.Addr {
	var out []netip.Addr
	for _, p := range prefixes {
		out = append(out, p.Addr())
	}
	return out
}

// hostConf adds what the host's files say to a container's settings. They are read again when they change.
func (z *zoneCache) hostConf(set dnsd.ResolvOptions) dnsd.ResolvOptions {
	z.mu.Lock()
	defer z.mu.Unlock()
	set.Host, set.Resolved = z.read(hostResolvConf), z.read(dnsd.ResolvedPath)
	return set
}

// read gives a file's content, none if it is not there. z.mu must be held.
func (z *zoneCache) read(path string) []byte {
	fi, err := os.Stat(path)
	if err != nil {
		return nil
	}

	f := z.files[path]
	if fi.ModTime().Equal(f.modified) {
		return f.content
	}

	content, err := os.ReadFile(path)
	if err != nil {
		return f.content
	}

	if z.files == nil {
		z.files = map[string]hostFile{}
	}

	z.files[path] = hostFile{content, fi.ModTime()}
	return content
}

// viewer gives the resolver a container's view, question by question.
func (e *Engine) viewer(b *box) func() dnsd.View { return func() dnsd.View { return e.view(b) } }

// view is what the embedded resolver knows for one container, now.
func (e *Engine) view(b *box) dnsd.View {
	spec, status := b.specCopy(), b.statusCopy()
	v := dnsd.View{Internal: true}
	named := userDefined(&spec) // the default bridge alone has no names, as with docker

	for _, ep := range status.Endpoints { // links win over the names that all share
		if set := spec.Networks[ep.Key]; set != nil && len(set.Links) > 0 {
			v.Zones = append(v.Zones, e.linkZone(ep, set.Links))
		}
	}

	for _, shared := range []bool{true, false} { // docker's order: the cluster's networks first
		for _, ep := range status.Endpoints {
			if ep.Key != "" && named && shared == (ep.Global || ep.Driver == netdriver.TypeOverlay) {
				v.Zones = append(v.Zones, e.zone(ep))
			}
		}
	}

	for _, ep := range status.Endpoints {
		// Whoever has a way out may ask the world; a container on internal networks alone may not.
		v.Internal = v.Internal && !ep.LeadsOutside()
	}

	if len(e.resolverOf(&spec, status.Endpoints).Servers) > 0 {
		v.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			return e.cfg.Sandboxes.Dial(ctx, status.SandboxPath, network, address)
		}
	}

	v.Beyond = func() ([]netip.AddrPort, int) {
		set := e.zones.hostConf(e.resolverOf(&spec, status.Endpoints))
		set.Embedded = true
		return set.Upstreams(), set.Ndots()
	}
	return v
}
