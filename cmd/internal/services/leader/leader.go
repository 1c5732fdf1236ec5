// Package leader runs the service orchestrator on the cluster's leader.
//
// The packages orchestrate and schedule are pure. This package supplies them with a view of the store, the nodes and
// the time, and commits their changes. Stale leaders are fenced: each new leader writes keyTerm, and every transaction
// is conditional on that key's revision.
package leader

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
)

// keyTerm holds the ID of the host that orchestrates services.
const keyTerm = keyspace.ServiceLeader

// retryDelay is the pause after a plan could not be committed.
const retryDelay = 250 * time.Millisecond

// Config holds the dependencies of Loop.
type Config struct {
	Log   *slog.Logger
	Store store.Store
	Node  func() string // this host's ID
	// Nodes lists the cluster's hosts. NodesChanged receives whenever that list changes.
	Nodes        func(ctx context.Context) ([]swarm.Node, error)
	NodesChanged <-chan struct{}
	Workers      func() []string                // the IDs of those that are workers; optional
	OffIngress   func(context.Context) []string // see object.Node; optional
	Addresses    Addresses
	Edge         Edge             // optional
	Now          func() time.Time // the wall clock, which may step; optional
}

// orchestrator is the state of one run of Loop.
type orchestrator struct {
	cfg  Config
	log  *slog.Logger
	view *object.View
	// stored serves what must go by the store itself, which view follows with a delay.
	stored object.ServiceCache

	term store.Revision // revision of keyTerm; 0 until this host has written it, and after another has
	seen map[string]observation
	// unused holds the virtual IPs that the previous collection found unused.
	unused map[attachment]bool
	edge   edgeState
	// written holds, by key, the revisions of our own writes that the watch has not delivered yet. Older events for
	// those keys are ignored.
	written map[string]store.Revision
}

// observation records since when a task has been in a state, or a service has been due for rebalancing.
type observation struct {
	state swarm.TaskState
	up    bool // whether its host is ready
	at    time.Time
}

// Loop returns the loop that orchestrates services. Each run of it starts from the store alone.
func Loop(cfg Config) leadership.Loop {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return leadership.Loop{Name: "orchestrator", Run: func(ctx context.Context) error {
		l := &orchestrator{cfg: cfg, log: cfg.Log.With("component", "services"), view: object.NewView()}
		return l.run(ctx)
	}}
}

// run reconciles whenever the store or the nodes change, until ctx ends.
func (l *orchestrator) run(ctx context.Context) error {
	services, err := l.cfg.Store.Watch(ctx, object.KeyService)
	if err != nil {
		return fmt.Errorf("follow services: %w", err)
	}
	tasks, err := object.TaskKeys().Watch(ctx, l.cfg.Store)
	if err != nil {
		return fmt.Errorf("follow tasks: %w", err)
	}

	again := time.NewTimer(0)
	defer again.Stop()
	free := time.NewTicker(freeEvery)
	defer free.Stop()

	// Wait for each watch's initial state. Planning on a partial view would act on objects that only seem missing.
	for _, watch := range []<-chan []store.Event{services, tasks} {
		if !l.receive(ctx, watch) {
			return ctx.Err()
		}
	}

	for {
		open := true
		select {
		case batch, ok := <-services:
			open = l.apply(batch, ok)
		case batch, ok := <-tasks:
			open = l.apply(batch, ok)
		case <-l.cfg.NodesChanged:
		case <-again.C:
		case <-free.C:
			l.freeAddresses(ctx)
			if !l.removeUnusedEdge(ctx) {
				continue
			}
		case <-ctx.Done():
			return nil
		}

		if !open {
			return ctx.Err()
		}
		if next := l.reconcile(ctx); next > 0 {
			again.Reset(next)
		}
	}
}

// receive waits for one batch of events and applies it.
func (l *orchestrator) receive(ctx context.Context, watch <-chan []store.Event) bool {
	select {
	case batch, open := <-watch:
		return l.apply(batch, open)
	case <-ctx.Done():
		return false
	}
}

// apply updates the view, and reports whether the watch is still open.
func (l *orchestrator) apply(batch []store.Event, open bool) bool {
	batch = slices.DeleteFunc(slices.Clone(batch), func(ev store.Event) bool {
		rev, ours := l.written[ev.Pair.Key]
		if ours && ev.Rev >= rev {
			delete(l.written, ev.Pair.Key)
		}
		return ours && ev.Rev < rev
	})
	if _, err := l.view.Apply(batch); err != nil {
		l.log.Error("read services", "err", err)
	}
	return open
}

// reconcile plans and commits once. It returns when to run again without a change, or 0.
func (l *orchestrator) reconcile(ctx context.Context) time.Duration {
	err := l.beginTerm(ctx)
	var next time.Duration
	if err == nil {
		next, err = l.planAndCommit(ctx)
	}

	switch {
	case err == nil, ctx.Err() != nil:
		return next
	case errdefs.IsConflict(err): // the view is behind, or another host leads
		l.log.Debug("plan conflicted; will retry", "err", err)
	case errdefs.IsUnavailable(err):
		l.term = 0
	default:
		l.log.Error("orchestrate services", "err", err)
	}
	return retryDelay
}

// beginTerm fences earlier leaders and reloads the view with everything that they wrote.
func (l *orchestrator) beginTerm(ctx context.Context) error {
	if l.term != 0 {
		return nil
	}
	if len(l.view.Services) == 0 && len(l.view.Tasks) == 0 {
		return nil // a cluster without services needs no write
	}
	rev, err := l.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: keyTerm, Value: []byte(l.cfg.Node())}}})
	if err != nil {
		return err
	}

	fresh, err := object.ReadView(ctx, l.cfg.Store, true) // the watches may be behind
	if err != nil {
		return err
	}

	l.view, l.term, l.seen, l.written = fresh, rev, map[string]observation{}, map[string]store.Revision{}
	l.log.Info("this host now orchestrates services")
	return nil
}

// planAndCommit runs the planner and writes its changes.
func (l *orchestrator) planAndCommit(ctx context.Context) (time.Duration, error) {
	if l.term == 0 {
		return 0, nil
	}

	hosts, err := l.cfg.Nodes(ctx)
	if err != nil {
		return 0, err
	}

	nodes, now := l.view.Nodes(hosts, l.cfg.Workers), time.Now()
	if l.cfg.OffIngress != nil {
		off := l.cfg.OffIngress(ctx)
		for i, n := range nodes {
			nodes[i].OffIngress = slices.Contains(off, n.ID)
		}
	}
	l.observe(nodes, now)
	changes := orchestrate.Plan(orchestrate.State{
		Services: slices.Collect(maps.Values(l.view.Services)), Tasks: slices.Collect(maps.Values(l.view.Tasks)), Nodes: nodes,
		Bindings: slices.Collect(maps.Values(l.view.Bindings)), Holds: slices.Collect(maps.Values(l.view.Holds)), Settings: l.view.Settings,
		Now: l.cfg.Now().UTC(), Since: func(id string) time.Duration { return now.Sub(l.seen[id].at) }, NewID: object.NewID,
		EdgeNetwork: l.edgeNetwork(ctx),
	})
	// One service's address must not hold up the others: its task fails to start, and the next one tries again.
	if err := l.reassign(ctx, changes.Tasks); err != nil {
		l.log.Warn("cannot give a replica its fixed address", "err", err)
	}

	all, err := l.transactions(changes, nodes)
	if err != nil {
		return 0, err
	}

	for _, t := range all {
		rev, err := l.cfg.Store.Txn(ctx, t)
		if err != nil {
			if conflict, ok := errors.AsType[*store.ConflictError](err); ok && conflict.Key == keyTerm {
				l.term = 0
			}
			return 0, err
		}
		if err := l.applyOwn(t, rev); err != nil {
			return 0, err
		}
	}
	return changes.Again, nil
}

// observe keeps the times for orchestrate.State.Since. It uses the local clock, since other hosts' may be wrong.
func (l *orchestrator) observe(nodes []object.Node, now time.Time) {
	up := map[string]bool{}
	for _, n := range nodes {
		up[n.ID] = n.Status.State == swarm.NodeStateReady
	}
	before := l.seen
	l.seen = make(map[string]observation, len(l.view.Tasks))
	see := func(id string, s observation) {
		if old, ok := before[id]; ok && old.state == s.state && old.up == s.up {
			s = old
		}
		l.seen[id] = s
	}

	for id, t := range l.view.Tasks {
		see(id, observation{state: t.State(), up: up[t.Node], at: now})
	}
	for id, s := range l.view.Services {
		if s.Rebalance {
			see(id, observation{at: now})
		}
	}
}

// transactions turns changes into conditional writes, and deletes the keys of removed nodes and tasks. Hundreds of new
// tasks take several transactions. The next plan copes if only some of them commit.
func (l *orchestrator) transactions(c orchestrate.Changes, nodes []object.Node) ([]store.Txn, error) {
	b := batch{term: store.Cond{Key: keyTerm, Rev: l.term}}
	if guards := l.serviceGuards(c); len(guards) > 0 {
		first := b.txnFor(0)
		first.If = append(first.If, guards...)
	}

	for _, s := range c.Services {
		if err := b.put(object.KeyService+s.ID, s.Rev, s); err != nil {
			return nil, err
		}
	}

	for _, binding := range c.Bind {
		if err := b.put(binding.Key(), binding.Rev, binding); err != nil {
			return nil, err
		}
	}
	for _, binding := range c.Unbind {
		b.drop(binding.Key(), store.Cond{Key: binding.Key(), Rev: binding.Rev})
	}

	for _, task := range c.Tasks {
		if err := b.put(object.KeyTask+task.ID, task.Rev, task); err != nil {
			return nil, err
		}
	}

	for _, id := range c.Delete {
		b.drop(object.KeyTask + id)
		b.drop(object.KeyStatus + id)
	}

	for _, id := range l.view.Orphans() {
		b.drop(object.KeyStatus + id)
	}

	gone := func(node string) bool {
		return !slices.ContainsFunc(nodes, func(n object.Node) bool { return n.ID == node })
	}
	for id := range l.view.Volumes {
		if gone(id) {
			b.drop(object.KeyVolumes + id)
		}
	}

	for id := range l.view.Storages {
		if gone(id) {
			b.drop(object.KeyStorage + id)
		}
	}

	for id := range l.view.Ports {
		if gone(id) {
			b.drop(object.KeyPorts + id)
		}
	}
	return b.all, nil
}

// serviceGuards returns conditions that the services which get new tasks are unchanged. When a service is removed, the
// events that mark its tasks may arrive first, and the planner would replace those tasks.
func (l *orchestrator) serviceGuards(c orchestrate.Changes) []store.Cond {
	seen := map[string]bool{}
	for _, s := range c.Services {
		seen[s.ID] = true // has the same condition already
	}
	var out []store.Cond
	for _, task := range c.Tasks {
		s := l.view.Services[task.Service]
		if s == nil || task.Rev != 0 || seen[s.ID] {
			continue
		}
		seen[s.ID] = true
		out = append(out, store.Cond{Key: object.KeyService + s.ID, Rev: s.Rev})
	}
	return out
}

// batch splits writes into transactions within the store's size limit.
type batch struct {
	term store.Cond // added to every transaction
	all  []store.Txn
	size int // bytes in the last transaction
}

// txnFor returns a transaction with room for size more bytes.
func (b *batch) txnFor(size int) *store.Txn {
	if len(b.all) == 0 || b.size+size > store.MaxTxn/2 {
		b.all, b.size = append(b.all, store.Txn{If: []store.Cond{b.term}}), 0
	}
	b.size += size
	return &b.all[len(b.all)-1]
}

func (b *batch) put(key string, rev store.Revision, v any) error {
	op, err := object.Put(key, v)
	if err != nil {
		return err
	}
	t := b.txnFor(2*len(key) + len(op.Value))
	t.If, t.Then = append(t.If, store.Cond{Key: key, Rev: rev}), append(t.Then, op)
	return nil
}

func (b *batch) drop(key string, only ...store.Cond) {
	t := b.txnFor(len(key) * (1 + len(only)))
	t.If, t.Then = append(t.If, only...), append(t.Then, store.Op{Key: key, Delete: true})
}

// applyOwn applies a committed transaction to the view, without waiting for the watch.
func (l *orchestrator) applyOwn(t store.Txn, rev store.Revision) error {
	events := make([]store.Event, len(t.Then))
	for i, op := range t.Then {
		events[i] = store.Event{Pair: store.Pair{Key: op.Key, Value: op.Value, Rev: rev}, Deleted: op.Delete, Rev: rev}
		l.written[op.Key] = rev
	}
	_, err := l.view.Apply(events)
	return err
}
