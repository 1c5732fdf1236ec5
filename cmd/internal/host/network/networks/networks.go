package networks

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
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

// Cluster describes this host and the cluster's other members.
type Cluster interface {
	ID() string
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
}

// Records provides the endpoint records that hosts share: the names and addresses of their containers.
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
	SetIsolation(ctx context.Context, id netdriver.NetworkID, want netdriver.Isolation) error
	// AskedVNI returns the VXLAN identifier that the user chose for a network, or 0.
	AskedVNI(netdriver.Network) (uint32, error)
	HiddenGateways
}

// Defaults are the daemon's settings for networks, as dockerd has them.
type Defaults struct {
	Bridge        network.CreateRequest        // the network called bridge; the zero value is docker's default
	Options       map[string]map[string]string // driver options of user-defined networks, by driver
	AddressPools  []ipam.Block                 // for local subnets; Docker's by default, per address family
	GatewayBridge string                       // the name of the gateway bridge, and of its link
}

// Tunnel provides each host's address inside the tunnel of an encrypted cluster, and the data paths that an unencrypted one refuses.
type Tunnel interface {
	Address(id cluster.NodeID) netip.Addr
	Refuses(dataPath netip.Addr) bool
}

// Config holds the dependencies of [Networks].
type Config struct {
	Log      *slog.Logger
	NodeName string
	HostID   string // seeds this host's unique local IPv6 range
	Defaults Defaults

	Background  *background.Group
	Events      *eventlog.Feed
	State       *state.DB
	Catalog     *catalog.Catalog
	Leases      *leases.Leases
	Containers  *inventory.Inventory
	Quorum      *quorum.Quorum
	Cluster     Cluster
	Records     Records
	Store       store.Store
	SteadyStore store.Store // Store without the empty moment of a rejoin
	Recovery    Recovery
	Tunnel      Tunnel
	Metadata    MetadataRules

	Drivers []netdriver.Driver // the built-in ones except Overlay
	Overlay Overlay            // nil on a witness, a member that votes but runs no containers
	Plugins *remote.Plugins    // may be nil

	// CutOff lists the containers that lose access to a network when the network is closed to workers.
	CutOff func(networkID string) []string
	// AwaitHubs returns once all live hosts enforce a network's hubs, and names the hosts that are down.
	AwaitHubs func(ctx context.Context, networkID string, hubs api.Hubs) (down []string, err error)
	// IsSettled is false while an upgrade may still go back.
	IsSettled func() bool
	// Routes returns this host's routed prefixes, gateways and name servers. New subnets avoid them.
	Routes func() ([]netip.Prefix, error)
	// Addresses returns this host's addresses by interface. It may be nil.
	Addresses func() (map[string][]netip.Prefix, error)
	// IPv6Only reports whether this host reaches the outside only by IPv6. It may be nil.
	IPv6Only func() bool
	// SetSysctl writes a setting, such as net/ipv4/conf/eth0/log_martians, in the network namespace at path.
	SetSysctl func(path, key, value string) error
}

// Networks passes the API's create, update and remove requests to the part that manages that kind of network.
// For everything else, callers use the exported parts directly.
type Networks struct {
	Events      *Events
	Drivers     *Drivers
	Routes      *Routes
	Subnets     *Subnets
	Addresses   *Addresses
	Attachments *Attachments
	Plugins     *Plugins
	Local       *Local
	Global      *Global
	PerHost     *PerHost
	Reader      *Reader

	gatewayName string // the name of the gateway bridge
	catalog     *catalog.Catalog
	containers  *inventory.Inventory
	quorum      *quorum.Quorum
	cluster     Cluster
	cutOff      func(networkID string) []string
	awaitHubs   func(ctx context.Context, networkID string, hubs api.Hubs) (down []string, err error)
	isSettled   func() bool

	parser   *requestParser
	restored *atomic.Bool // see Restored
}

// New builds Networks and its parts. It does not read the stored local networks: see [Local.Load].
func New(cfg Config) *Networks {
	ns := &Networks{
		gatewayName: cfg.Defaults.GatewayBridge,
		catalog:     cfg.Catalog,
		containers:  cfg.Containers,
		quorum:      cfg.Quorum,
		cluster:     cfg.Cluster,
		cutOff:      cfg.CutOff,
		awaitHubs:   cfg.AwaitHubs,
		isSettled:   cfg.IsSettled,
		restored:    new(atomic.Bool),
	}
	ns.Events = &Events{feed: cfg.Events}
	ns.Drivers = &Drivers{registry: cfg.Plugins, builtin: builtinDrivers(cfg)}
	ns.parser = &requestParser{driverOptions: cfg.Defaults.Options, catalog: cfg.Catalog, drivers: ns.Drivers}
	ns.Reader = &Reader{
		log:        cfg.Log,
		catalog:    cfg.Catalog,
		leases:     cfg.Leases,
		containers: cfg.Containers,
		quorum:     cfg.Quorum,
		cluster:    cfg.Cluster,
		records:    cfg.Records,
		store:      cfg.Store,
		drivers:    ns.Drivers,
	}

	pending := &pendingDeletes{log: cfg.Log, db: cfg.State, list: map[string]pendingDelete{}}
	ns.buildAddressing(cfg, pending)
	ns.buildHostParts(cfg, pending)
	ns.buildClusterParts(cfg)
	return ns
}

// buildAddressing builds the parts that choose subnets and addresses.
func (ns *Networks) buildAddressing(cfg Config, pending *pendingDeletes) {
	ns.Routes = &Routes{
		nodeName:     cfg.NodeName,
		catalog:      cfg.Catalog,
		cluster:      cfg.Cluster,
		ownRoutes:    cfg.Routes,
		ownAddresses: cfg.Addresses,
		ipv6Only:     cfg.IPv6Only,
	}
	ns.Subnets = &Subnets{
		log:        cfg.Log,
		hostID:     cfg.HostID,
		localPools: cfg.Defaults.AddressPools,
		quorum:     cfg.Quorum,
		cluster:    cfg.Cluster,
		store:      cfg.Store,
		routes:     ns.Routes,
	}
	ns.Addresses = &Addresses{
		leases:   cfg.Leases,
		drivers:  ns.Drivers,
		pending:  pending,
		routes:   ns.Routes,
		restored: ns.restored,
	}
}

// buildHostParts builds the parts that change this host's networks and endpoints.
func (ns *Networks) buildHostParts(cfg Config, pending *pendingDeletes) {
	kernelMu := new(sync.Mutex)
	ns.Attachments = &Attachments{
		log:         cfg.Log,
		gatewayName: cfg.Defaults.GatewayBridge,
		background:  cfg.Background,
		catalog:     cfg.Catalog,
		containers:  cfg.Containers,
		cluster:     cfg.Cluster,
		records:     cfg.Records,
		store:       cfg.SteadyStore,
		tunnel:      cfg.Tunnel,
		overlay:     cfg.Overlay,
		metadata:    cfg.Metadata,
		setSysctl:   cfg.SetSysctl,
		drivers:     ns.Drivers,
		pending:     pending,
		restored:    ns.restored,
		mu:          kernelMu,
		attached:    map[string]map[string]bool{},
		peered:      map[string]bool{},
		removing:    map[string]bool{},
	}
	ns.Plugins = &Plugins{
		log:         cfg.Log,
		db:          cfg.State,
		catalog:     cfg.Catalog,
		containers:  cfg.Containers,
		cluster:     cfg.Cluster,
		registry:    cfg.Plugins,
		drivers:     ns.Drivers,
		pending:     pending,
		attachments: ns.Attachments,
		wake:        wait.NewWakeup(),
	}
	ns.Local = &Local{
		log:           cfg.Log,
		bridgeRequest: cfg.Defaults.Bridge,
		gatewayName:   cfg.Defaults.GatewayBridge,
		catalog:       cfg.Catalog,
		leases:        cfg.Leases,
		containers:    cfg.Containers,
		events:        ns.Events,
		drivers:       ns.Drivers,
		pending:       pending,
		routes:        ns.Routes,
		subnets:       ns.Subnets,
		addresses:     ns.Addresses,
		attachments:   ns.Attachments,
		plugins:       ns.Plugins,
		mu:            kernelMu,
		creating:      map[string]*catalog.Network{},
	}
}

// buildClusterParts builds the parts that write networks to the cluster's store.
func (ns *Networks) buildClusterParts(cfg Config) {
	ns.Global = &Global{
		log:       cfg.Log,
		catalog:   cfg.Catalog,
		leases:    cfg.Leases,
		quorum:    cfg.Quorum,
		cluster:   cfg.Cluster,
		store:     cfg.Store,
		recovery:  cfg.Recovery,
		overlay:   cfg.Overlay,
		events:    ns.Events,
		drivers:   ns.Drivers,
		routes:    ns.Routes,
		subnets:   ns.Subnets,
		addresses: ns.Addresses,
	}
	ns.PerHost = &PerHost{
		log:     cfg.Log,
		catalog: cfg.Catalog,
		quorum:  cfg.Quorum,
		store:   cfg.Store,
		events:  ns.Events,
		drivers: ns.Drivers,
		local:   ns.Local,
		global:  ns.Global,
		parser:  ns.parser,
	}
}

// builtinDrivers indexes the configured drivers by type.
func builtinDrivers(cfg Config) map[string]netdriver.Driver {
	drivers := map[string]netdriver.Driver{}
	for _, d := range cfg.Drivers {
		drivers[d.Type()] = d
	}
	if cfg.Overlay != nil {
		drivers[cfg.Overlay.Type()] = cfg.Overlay
	}
	return drivers
}
