// Package ingress opens services' ports on every host, and forwards each connection to a task here or on another host.
//
// For that the host itself becomes an endpoint of the overlay called ingress. Its record there says how many tasks it has for
// each port. This package computes the desired state from those records; netdriver/mesh writes it to the kernel.
package ingress

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// Link is the host's own interface on the ingress network.
	Link = api.IngressLink
	// endpointName is docker's name for a host's endpoint there.
	endpointName = "ingress-endpoint"
)

// Mesh writes the routes and rules; see netdriver/mesh.
type Mesh interface {
	// Sandbox is the host's own network namespace.
	Sandbox() (netdriver.Sandbox, error)
	Set(ctx context.Context, w mesh.Spec) error
	Clear(ctx context.Context) error
	Repair(ctx context.Context) (int, error)
}

// Cluster knows this host and the other members.
type Cluster interface {
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
}

// Config holds the dependencies of an [Ingress].
type Config struct {
	Log        *slog.Logger
	State      *state.DB
	Catalog    *catalog.Catalog
	Leases     *leases.Leases
	Containers *inventory.Inventory
	Networks   *networks.Networks
	Announcer  *announce.Announcer
	Cluster    Cluster
	Records    Records
	Store      store.Store // must not pass through an empty state when the host rejoins: the ports would close
	Mesh       Mesh        // nil: no ports are opened
	Allocator  *portmap.Allocator
	Relayed    bool // whether the daemon proxies what no rule can forward

	HiddenChanged func() // called after the result of Hidden has changed
}

// Ingress is this host's part in the services' ports.
type Ingress struct {
	cfg      Config
	endpoint atomic.Pointer[state.Endpoint] // the host's own, or nil
	hidden   atomic.Pointer[netip.Prefix]   // see Hidden
	joining  atomic.Bool                    // the endpoint is being created or removed
	compared atomic.Bool                    // keepApart has seen the host's present routes
	away     atomic.Int32                   // calls of Suspend that have not been resumed
	wake     wait.Wakeup
	rerouted wait.Wakeup // see RoutesChanged
	services object.ServiceCache

	mu    sync.Mutex // serialises changes
	ports map[openPort]heldPort
}

// New returns an Ingress without an endpoint. Restore takes over an earlier daemon's.
func New(cfg Config) *Ingress {
	return &Ingress{cfg: cfg, wake: wait.NewWakeup(), rerouted: wait.NewWakeup(), ports: map[openPort]heldPort{}}
}

// Endpoint returns the host's endpoint on the ingress network, or nil.
func (in *Ingress) Endpoint() *state.Endpoint { return in.endpoint.Load() }

// Holder returns the host as the holder of its endpoint's addresses, and whether the endpoint is changing right now.
func (in *Ingress) Holder() (h state.Container, busy bool) {
	h.Spec = container.Spec{ID: in.holder(), Name: endpointName}
	busy = in.joining.Load()
	if ep := in.endpoint.Load(); ep != nil {
		h.Status.Endpoints = []state.Endpoint{*ep}
	}
	return h, busy
}

// IsChanging reports whether a link is the host's on the ingress network, and is being created or removed right now.
func (in *Ingress) IsChanging(link string) bool { return link == Link && in.joining.Load() }

// Wake has Run update the ports now, and retry those that were in use.
func (in *Ingress) Wake() { in.wake.Send() }

// RoutesChanged has Run compare the network with the host's routes again, and restore the routes to other hosts.
func (in *Ingress) RoutesChanged() {
	in.compared.Store(false)
	if in.serving() {
		in.rerouted.Send()
	}
}

// Leave takes this host off the ingress network.
func (in *Ingress) Leave(ctx context.Context) error {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.setHidden(nil) {
		if err := in.cfg.Mesh.Clear(ctx); err != nil {
			return err
		}
	}
	return in.leave(ctx)
}

// Suspend keeps this host from joining the ingress network until resume is called. A host that is leaving its cluster
// still sees the services' ports, and would join again.
func (in *Ingress) Suspend() (resume func()) {
	in.away.Add(1)
	return func() {
		in.away.Add(-1)
		in.wake.Send()
	}
}

// Repair restores the interface and the routes to other hosts, and returns how many of those were wrong.
// It also has Run retry the ports that were in use, and repeat this host's record.
func (in *Ingress) Repair(ctx context.Context) (int, error) {
	if !in.serving() {
		return 0, nil
	}

	in.compared.Store(false)
	defer in.wake.Send()
	if err := in.reattach(ctx); err != nil {
		return 0, err
	}
	return in.cfg.Mesh.Repair(ctx)
}

// reattach brings the interface up with its addresses again.
func (in *Ingress) reattach(ctx context.Context) error {
	if !in.mu.TryLock() {
		return nil // in the middle of a change: the next round checks it
	}
	defer in.mu.Unlock()

	own := in.endpoint.Load()
	if n, _ := in.findNetwork(ctx, false); own != nil && n != nil && n.ID == own.NetworkID && in.hidden.Load() == nil {
		ep := *own // others read that one
		return in.attach(ctx, n, &ep, nil)
	}
	return nil // Run joins or leaves
}
