// Package supervisor runs this host's proxy, holds its ports and keeps its table current.
//
// Three loops do that. follow reads the store, feed gives every proxy its table, and tend starts and retires containers. A
// withdrawal waits for feed alone: the start of a container waits for other hosts, which may be starting theirs.
//
// A host has one proxy that listens, and for a while those that it has replaced. The daemon has the listening sockets too, so
// connections queue while no proxy accepts them.
package supervisor

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/wait"
)

// Containers is the engine.
type Containers interface {
	ContainerCreate(ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error)
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerStart(ctx context.Context, ref string) (warnings []string, err error)
	ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error
	// ContainerEnd reports whether a container was told to stop, and whether its host went down under it.
	ContainerEnd(id string) (stopped, interrupted bool)
	ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
	Events(ctx context.Context, since, until string, f api.Filters) (<-chan events.Message, error)
}

// Images are this host's.
type Images interface {
	ImageInspect(ctx context.Context, ref string) (image.InspectResponse, error)
	ImageImport(ctx context.Context, r io.Reader, ref string, changes []string, message, platform string, p api.Progress) error
	ImageRemove(ctx context.Context, ref string, force, prune bool) ([]image.DeleteResponse, error)
}

// Allocator is netdriver/portmap's.
type Allocator interface {
	Reserve(ctx context.Context, owner string, reqs []portmap.Request) ([]netdriver.PortMapping, error)
	Adopt(owner string, port uint16, f *os.File) error
	Listen(owner string, port uint16) ([]*os.File, error)
	Refuse(owner string, port uint16) error
	Release(owner string)
}

// Program is the proxy that this daemon carries.
type Program struct {
	Path        string // in its image
	User        int
	Version     func() (string, error)
	WriteRootFS func(tar io.Writer) error // its root file system
}

// Config is what a [Supervisor] is built from.
type Config struct {
	Log      *slog.Logger
	DataRoot string // the data directory
	ExecRoot string // a directory that a reboot empties

	Store store.Store // must not be empty during a rejoin
	Self  func() cluster.Node
	// Unseal unseals a key. It needs ctx only to ask other hosts.
	Unseal func(ctx context.Context, sealed []byte) ([]byte, error)
	// EndpointRecords returns those of the edge network, with this host's as they are about to be published.
	EndpointRecords func(networkID string) []cluster.Owned

	Program    Program
	Containers Containers
	Images     Images
	Allocator  Allocator
	// RestartingPublisher names a container that is about to be restarted, and publishes a TCP port.
	RestartingPublisher func(port uint16) string
	// IsRestarting reports whether docker restart is at work on a container.
	IsRestarting func(id string) bool
	// OnPortsChanged is told when the ports have been taken or given back.
	OnPortsChanged func(ports []uint16)
	// BlockedPorts says by port how the host's firewall keeps clients out, and what to type.
	BlockedPorts func(ctx context.Context) map[uint16]string
}

// Supervisor keeps the proxy of one host.
type Supervisor struct {
	cfg                                Config
	wakeWatch, wakePush, wakeReconcile wait.Wakeup
	restored                           chan struct{} // closed by Restored
	suspensions                        atomic.Int32  // calls of Suspend
	adoptedSource                      tableSource   // of the table that an earlier daemon has left

	reconcileMu sync.Mutex // held during a round of tend, and guards the next two
	ports       webPorts
	images      map[string]bool // to be removed once they are of no use

	mu                   sync.Mutex        // guards the rest, and the proxies' fields
	clusterState         *clusterState     // nil until the store is read
	proxies              map[string]*proxy // by token
	nextPushDone         chan struct{}     // closed after the next round of feed
	lastError            string            // why the last round of tend has failed
	lastErrorIsTransient bool              // that is only a wait
}

// New returns a Supervisor. Restore and Restored follow, and Run at any time.
func New(cfg Config) *Supervisor {
	k := &Supervisor{
		cfg: cfg, wakeWatch: wait.NewWakeup(), wakePush: wait.NewWakeup(), wakeReconcile: wait.NewWakeup(),
		images: map[string]bool{}, proxies: map[string]*proxy{}, nextPushDone: make(chan struct{}), restored: make(chan struct{}),
	}
	k.adoptedSource = readTableSource(k.sourceFile())
	k.ports.cfg = &k.cfg
	return k
}

// Restore takes over the proxies and ports of an earlier daemon. It precedes all others that ask for ports.
func (k *Supervisor) Restore(ctx context.Context) {
	for _, token := range listTokens(k.cfg.ExecRoot) {
		if err := k.adopt(ctx, token); err != nil {
			k.cfg.Log.Warn("a proxy of the previous daemon does not answer, and will be replaced", "err", err)
		}
	}
	k.ports.restore(ctx)
}

// Restored lets Run begin. From now on a change of records waits for it.
func (k *Supervisor) Restored() { close(k.restored) }

func (k *Supervisor) isRestored() bool {
	select {
	case <-k.restored:
		return true
	default:
		return false
	}
}

// MembersChanged is called when this host may have another identity or role.
func (k *Supervisor) MembersChanged() { k.wakeWatch.Send() }

// Run keeps the proxy until ctx ends, and leaves it running for the next daemon.
func (k *Supervisor) Run(ctx context.Context) error {
	select {
	case <-k.restored:
	case <-ctx.Done():
		return nil
	}

	happened, err := k.cfg.Containers.Events(ctx, "", "", filters.Set{
		"type": {string(events.ContainerEventType): true}, "label": {api.LabelEdgeProxy: true},
	})
	if err != nil {
		return fmt.Errorf("follow the proxy's container: %w", err)
	}

	var loops sync.WaitGroup
	loops.Go(func() {
		for range happened {
			k.wakeReconcile.Send()
		}
	})

	k.waitForLocalStore(ctx)
	k.watchLoop(ctx, sync.OnceFunc(func() {
		loops.Go(func() { k.pushLoop(ctx) })
		loops.Go(func() { k.reconcileLoop(ctx) })
	}))
	loops.Wait()

	for _, p := range k.connectedProxies() {
		p.client.Close()
	}
	return nil
}
