// Package leader runs the service orchestrator on the cluster's leader.
//
// The packages orchestrate and schedule decide which tasks should exist and where they run, but do no I/O. This package
// gives them a view of the store, the nodes and the time, and commits the changes that they return.
//
// Former leaders are fenced off. Each new leader begins its term by writing keyTerm, and all its transactions are
// conditional on the revision of that write.
package leader

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
)

// keyTerm is the store key with the ID of the host that orchestrates services.
const keyTerm = keyspace.ServiceLeader

const (
	// retryDelay is the pause after a plan could not be committed.
	retryDelay = 250 * time.Millisecond
	// cleanupInterval is how often the leader looks for virtual IPs and an edge network that are no longer used.
	cleanupInterval = 5 * time.Second
)

// Config holds the dependencies of Loop.
type Config struct {
	Log   *slog.Logger
	Store store.Store
	// Node returns this host's ID.
	Node func() string
	// Nodes lists the cluster's hosts.
	Nodes func(ctx context.Context) ([]object.Node, error)
	// NodesChanged receives whenever the list of hosts changes.
	NodesChanged <-chan struct{}
	// OffIngress returns the IDs of the hosts to which other hosts cannot forward published ports. It may be nil.
	OffIngress func(context.Context) []string
	// Addresses manages the IP addresses of services and replicas.
	Addresses Addresses
	// Edge manages the network between the HTTP proxies and the replicas. It may be nil.
	Edge Edge
	// Now reads the wall clock, which may jump. The default is time.Now.
	Now func() time.Time
}

// orchestrator is the state of one run of Loop.
type orchestrator struct {
	cfg Config
	log *slog.Logger
	// view is an in-memory copy of the services and tasks. Watches keep it up to date, with a delay.
	view *object.View
	// serviceCache reads services from the store itself, for decisions that cannot tolerate the view's delay.
	serviceCache object.ServiceCache

	// term is the revision at which this host wrote keyTerm. It is 0 before that, and once the term may have been lost.
	term store.Revision
	// observations holds an entry for each task, and for each service that is due for rebalancing, by ID.
	observations map[string]observation
	// ownWrites holds, by key, the revisions of this host's writes that the watches have not delivered yet.
	ownWrites map[string]store.Revision

	// unusedVIPs holds the virtual IPs that the previous cleanup found unused.
	unusedVIPs map[attachment]bool
	// adopted holds the IDs of the tasks that adoptAddresses is done with.
	adopted map[string]bool
	edge    edgeState
}

// observation records since when a task and its host have been in their current states. For a service, it records only
// since when the service has been due for rebalancing.
type observation struct {
	taskState swarm.TaskState
	taskRun   int
	hostReady bool
	// otherProtocol is the host's. When such a host switches, the grace for its daemon's restart begins.
	otherProtocol bool
	since         time.Time
}

// Loop returns the loop that orchestrates services. Each run of the loop starts from the store alone.
func Loop(cfg Config) leadership.Loop {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return leadership.Loop{Name: "orchestrator", Run: func(ctx context.Context) error {
		o := &orchestrator{cfg: cfg, log: cfg.Log.With("component", "services"), view: object.NewView()}
		return o.run(ctx)
	}}
}

// run reconciles whenever the store or the nodes change, until ctx ends or a watch is closed.
func (o *orchestrator) run(ctx context.Context) error {
	serviceEvents, err := store.Prefixes{object.KeyService}.Watch(ctx, o.cfg.Store)
	if err != nil {
		return fmt.Errorf("follow services: %w", err)
	}
	taskEvents, err := object.TaskKeys().Watch(ctx, o.cfg.Store)
	if err != nil {
		return fmt.Errorf("follow tasks: %w", err)
	}

	reconcileTimer := time.NewTimer(0)
	defer reconcileTimer.Stop()
	cleanupTicker := time.NewTicker(cleanupInterval)
	defer cleanupTicker.Stop()

	// Wait for each watch's initial state. Planning on a partial view would act on objects that only seem missing.
	for _, watch := range []<-chan []store.Event{serviceEvents, taskEvents} {
		select {
		case events, open := <-watch:
			if !open {
				return ctx.Err()
			}
			o.applyEvents(events)
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	for {
		select {
		case events, open := <-serviceEvents:
			if !open {
				return ctx.Err()
			}
			o.applyEvents(events)
		case events, open := <-taskEvents:
			if !open {
				return ctx.Err()
			}
			o.applyEvents(events)
		case <-o.cfg.NodesChanged:
		case <-reconcileTimer.C:
		case <-cleanupTicker.C:
			if !leadership.Confirm(ctx) {
				return nil
			}
			o.releaseUnusedVIPs(ctx)
			o.removeUnusedEdgeNetwork(ctx)
			if !o.edge.createFailed {
				continue
			}
			// Go on to reconcile, which tries again to create the edge network.
			o.edge.createFailed = false
		case <-ctx.Done():
			return nil
		}

		if !leadership.Confirm(ctx) {
			return nil
		}
		o.applyWaitingEvents(serviceEvents, taskEvents)
		if delay := o.reconcile(ctx); delay > 0 {
			reconcileTimer.Reset(delay)
		}
	}
}

// applyWaitingEvents brings the view up to date. On an old one, a busy leader would blame a host for an answer that has long arrived.
func (o *orchestrator) applyWaitingEvents(watches ...<-chan []store.Event) {
	for _, watch := range watches {
		select {
		case events := <-watch: // run notices a watch that is closed
			o.applyEvents(events)
		default:
		}
	}
}

// applyEvents updates the view with events from a watch.
func (o *orchestrator) applyEvents(events []store.Event) {
	current := make([]store.Event, 0, len(events))
	for _, event := range events {
		if ownRev, ok := o.ownWrites[event.Pair.Key]; ok && event.Rev < ownRev {
			// The view already has a later write by this host, which the event would undo.
			continue
		}
		delete(o.ownWrites, event.Pair.Key)
		current = append(current, event)
	}

	if _, err := o.view.Apply(current); err != nil {
		o.log.Error("read services", "err", err)
	}
}

// reconcile plans and commits once. It returns the delay after which to reconcile again even if nothing changes, or 0.
func (o *orchestrator) reconcile(ctx context.Context) time.Duration {
	delay, err := o.planAndCommit(ctx)
	if err == nil || ctx.Err() != nil {
		return delay
	}

	switch {
	case errdefs.IsConflict(err):
		// The view is behind the store, or another host has begun a term.
		o.log.Debug("plan conflicted; will retry", "err", err)
	case errdefs.IsUnavailable(err):
		// Another host may lead meanwhile. Begin a new term, which also reloads the view.
		o.term = 0
	default:
		o.log.Error("orchestrate services", "err", err)
	}
	return retryDelay
}

// planAndCommit runs the planner and writes its changes. It returns the delay after which the planner wants to run again.
func (o *orchestrator) planAndCommit(ctx context.Context) (time.Duration, error) {
	if o.term == 0 {
		if len(o.view.Services) == 0 && len(o.view.Tasks) == 0 {
			// A cluster without services needs no write, not even of keyTerm.
			return 0, nil
		}
		if err := o.beginTerm(ctx); err != nil {
			return 0, err
		}
	}

	nodes, err := o.loadNodes(ctx)
	if err != nil {
		return 0, err
	}
	// The view is older, so these include each operation that has written one of its services.
	operations, err := object.ActiveOperations(ctx, o.cfg.Store)
	if err != nil {
		return 0, err
	}
	now := time.Now()
	o.updateObservations(nodes, now)

	state := orchestrate.State{
		Services: slices.Collect(maps.Values(o.view.Services)),
		Tasks:    slices.Collect(maps.Values(o.view.Tasks)),
		Nodes:    nodes,
		Bindings: slices.Collect(maps.Values(o.view.Bindings)), // each ties a replica to one host's volume
		Holds:    slices.Collect(maps.Values(o.view.Holds)),    // each keeps replicas stopped while their volume moves
		Settings: o.view.Settings,
		Now:      o.cfg.Now().UTC(),
		Since:    func(id string) time.Duration { return now.Sub(o.observations[id].since) },
		NewID:    object.NewID,
		Stack:    func(name string) api.Stack { return object.LocalStack(ctx, o.cfg.Store, name) },
		Release: func(stack string, number int) *object.Release {
			return object.LocalReleaseNumber(ctx, o.cfg.Store, stack, number)
		},
		Operations:  operations,
		DependsOn:   object.LocalDependencies(ctx, o.cfg.Store),
		EdgeNetwork: o.ensureEdgeNetwork(ctx),
	}
	changes := orchestrate.Plan(state)

	if err := o.keepHostnames(ctx, changes.Tasks, nodes); err != nil {
		return 0, err
	}
	o.adoptAddresses(ctx, nodes)
	if err := o.keepAddresses(ctx, changes.Tasks, nodes); err != nil {
		return 0, err
	}
	if err := o.reassignAddresses(ctx, changes.Tasks); err != nil {
		// One service's address must not hold up the other services. The task waits, and a later plan tries again.
		o.log.Warn("cannot give a replica its address", "err", err)
	}

	if err := o.commit(ctx, changes, nodes); err != nil {
		return 0, err
	}
	return changes.Again, nil
}

// beginTerm fences off earlier leaders, and reloads the view with everything that they wrote.
func (o *orchestrator) beginTerm(ctx context.Context) error {
	rev, err := o.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: keyTerm, Value: []byte(o.cfg.Node())}}})
	if err != nil {
		return err
	}

	// The watches may not have delivered the previous leader's last writes yet.
	view, err := object.ReadView(ctx, o.cfg.Store, store.ReadFromLeader)
	if err != nil {
		return err
	}

	o.view = view
	o.term = rev
	o.observations = map[string]observation{}
	o.adopted = map[string]bool{}
	o.ownWrites = map[string]store.Revision{}
	o.log.Info("this host now orchestrates services")
	return nil
}

// loadNodes returns the cluster's hosts, with the details that the scheduler needs.
func (o *orchestrator) loadNodes(ctx context.Context) ([]object.Node, error) {
	hosts, err := o.cfg.Nodes(ctx)
	if err != nil {
		return nil, err
	}

	nodes := o.view.Nodes(hosts)
	if o.cfg.OffIngress != nil {
		offIngress := o.cfg.OffIngress(ctx)
		for i, node := range nodes {
			nodes[i].OffIngress = slices.Contains(offIngress, node.ID)
		}
	}
	return nodes, nil
}

// updateObservations records the times from which the planner measures its delays. It uses this host's clock instead of
// the tasks' timestamps, because other hosts' clocks may be wrong.
func (o *orchestrator) updateObservations(nodes []object.Node, now time.Time) {
	isReady, hasOtherProtocol := map[string]bool{}, map[string]bool{}
	for _, node := range nodes {
		isReady[node.ID] = node.Status.State == swarm.NodeStateReady
		hasOtherProtocol[node.ID] = node.OtherProtocol
	}

	// Build the map anew, so that it drops the tasks that were deleted.
	previous := o.observations
	o.observations = make(map[string]observation, len(o.view.Tasks))
	record := func(id string, current observation) {
		old, ok := previous[id]
		current.since = old.since
		if !ok || current != old {
			current.since = now
		}
		o.observations[id] = current
	}

	for id, task := range o.view.Tasks {
		record(id, observation{
			taskState: task.State(), taskRun: task.Status.Run, hostReady: isReady[task.Node], otherProtocol: hasOtherProtocol[task.Node],
		})
	}
	for id, service := range o.view.Services {
		if service.HasMoveRequest() {
			record(id, observation{})
		}
	}
}
