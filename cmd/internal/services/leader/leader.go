// Package leader has the cluster's services decided on the host that leads it, and writes down what is decided.
//
// The decisions are orchestrate's and schedule's, which are pure; here is what they need: a view of the store, the hosts, the
// time, and one transaction for all that follows from one look. A host that thinks that it still leads can do no harm: who
// begins to lead writes its name under a key of its own, and every transaction is on the condition that nobody else has done
// so since.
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

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
)

// keyTerm holds the ID of the host that decides about services.
const keyTerm = "service-leader"

// checkEvery is how soon a host notices that it leads, or that it does not any more.
const checkEvery = 250 * time.Millisecond

// Config is what a Leader works with.
type Config struct {
	Log   *slog.Logger
	Store store.Store
	Node  func() string // this host's ID
	Leads func() bool   // this host leads the cluster now
	// Nodes are the cluster's hosts; NodesChanged is told when one comes, goes, dies or is changed.
	Nodes        func(ctx context.Context) ([]swarm.Node, error)
	NodesChanged <-chan struct{}
	Addresses    Addresses
}

// Leader decides while its host leads.
type Leader struct {
	cfg  Config
	log  *slog.Logger
	view *object.View

	term store.Revision // of keyTerm; 0: another host decides, or nobody
	seen map[string]sight
	// unused are where services had addresses, when that was last looked at, and were not.
	unused map[place]bool
	// written are the revisions of what the view has from this host's own transactions, by key, until the store tells of them:
	// what it tells of before is older.
	written map[string]store.Revision
}

// sight is since when a task has been as it is.
type sight struct {
	state swarm.TaskState
	up    bool // its host
	at    time.Time
}

// New returns a Leader. Run it.
func New(cfg Config) *Leader {
	return &Leader{cfg: cfg, log: cfg.Log.With("component", "services"), view: object.NewView()}
}

// Run decides, whenever this host leads, until ctx ends.
func (l *Leader) Run(ctx context.Context) error {
	services, err := l.cfg.Store.Watch(ctx, object.PrefixServices)
	if err != nil {
		return fmt.Errorf("follow services: %w", err)
	}
	tasks, err := l.cfg.Store.Watch(ctx, object.PrefixTasks)
	if err != nil {
		return fmt.Errorf("follow tasks: %w", err)
	}
	check := time.NewTicker(checkEvery)
	defer check.Stop()
	again := time.NewTimer(0)
	defer again.Stop()
	free := time.NewTicker(freeEvery)
	defer free.Stop()

	// Each tells the present state first. Before that nothing is known to be missing.
	for _, news := range []<-chan []store.Event{services, tasks} {
		if !l.hear(ctx, news) {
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
		case <-check.C:
			if l.cfg.Leads() == (l.term != 0) {
				continue
			}
		case <-free.C:
			l.freeAddresses(ctx)
			continue
		case <-ctx.Done():
			return nil
		}

		if !open {
			return ctx.Err()
		}
		if next := l.look(ctx); next > 0 {
			again.Reset(next)
		}
	}
}

// hear waits for one batch of changes.
func (l *Leader) hear(ctx context.Context, news <-chan []store.Event) bool {
	select {
	case batch, open := <-news:
		return l.apply(batch, open)
	case <-ctx.Done():
		return false
	}
}

// apply takes changes over. It reports whether there may be more.
func (l *Leader) apply(batch []store.Event, open bool) bool {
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

// look decides once, if this host leads. It returns after what time to look again though nothing has changed.
func (l *Leader) look(ctx context.Context) time.Duration {
	if !l.cfg.Leads() {
		l.term, l.written = 0, nil
		return 0
	}

	err := l.begin(ctx)
	var next time.Duration
	if err == nil {
		next, err = l.decide(ctx)
	}

	switch {
	case err == nil, ctx.Err() != nil:
		return next
	case errdefs.IsConflict(err): // the store has news that is on its way here, or another host leads
		l.log.Debug("decide again", "err", err)
	case errdefs.IsUnavailable(err):
		l.term = 0
	default:
		l.log.Error("decide about services", "err", err)
	}
	return checkEvery
}

// begin makes this host the one that decides. What others have decided before is in the view when it returns.
func (l *Leader) begin(ctx context.Context) error {
	if l.term != 0 {
		return nil
	}
	if len(l.view.Services) == 0 && len(l.view.Tasks) == 0 {
		return nil // nothing to decide about, and nothing to write
	}
	rev, err := l.cfg.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: keyTerm, Value: []byte(l.cfg.Node())}}})
	if err != nil {
		return err
	}

	// Events may still be on their way.
	fresh := object.NewView()
	for _, prefix := range []string{object.PrefixServices, object.PrefixTasks} {
		pairs, at, err := l.cfg.Store.Range(ctx, prefix, true)
		if err != nil {
			return err
		}
		batch := make([]store.Event, len(pairs))
		for i, p := range pairs {
			batch[i] = store.Event{Pair: p, Rev: at}
		}
		if _, err := fresh.Apply(batch); err != nil {
			return err
		}
	}

	l.view, l.term, l.seen, l.written = fresh, rev, map[string]sight{}, map[string]store.Revision{}
	l.log.Info("this host decides about services")
	return nil
}

// decide writes what follows from the present state.
func (l *Leader) decide(ctx context.Context) (time.Duration, error) {
	if l.term == 0 {
		return 0, nil
	}

	nodes, err := l.nodes(ctx)
	if err != nil {
		return 0, err
	}

	now := time.Now()
	l.watch(nodes, now)
	changes := orchestrate.Plan(orchestrate.State{
		Services: slices.Collect(maps.Values(l.view.Services)), Tasks: slices.Collect(maps.Values(l.view.Tasks)), Nodes: nodes,
		Now: now.UTC(), Since: func(t *object.Task) time.Duration { return now.Sub(l.seen[t.ID].at) }, NewID: object.NewID,
	})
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
		if err := l.took(t, rev); err != nil {
			return 0, err
		}
	}
	return changes.Again, nil
}

// nodes are the hosts with the volumes that they have.
func (l *Leader) nodes(ctx context.Context) ([]object.Node, error) {
	all, err := l.cfg.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	out := make([]object.Node, len(all))
	for i, n := range all {
		out[i] = object.Node{Node: n, Volumes: l.view.Volumes[n.ID]}
	}
	return out, nil
}

// watch notes since when each task has been as it is. This host's own clock counts: others' may be wrong.
func (l *Leader) watch(nodes []object.Node, now time.Time) {
	up := map[string]bool{}
	for _, n := range nodes {
		up[n.ID] = n.Status.State == swarm.NodeStateReady
	}
	before := l.seen
	l.seen = make(map[string]sight, len(l.view.Tasks))
	for id, t := range l.view.Tasks {
		s := sight{state: t.State(), up: up[t.Node], at: now}
		if old, ok := before[id]; ok && old.state == s.state && old.up == s.up {
			s = old
		}
		l.seen[id] = s
	}
}

// transactions are what writes changes down, on the condition that nothing that they build upon has changed. What hosts have
// left behind that are members no more, and tasks that are forgotten, goes along. One is enough unless there are hundreds of
// new tasks; what is decided next does not mind if only the first of several has been written.
func (l *Leader) transactions(c orchestrate.Changes, nodes []object.Node) ([]store.Txn, error) {
	b := batch{term: store.Cond{Key: keyTerm, Rev: l.term}}
	if grown := l.grown(c); len(grown) > 0 {
		first := b.room(0)
		first.If = append(first.If, grown...)
	}

	for _, s := range c.Services {
		if err := b.put(object.KeyService+s.ID, s.Rev, s); err != nil {
			return nil, err
		}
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

	for id := range l.view.Ports {
		if gone(id) {
			b.drop(object.KeyPorts + id)
		}
	}
	return b.all, nil
}

// grown are the conditions that services which get new tasks are as they were seen. A removal marks the tasks, too, and news of
// that may come first: they would be replaced.
func (l *Leader) grown(c orchestrate.Changes) []store.Cond {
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

// batch divides changes into transactions that the store takes.
type batch struct {
	term store.Cond // of each
	all  []store.Txn
	size int // of the last one
}

// room gives the transaction that the next so many bytes go into.
func (b *batch) room(size int) *store.Txn {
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
	t := b.room(2*len(key) + len(op.Value))
	t.If, t.Then = append(t.If, store.Cond{Key: key, Rev: rev}), append(t.Then, op)
	return nil
}

func (b *batch) drop(key string) {
	t := b.room(len(key))
	t.Then = append(t.Then, store.Op{Key: key, Delete: true})
}

// took brings the view up to date with what was just written; the store's own word for it comes a moment later.
func (l *Leader) took(t store.Txn, rev store.Revision) error {
	events := make([]store.Event, len(t.Then))
	for i, op := range t.Then {
		events[i] = store.Event{Pair: store.Pair{Key: op.Key, Value: op.Value, Rev: rev}, Deleted: op.Delete, Rev: rev}
		l.written[op.Key] = rev
	}
	_, err := l.view.Apply(events)
	return err
}
