// Package supervisor runs this host's reverse proxy in a container, holds ports 80 and 443 for it, and keeps its
// routing table current.
//
// A [Supervisor] runs three loops:
//
//	watchLoop      reads routes, settings and certificates from the cluster's store
//	pushLoop       builds the routing table and sends it to each proxy
//	reconcileLoop  starts, replaces and removes the proxies' containers
//
// The last two are separate so that the withdrawal of a replica waits only for pushLoop. Starting a container waits
// for other hosts, which may be starting their own proxies at the same time.
//
// A host has one active proxy, which accepts connections. A proxy that has been replaced is retired: it finishes its
// open requests and then exits. The daemon also keeps the listening sockets open, so that connections queue while no
// proxy accepts them.
package supervisor

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/runtime/wait"
)

// Supervisor manages the reverse proxy of one host.
type Supervisor struct {
	cfg Config

	wakeWatch     wait.Wakeup
	wakePush      wait.Wakeup
	wakeReconcile wait.Wakeup

	restored      chan struct{} // closed by Restored
	suspensions   atomic.Int32  // the number of Suspend calls that have not been resumed
	adoptedSource tableSource   // describes the routing table that the previous daemon left in its proxy

	optOutDrain  *Drain // see drainBeforeOptOut
	removedDrain *Drain // see drainWhileRemoved

	// reconcileMu is held while containers are started or removed. It guards ports and images.
	reconcileMu sync.Mutex
	ports       webPorts
	images      map[string]bool // the known proxy images, which are removed once they are unused

	// mu guards the fields below, and the mutable fields of each proxy.
	mu                   sync.Mutex
	clusterState         *clusterState     // nil until the store has been read
	proxies              map[string]*proxy // by token, the random name in the label of the proxy's container
	nextPushDone         chan struct{}     // closed when the next push of the routing table has ended
	firstRestrictions    *restrictions     // nil until a table has been built
	restrictionsChanged  bool              // the last table's differ from firstRestrictions
	lastError            string            // why the last reconcile failed; empty if it succeeded
	lastErrorIsTransient bool              // lastError will go away without the operator's help
}

// New returns a Supervisor. The caller then calls Restore and Restored, in that order. Run may be called at any time.
func New(cfg Config) *Supervisor {
	if cfg.Settled == nil {
		settled := make(chan struct{})
		close(settled)
		cfg.Settled = settled
	}

	s := &Supervisor{
		cfg:           cfg,
		wakeWatch:     wait.NewWakeup(),
		wakePush:      wait.NewWakeup(),
		wakeReconcile: wait.NewWakeup(),
		restored:      make(chan struct{}),
		images:        map[string]bool{},
		proxies:       map[string]*proxy{},
		nextPushDone:  make(chan struct{}),
	}
	s.adoptedSource = readTableSource(s.tableSourceFile())
	s.ports.cfg = &s.cfg
	return s
}

// MembersChanged tells the supervisor that this host's identity or role in the cluster may have changed.
func (s *Supervisor) MembersChanged() { s.wakeWatch.Send() }

// Run supervises the proxy until ctx ends. It leaves the proxy running, for the next daemon to adopt.
func (s *Supervisor) Run(ctx context.Context) error {
	for _, awaited := range []<-chan struct{}{s.restored, s.cfg.Settled} {
		select {
		case <-awaited:
		case <-ctx.Done():
			return nil
		}
	}

	containerEvents := s.cfg.Containers.FollowEvents(ctx, filters.Set{
		"type":  {string(events.ContainerEventType): true},
		"label": {api.LabelEdgeProxy: true},
	})

	var loops sync.WaitGroup
	loops.Go(func() {
		for range containerEvents {
			s.wakeReconcile.Send()
		}
	})

	// These two loops need s.clusterState, so they start when watchLoop has first set it.
	startLoops := sync.OnceFunc(func() {
		loops.Go(func() { s.pushLoop(ctx) })
		loops.Go(func() { s.reconcileLoop(ctx) })
	})
	s.waitForLocalStore(ctx)
	s.watchLoop(ctx, startLoops)
	loops.Wait()

	s.optOutDrain.Close()
	s.removedDrain.Close()
	for _, p := range s.connectedProxies() {
		p.client.Close()
	}
	return nil
}
