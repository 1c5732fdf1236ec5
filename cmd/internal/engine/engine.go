// Package engine gives docker's commands about containers and networks their meaning: it turns what the API asks for into calls on
// the runtime, the network drivers, the resolver and the cluster, and keeps what it promised over restarts.
//
// What can be read by itself has a package beside this one: images, volumes, state, catalog (the records of networks), leases
// (addresses), standing (what is said about the cluster) and advertise.
//
// Every container is a box: one lock for its life-cycle steps, one for its status. A step that fails undoes what it
// made, with a context of its own, so that a client that goes away leaves nothing behind.
package engine

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/feed"
	"github.com/minictl/minictl/cmd/internal/leases"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/volumes"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/oci"
)

// publishTimeout bounds how long run waits for other hosts to have an endpoint's record.
const publishTimeout = 500 * time.Millisecond

// Overlay is what the engine tells the overlay driver beyond a driver's calls.
type Overlay interface {
	netdriver.Driver
	netdriver.PeerSetter
	SetDataPath(ctx context.Context, d netdriver.DataPath) error
	// AskedVNI is the VXLAN identifier that the user chose for a network; 0 if he did not.
	AskedVNI(netdriver.Network) (uint32, error)
}

// Live are settings that can change while the engine runs.
type Live struct {
	Debug      bool     // every step is logged; this and the next are only shown
	Labels     []string // key=value, about this host
	Registries image.Registries
	Containers container.Defaults
}

// Config is what an Engine is built of.
type Config struct {
	Root          string // persistent folder
	ExecRoot      string // folder that a reboot empties
	NodeName      string
	GatewayBridge string // name of the gateway bridge, which is also its link's
	// AddressPools are where this host's own networks get their subnets; none of a family: docker's.
	AddressPools []ipam.Block
	Defaults     Defaults
	Version      string
	Live         func() Live // settings that can change; nil is none
	Log          *slog.Logger
	Events       *feed.Feed
	State        *state.DB
	Volumes      *volumes.Volumes

	Runtime  Runtime
	Cluster  Cluster
	Drivers  []netdriver.Driver // bridge, host, null
	Overlay  Overlay
	Plugins  *remote.Plugins // drivers that are other programs; nil: none
	Firewall *firewall.Firewall
	Mesh     Mesh // leads services' ports from host to host; nil: none are led
	Ports    *portmap.Allocator
	Resolver *dnsd.Server
	Host     oci.Host
	// DefaultLog is how the output of containers is kept that do not say.
	DefaultLog mobycontainer.LogConfig
	// Halting makes an engine that takes up running containers for Halt alone: none starts.
	Halting bool
	// Witness makes an engine that has a part in the cluster and nothing else: of the parts above it needs Cluster alone, and
	// it is not restored.
	Witness bool
	// Init unpacks the init of --init below a folder, and gives its path.
	Init func(dir string) (string, error)
	// Routes are the prefixes this host routes elsewhere, its gateways and name servers: address pools avoid them.
	Routes func() ([]netip.Prefix, error)
	// Addresses are this host's, with the prefix of the network that each is on, by interface; nil: none.
	Addresses func() (map[string][]netip.Prefix, error)
	// WatchRoutes tells of changes of Routes until ctx ends, WatchLinks of those of the host's interfaces.
	WatchRoutes, WatchLinks func(ctx context.Context, changed func()) error
	// WatchRules tells of changes of the host's packet rules, whoever makes them.
	WatchRules func(ctx context.Context, changed func()) error
	// WatchResolvers tells of changes of the files that say how the host resolves names.
	WatchResolvers func(ctx context.Context, changed func()) error
	// SandboxOf makes, removes and lists network namespaces.
	Sandboxes Sandboxes
	Balancer  Balancer
}

// Sandboxes makes network namespaces.
type Sandboxes interface {
	Create(ctx context.Context, path string) (netdriver.Sandbox, error)
	Remove(path string) error
	Unplug(path string) error
	List(dir string) ([]string, error)
	// SetSysctl writes a setting of the namespace, such as net/ipv4/conf/eth0/log_martians.
	SetSysctl(path, key, value string) error
	// Dial connects from inside the namespace, as net.Dialer does.
	Dial(ctx context.Context, path, network, address string) (net.Conn, error)
	// OpenResolver opens the embedded resolver's sockets inside the namespace and leads 127.0.0.11:53 to them.
	OpenResolver(ctx context.Context, path string) (*ResolverSockets, error)
}

// Engine implements the API's back ends.
type Engine struct {
	cfg      Config
	log      *slog.Logger
	rt       Runtime
	cl       Cluster
	drivers  map[string]netdriver.Driver
	state    *state.DB
	events   *feed.Feed
	networks *catalog.Catalog
	zones    zoneCache
	users    userCache
	id       string

	// ctx ends with the engine; what watches containers lives in it.
	ctx  context.Context
	stop context.CancelFunc
	wg   sync.WaitGroup
	// restored is closed when Restore is done: nothing starts by itself before that.
	restored chan struct{}
	// halting: the host goes down, see Halt.
	halting atomic.Bool

	mu    sync.RWMutex // guards the maps
	boxes map[string]*box
	names map[string]string // container name -> ID
	execs map[string]*execution

	unplugging sync.RWMutex // held for reading while containers' links go that drivers still know; who looks for missing links waits

	netMu    sync.Mutex                  // one network's life-cycle step at a time; no plugin is waited for under it
	making   map[string]*catalog.Network // by ID: local networks of plugins about to be; guarded by netMu
	leaving  map[string]bool             // IDs of those about to go; guarded by netMu
	attached map[string]map[string]bool  // network ID -> endpoints of this host in the kernel; guarded by netMu

	leading leading
	leases  *leases.Leases

	ingress ingress // this host's part in services' ports
	drift   drift   // what others changed in the kernel, and was repaired

	nodeWake chan struct{} // nodeLoop looks now

	pending    pendingDeletes // what plugins have still to be told
	pluginWake chan struct{}  // pluginLoop looks now
}

// New returns an engine without containers. Restore, which reads them, must run before it serves.
func New(cfg Config) (*Engine, error) {
	ctx, stop := context.WithCancel(context.Background())
	e := &Engine{
		cfg: cfg, log: cfg.Log.With("component", "engine"), rt: cfg.Runtime, cl: cfg.Cluster, state: cfg.State,
		drivers: map[string]netdriver.Driver{}, events: cfg.Events,
		ctx: ctx, stop: stop, restored: make(chan struct{}),
		boxes: map[string]*box{}, names: map[string]string{}, execs: map[string]*execution{},
		nodeWake: make(chan struct{}, 1), pluginWake: make(chan struct{}, 1),
		attached: map[string]map[string]bool{}, making: map[string]*catalog.Network{}, leaving: map[string]bool{},
	}
	e.networks = catalog.New(catalog.Config{State: cfg.State, Cluster: cfg.Cluster, Undecided: e.undecided})
	e.ingress.wake = make(chan struct{}, 1)
	e.halting.Store(cfg.Halting)

	for _, d := range cfg.Drivers {
		e.drivers[d.Type()] = d
	}

	if !cfg.Witness {
		e.drivers[cfg.Overlay.Type()] = cfg.Overlay
	}

	var err error
	if e.id, err = cfg.State.Identity(); err == nil {
		e.leases, err = leases.New(leases.Config{
			Log:       cfg.Log.With("component", "leases"),
			NodeName:  cfg.NodeName,
			State:     cfg.State,
			Networks:  e.networks,
			Cluster:   cfg.Cluster,
			Takeover:  cfg.Cluster,
			Host:      leaseHost{e},
			Undecided: e.undecided,
			Witness:   cfg.Witness,
		})
	}
	if err != nil {
		stop()
		return nil, err
	}
	return e, nil
}

// Close stops watching. Containers go on; the next engine takes them up again.
func (e *Engine) Close() error {
	e.stop()
	e.wg.Wait()
	e.keepHealth()
	return nil
}

func (e *Engine) spawn(fn func()) {
	e.wg.Go(fn)
}
