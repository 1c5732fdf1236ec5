// Package networks creates, lists and removes networks, and has their drivers create and remove endpoints.
//
// A network's record is in package catalog, and its addresses are in package leases. This package chooses subnets and VXLAN
// identifiers, and tracks which endpoints are in the kernel, so that no network is removed under one. Which endpoints a
// container should have is for package endpoints to say.
//
// Plugins are other programs and may hang, so they are called without the lock that all networks share.
package networks

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/runtime/wait"
)

// Cluster knows this host and the other members.
type Cluster interface {
	ID() string
	Clustered() bool
	Require(feature node.Feature, subject string) error
	Self() cluster.Node
	Members() []cluster.Member
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
}

// Recovery holds the networks that this host created while the cluster recovered without it.
type Recovery interface {
	UnmergedNetworks(ctx context.Context) ([]cluster.Leftover, error)
	MarkMerged(ctx context.Context, seen []cluster.Leftover) error
}

// Overlay is the overlay driver.
type Overlay interface {
	netdriver.Driver
	netdriver.PeerSetter
	// AskedVNI returns the VXLAN identifier that the user chose for a network, or 0.
	AskedVNI(netdriver.Network) (uint32, error)
}

// Defaults are the daemon's settings for networks, as dockerd has them.
type Defaults struct {
	Bridge        network.CreateRequest        // the network called bridge; the zero value is docker's default
	Options       map[string]map[string]string // driver options of user-defined networks, by driver
	AddressPools  []ipam.Block                 // for local networks' subnets; a family without any uses docker's
	GatewayBridge string                       // the name of the gateway bridge, and of its link
}

// Tunnel knows the way to each host in an encrypted cluster.
type Tunnel interface {
	Address(id cluster.NodeID) netip.Addr
}

// Config holds the dependencies of [Networks].
type Config struct {
	Log      *slog.Logger
	NodeName string
	HostID   string // seeds this host's unique local IPv6 range
	Defaults Defaults

	Background *background.Group
	Events     *eventlog.Feed
	State      *state.DB
	Catalog    *catalog.Catalog
	Leases     *leases.Leases
	Containers *inventory.Inventory
	Quorum     *quorum.Quorum
	Cluster    Cluster
	Records    Records
	Store      store.Store
	Recovery   Recovery
	Tunnel     Tunnel

	Drivers []netdriver.Driver // the built-in ones except Overlay
	Overlay Overlay            // nil on a witness
	Plugins *remote.Plugins    // may be nil

	// CutOff names the containers that closing a network to workers takes off it.
	CutOff func(networkID string) []string
	// Routes returns the prefixes that this host routes elsewhere, with its gateways and name servers. Subnets avoid them.
	Routes func() ([]netip.Prefix, error)
	// Addresses returns this host's addresses by interface. It may be nil.
	Addresses func() (map[string][]netip.Prefix, error)
	// IPv6Only reports whether this host reaches the outside only by IPv6. It may be nil.
	IPv6Only func() bool
	// SetSysctl writes a setting, such as net/ipv4/conf/eth0/log_martians, in the network namespace at path.
	SetSysctl func(path, key, value string) error
}

// Networks are the networks known on this host.
type Networks struct {
	cfg     Config
	drivers map[string]netdriver.Driver // built in, by type

	mu       sync.Mutex                  // serialises networks' life-cycle steps, and guards the maps
	creating map[string]*catalog.Network // by ID: local networks that plugins are creating
	removing map[string]bool             // by ID: networks that plugins are removing
	attached map[string]map[string]bool  // network ID -> IDs of this host's endpoints in the kernel
	peered   map[string]bool             // attached networks with peers set in the driver; SetPeers updates them

	restored   atomic.Bool // see Restored
	pending    pendingDeletes
	pluginWake wait.Wakeup
}

// New returns Networks without the local networks, which Load reads.
func New(cfg Config) *Networks {
	ns := &Networks{
		cfg:        cfg,
		drivers:    map[string]netdriver.Driver{},
		creating:   map[string]*catalog.Network{},
		removing:   map[string]bool{},
		attached:   map[string]map[string]bool{},
		peered:     map[string]bool{},
		pluginWake: wait.NewWakeup(),
	}

	for _, d := range cfg.Drivers {
		ns.drivers[d.Type()] = d
	}
	if cfg.Overlay != nil {
		ns.drivers[cfg.Overlay.Type()] = cfg.Overlay
	}
	return ns
}

// Event publishes an event about a network.
func (ns *Networks) Event(n *catalog.Network, action events.Action) {
	ns.cfg.Events.Publish(event(n, action))
}

// EndpointEvent publishes an event about a container on a network.
func (ns *Networks) EndpointEvent(n *catalog.Network, action events.Action, container string) {
	m := event(n, action)
	m.Actor.Attributes["container"] = container
	ns.cfg.Events.Publish(m)
}

func event(n *catalog.Network, action events.Action) events.Message {
	attrs := map[string]string{"name": n.Name, "type": n.Driver}
	return events.Message{Type: events.NetworkEventType, Action: action, Actor: events.Actor{ID: n.ID, Attributes: attrs}}
}

// Of returns an endpoint's network. For a removed network it returns enough of the record to leave it.
func (ns *Networks) Of(ctx context.Context, ep state.Endpoint) *catalog.Network {
	if n, err := ns.cfg.Catalog.Find(ctx, ep.NetworkID); err == nil {
		return n
	}
	n := &catalog.Network{ID: ep.NetworkID, Name: ep.NetworkName, Driver: ep.Driver, Scope: catalog.ScopeLocal}
	if ep.OnCluster() {
		n.Scope = catalog.ScopeGlobal
	}
	return n
}
