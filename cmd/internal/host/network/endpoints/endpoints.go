// Package endpoints puts containers on their networks and takes them off again.
//
// plan.go computes which endpoints a container should have, and which of them gets the default route and the ports;
// carrier.go has its part for containers with one interface. The other files apply that: setup.go at a start, change.go at
// connect and disconnect, teardown.go at an exit, and restore.go after a restart of the daemon. Each runs with the
// container's Op lock held, or before the API is served.
package endpoints

import (
	"context"
	"log/slog"
	"sync"

	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/backends"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/hostaccess"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/outside"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/netdriver"
)

// Sandboxes manages network namespaces, which are identified by path.
type Sandboxes interface {
	Create(ctx context.Context, path string) (netdriver.Sandbox, error)
	Remove(path string) error
	// DeleteInterfaces removes all of a namespace's interfaces at once.
	DeleteInterfaces(path string) error
	// DeleteNamedInterfaces removes some of a namespace's interfaces at once.
	DeleteNamedInterfaces(path string, names []string) error
	List(dir string) ([]string, error)
}

// Balancer keeps rules for services in each sandbox.
type Balancer interface {
	// Adopt takes over the rules that an earlier daemon left in a sandbox.
	Adopt(ctx context.Context, path string) error
	// Forget must be called before a sandbox is removed.
	Forget(path string)
}

// Config holds the dependencies of [Endpoints].
type Config struct {
	Log        *slog.Logger
	SandboxDir string // where containers' network namespaces are mounted

	Background *background.Group
	Catalog    *catalog.Catalog
	Leases     *leases.Leases
	Containers *inventory.Inventory
	Networks   *networks.Networks
	Ports      *ports.Ports
	Names      *discovery.Names
	Announcer  *announce.Announcer
	Cluster    Cluster
	Records    Records
	Backends   *backends.Backends
	Sandboxes  Sandboxes
	Sockets    Sockets
	Balancer   Balancer
	Outside    *outside.Block
	HostAccess *hostaccess.Access

	// Admit refuses a container, by its name, on a network that is closed to it.
	Admit func(ctx context.Context, n *catalog.Network, container string) error
}

// Endpoints manages the endpoints of this host's containers.
type Endpoints struct {
	cfg Config
	// unplugging is read-locked while a container's links are gone but its drivers have not been told yet.
	unplugging sync.RWMutex
	macs       macClaims
}

// New returns the Endpoints of a host.
func New(cfg Config) *Endpoints { return &Endpoints{cfg: cfg} }

// UnlessTearingDown calls fn, unless a teardown has removed links that drivers still expect: a repair would recreate them.
func (e *Endpoints) UnlessTearingDown(fn func()) {
	if e.unplugging.TryLock() {
		defer e.unplugging.Unlock()
		fn()
	}
}
