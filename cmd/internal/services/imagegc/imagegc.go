// Package imagegc makes a host's images follow the stacks' releases: tags name what the current release runs, and what a deploy has
// brought goes when nothing needs it.
//
// Every host runs a Collector, which changes only that host's managed names (see image.Name). It has no state but those, so one round
// catches up with all that a host has missed. Rounds follow events, and an idle cluster has none.
package imagegc

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/wait"
)

// Images is this host's image store.
type Images interface {
	Names(ctx context.Context) ([]image.Name, error)
	SetReleaseTag(ctx context.Context, t image.ReleaseTag) error
	SetStack(ctx context.Context, n image.Name, stack string) error
	Untag(ctx context.Context, n image.Name) error
	Drop(ctx context.Context, n image.Name, isUnused func() (bool, error)) (dropped bool, err error)
}

// Events is this host's feed.
type Events interface {
	Events(ctx context.Context, since, until string, want filters.Set) (<-chan events.Message, error)
	Publish(m events.Message)
}

// Cluster knows this host and the other members.
type Cluster interface {
	Clustered() bool
	Self() cluster.Node
	Members() []cluster.Member
}

// Config holds the dependencies of a Collector.
type Config struct {
	Log     *slog.Logger
	Store   store.Store
	Cluster Cluster
	Peers   rpc.Sender
	Images  Images
	Events  Events
	// Evaluate asks a manager about this host's names.
	Evaluate func(ctx context.Context, names []image.Name) (inuse.Usage, error)
	// Users returns the containers, running or not, made from an image.
	Users func(id string) []image.User
}

// Collector tends this host's managed names.
type Collector struct {
	cfg     Config
	changed wait.Wakeup // releases, services or this host's images have
	freed   wait.Wakeup // a container or a claim has ended
	news    wait.Wakeup // workers have to be told

	mu       sync.Mutex     // held while tags move
	followed store.Revision // the tags are those of this state, or a later one
}

// New returns a Collector.
func New(cfg Config) *Collector {
	return &Collector{cfg: cfg, changed: wait.NewWakeup(), freed: wait.NewWakeup(), news: wait.NewWakeup()}
}

// Run makes rounds until ctx ends.
func (k *Collector) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()

	for _, prefix := range []string{object.KeyStack, object.KeyRelease, object.KeyService, object.KeyClaim} {
		running.Go(func() { k.watchStore(ctx, prefix) })
	}
	running.Go(func() { k.watchHost(ctx) })
	running.Go(func() { k.tellWorkers(ctx) })

	for again := (wait.Backoff{Min: time.Second, Max: 5 * time.Minute}); ; {
		p, err := k.reconcile(ctx)
		if err != nil && ctx.Err() == nil {
			k.cfg.Log.Debug("cannot tend the images of stacks; will retry", "err", err)
		}

		// No event tells a host that the cluster has a leader again, or that another host's task has ended.
		var due <-chan time.Time
		if err != nil || p.passing {
			due = time.After(again.Next())
		}
		var freed wait.Wakeup
		if p.held || p.passing {
			freed = k.freed
		}

		select {
		case <-due:
		case <-freed:
		case <-k.changed:
			again.Reset()
		case <-ctx.Done():
			return nil
		}
	}
}

// followTimeout bounds Follow, which only serves a command's convenience.
const followTimeout = 5 * time.Second

// SyncTags returns once this host's tags are those of a revision, so that the command after a deploy finds them moved.
func (k *Collector) SyncTags(ctx context.Context, rev store.Revision) {
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()

	k.mu.Lock()
	defer k.mu.Unlock()

	if k.followed < rev {
		_, _ = k.retag(ctx) // Run tries again
	}
}

func (k *Collector) reconcile(ctx context.Context) (plan, error) {
	k.mu.Lock()
	p, err := k.retag(ctx)
	k.mu.Unlock()

	for _, n := range p.drop {
		err = errors.Join(err, k.drop(ctx, n))
	}
	return p, err
}

// drop removes a name, unless its image has become needed since the plan was made.
func (k *Collector) drop(ctx context.Context, name image.Name) error {
	dropped, err := k.cfg.Images.Drop(ctx, name, func() (bool, error) {
		names, err := k.cfg.Images.Names(ctx)
		if err != nil {
			return false, err
		}
		v, err := k.cfg.Evaluate(ctx, names)
		p := newPlan(names, v, func(id string) bool { return len(k.cfg.Users(id)) > 0 })
		unused := slices.ContainsFunc(p.drop, func(n image.Name) bool { return n.Ref == name.Ref && n.ID == name.ID })
		if err == nil && !unused {
			k.changed.Send()
		}
		return unused, err
	})
	if !dropped {
		return err
	}
	return k.announce(err, events.ActionUnTag, name.ID, name.Ref)
}

// retag plans a round, and carries out all but the removals, which take long. It needs k.mu.
func (k *Collector) retag(ctx context.Context) (p plan, err error) {
	_, rev, err := k.cfg.Store.Range(ctx, object.KeyClaim, false)
	if err != nil || !k.cfg.Cluster.Clustered() { // a host that has left may be about to restore a backup
		return p, err
	}

	names, err := k.cfg.Images.Names(ctx)
	if err == nil && len(names) > 0 {
		var v inuse.Usage
		if v, err = k.cfg.Evaluate(ctx, names); err == nil {
			p = newPlan(names, v, func(id string) bool { return len(k.cfg.Users(id)) > 0 })
		}
	}

	for _, t := range p.setTag { // its event brings the round that judges the displaced image
		err = errors.Join(err, k.announce(k.cfg.Images.SetReleaseTag(ctx, t), events.ActionTag, idOf(names, t.Ref), image.TagOf(t.Ref)))
	}
	for _, n := range p.setStack {
		err = errors.Join(err, k.cfg.Images.SetStack(ctx, n, n.Stack))
	}
	for _, n := range p.untag {
		err = errors.Join(err, k.announce(k.cfg.Images.Untag(ctx, n), events.ActionUnTag, n.ID, n.Ref))
	}

	if err == nil {
		if k.followed = rev; len(p.untag) > 0 {
			k.changed.Send()
		}
	}
	return p, err
}

func idOf(names []image.Name, ref string) string {
	for _, n := range names {
		if n.Is(ref) {
			return n.ID
		}
	}
	return ""
}

// announce publishes the event of a change that has succeeded.
func (k *Collector) announce(err error, action events.Action, id, name string) error {
	if err == nil {
		actor := events.Actor{ID: id, Attributes: map[string]string{"name": name}}
		k.cfg.Events.Publish(events.Message{Type: events.ImageEventType, Action: action, Actor: actor})
	}
	return err
}
