// Package discovery decides what a name means to a container: the zones that its resolver answers from, its /etc/hosts and
// /etc/resolv.conf, and its links. Package dnsd speaks the protocol.
//
// A query is answered in zones.go: zonesFor selects the container's networks, and hostsOf lists who is on each. If services have the
// name, package naming says which stack's count.
package discovery

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/runtime/container"
)

// Cluster identifies this host.
type Cluster interface {
	Self() cluster.Node
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
	CaughtUp(ctx context.Context) error
}

// Networks is what names depend on in package networks.
type Networks interface {
	RecordKey(n *catalog.Network) string
	RecordKeyOf(ep state.Endpoint) string
	DefaultGateway() (netip.Addr, error)
}

// Sandboxes opens sockets inside network namespaces.
type Sandboxes interface {
	// Dial is net.Dialer's DialContext inside the namespace at path.
	Dial(ctx context.Context, path, network, address string) (net.Conn, error)
	// OpenResolver opens the resolver's sockets there, and redirects 127.0.0.11:53 to them.
	OpenResolver(ctx context.Context, path string) (*Sockets, error)
	// RepairResolver restores that redirection, and reports whether it was gone.
	RepairResolver(ctx context.Context, path string, sockets *Sockets) (bool, error)
}

// Balancer keeps the rules for services in each sandbox.
type Balancer interface {
	// Flush writes the rules that have been put off.
	Flush(path string) error
}

// Config holds the dependencies of [Names].
type Config struct {
	Log           *slog.Logger
	GatewayBridge string
	DNS           dnsd.ResolvOptions        // the daemon's defaults for containers
	Defaults      func() container.Defaults // current; for --host-gateway-ip

	Background *background.Group
	Catalog    *catalog.Catalog
	Containers *inventory.Inventory
	Directory  *directory.Directory
	Networks   Networks
	Cluster    Cluster
	Records    Records
	Resolver   *dnsd.Server
	Sandboxes  Sandboxes
	Balancer   Balancer

	WatchResolvers background.Watch // the host's resolv.conf
}

// Names serves the names of all containers on this host.
type Names struct {
	cfg  Config
	host hostFiles

	mu    sync.Mutex
	zones map[string]cachedZone // by network ID, until the network changes

	sockets sync.Map // *Sockets by container ID, while they are served
}

// New returns the Names of a host.
func New(cfg Config) *Names { return &Names{cfg: cfg, zones: map[string]cachedZone{}} }

// Of returns an endpoint's DNS names in docker's order. The first one answers PTR queries.
func Of(s *container.Spec, set *network.EndpointSettings) []string {
	names := []string{s.Name}
	if set != nil {
		names = append(names, set.Aliases...)
	}
	names = append(names, s.Short(), s.Hostname())
	var out []string
	for _, n := range names {
		if n != "" && !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out
}

// OfService returns the names that a ready task adds: the service's, for its virtual IP if it has one, and tasks.NAME for the
// task's own addresses.
// As in docker, PTR queries return only containers' names.
func OfService(s *cluster.Service, own []netip.Addr) []dnsd.Host {
	if s == nil {
		return nil
	}

	addrs := own
	if s.VIP.IsValid() || s.VIP6.IsValid() {
		addrs = []netip.Addr{s.VIP, s.VIP6}
	}
	return []dnsd.Host{{Names: s.Names, Addrs: addrs, OneWay: true}, {Names: directory.TaskNames(s.Names), Addrs: own, OneWay: true}}
}
