// Package imagegc keeps a host's images in step with the stacks' releases. Tags are moved to the images that the current release runs,
// and an image that was built or pulled for a service is removed when nothing needs it any more. When the disk is short of space, the
// build cache and the images of old releases go too; see space.go.
//
// Every host runs a Collector, which removes only that host's managed names: the tags and digest references that were
// made for services (see image.Name). The names are the Collector's only state, so one reconciliation catches
// up with every change that the host has missed. Events trigger reconciliations, and an idle cluster has none.
package imagegc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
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
	// Names returns the names of all images, or none if no name is managed.
	Names(ctx context.Context) ([]image.Name, error)
	// SetReleaseTag points a tag at the image that a release runs.
	SetReleaseTag(ctx context.Context, tag image.ReleaseTag) error
	// SetStack records which stack's current release a managed tag belongs to.
	SetStack(ctx context.Context, name image.Name, stack string) error
	// Untag removes a managed tag, and keeps the image under its digest.
	Untag(ctx context.Context, name image.Name) error
	// Drop removes a managed name if isUnused returns true. An image is deleted with its last name.
	Drop(ctx context.Context, name image.Name, isUnused func() (bool, error)) (dropped bool, err error)
}

// Events is this host's stream of Docker events.
type Events interface {
	FollowEvents(ctx context.Context, want filters.Set) <-chan events.Message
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
	// Evaluate asks a manager how the cluster uses this host's images.
	Evaluate func(ctx context.Context, names []image.Name) (inuse.Usage, error)
	// Users returns the containers, running or not, made from an image.
	Users func(id string) []image.User
	// Disk is what RunReclaimer and ReclaimSpace work on.
	Disk Disk
}

// Collector reconciles this host's managed names with the stacks' releases.
type Collector struct {
	cfg Config

	changed         wait.Wakeup // a release, a service or one of this host's images has changed
	userEnded       wait.Wakeup // a container was removed or a deploy has ended, which may leave an image unused
	workersOutdated wait.Wakeup // the workers must be notified of a change

	mu        sync.Mutex     // held while tags are updated
	syncedRev store.Revision // the tags match this revision of the store, or a later one

	reclaiming    sync.Mutex // lets one reclamation run at a time
	lastReclaimed atomic.Pointer[reclaimed]
	mayReclaim    atomic.Bool // something may have become expendable since the last reclamation
}

// New returns a Collector.
func New(cfg Config) *Collector {
	return &Collector{cfg: cfg, changed: wait.NewWakeup(), userEnded: wait.NewWakeup(), workersOutdated: wait.NewWakeup()}
}

// After a round, Run pauses for pauseFactor times as long as the round has taken, up to maxPause.
const (
	pauseFactor = 10
	maxPause    = time.Second
)

// Run reconciles after every relevant change, until ctx ends.
func (c *Collector) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()

	for _, prefix := range []string{object.KeyStack, object.KeyRelease, object.KeyService, object.KeyClaim} {
		wg.Go(func() { c.watchStore(ctx, prefix) })
	}
	wg.Go(func() { c.watchEvents(ctx) })
	wg.Go(func() { c.runNotifier(ctx) })

	backoff := wait.Backoff{Min: time.Second, Max: 5 * time.Minute}
	for {
		began := time.Now()
		p, err := c.reconcile(ctx)
		c.mayReclaim.Store(true)

		// A deploy changes its services in a row, and each round reads them all. The pause gathers such changes.
		wait.Sleep(ctx, min(pauseFactor*time.Since(began), maxPause))
		if err != nil && ctx.Err() == nil {
			c.cfg.Log.Debug("cannot reconcile the images of stacks; will retry", "err", err)
		}

		// No event tells a host that the cluster has a leader again, or that another host's task has ended.
		var retry <-chan time.Time
		if err != nil || p.keptTemporarily {
			retry = time.After(backoff.Next())
		}

		// The end of a container or a deploy matters only if an image was kept for one.
		var userEnded wait.Wakeup
		if p.keptForContainer || p.keptTemporarily {
			userEnded = c.userEnded
		}

		select {
		case <-retry:
		case <-userEnded:
		case <-c.changed:
			backoff.Reset()
		case <-ctx.Done():
			return nil
		}
	}
}

// syncTimeout bounds SyncTags, which is only a convenience for the user's next command.
const syncTimeout = 5 * time.Second

// SyncTags updates this host's tags to at least the given revision of the store, so that the command after a deploy
// finds the new images under their tags.
func (c *Collector) SyncTags(ctx context.Context, rev store.Revision) {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()

	c.mu.Lock()
	defer c.mu.Unlock()

	if c.syncedRev < rev {
		_, _ = c.updateTags(ctx) // Run tries again
	}
}

// reconcile makes a plan, carries it out and returns it.
func (c *Collector) reconcile(ctx context.Context) (plan, error) {
	c.mu.Lock()
	p, err := c.updateTags(ctx)
	c.mu.Unlock()

	// Deleting images takes long, so it happens outside the lock that SyncTags waits for.
	for _, name := range p.drop {
		dropErr := c.dropIfUnused(ctx, name)
		err = errors.Join(err, dropErr)
		if errors.Is(dropErr, errRecheck) {
			// The cluster does not answer, so each further image would be blocked in vain. Run tries again.
			break
		}
	}
	return p, err
}

// updateTags makes a plan, and carries out all of it except plan.drop. The caller holds c.mu.
func (c *Collector) updateTags(ctx context.Context) (plan, error) {
	_, rev, err := c.cfg.Store.Range(ctx, object.KeyClaim, false) // only for the store's revision
	if err != nil {
		return plan{}, err
	}
	if !c.cfg.Cluster.Clustered() {
		// A host that has left its cluster may be about to restore a backup, which needs the images.
		return plan{}, nil
	}

	p, names, err := c.loadPlan(ctx)
	if err != nil {
		return plan{}, err
	}
	if err := c.applyTags(ctx, p, names); err != nil {
		return p, err
	}

	c.syncedRev = rev
	if len(p.untag) > 0 {
		// An untagged image is now named by its digest, and that name has yet to be evaluated.
		c.changed.Send()
	}
	return p, nil
}

// loadPlan returns a plan for the cluster's present state, and the names on this host that the plan is made from.
func (c *Collector) loadPlan(ctx context.Context) (plan, []image.Name, error) {
	names, err := c.cfg.Images.Names(ctx)
	if err != nil || len(names) == 0 {
		return plan{}, nil, err
	}

	usage, err := c.cfg.Evaluate(ctx, names)
	if err != nil {
		return plan{}, nil, err
	}

	hasContainers := func(id string) bool { return len(c.cfg.Users(id)) > 0 }
	return newPlan(names, usage, hasContainers), names, nil
}

// applyTags carries out a plan's changes to tags. A change that fails does not stop the others.
func (c *Collector) applyTags(ctx context.Context, p plan, names []image.Name) error {
	var errs []error
	for _, tag := range p.setTag {
		if err := c.cfg.Images.SetReleaseTag(ctx, tag); err != nil {
			errs = append(errs, err)
			continue
		}
		// This event also wakes Run, which then evaluates the image that has lost the tag.
		c.publish(events.ActionTag, imageID(names, tag.Ref), image.TagOf(tag.Ref))
	}

	for _, name := range p.setStack {
		errs = append(errs, c.cfg.Images.SetStack(ctx, name, name.Stack))
	}

	for _, name := range p.untag {
		if err := c.cfg.Images.Untag(ctx, name); err != nil {
			errs = append(errs, err)
			continue
		}
		c.publish(events.ActionUnTag, name.ID, name.Ref)
	}
	return errors.Join(errs...)
}

// recheckTimeout bounds the last check before a name is dropped. Every command that needs the image waits meanwhile.
const recheckTimeout = 3 * time.Second

var errRecheck = errors.New("cannot confirm that the image is unused")

// dropIfUnused removes a name that a plan has found unused, if a new plan agrees: a deploy may have reserved the image since.
func (c *Collector) dropIfUnused(ctx context.Context, name image.Name) error {
	dropped, err := c.cfg.Images.Drop(ctx, name, func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
		defer cancel()

		latest, _, err := c.loadPlan(ctx)
		if err != nil {
			return false, fmt.Errorf("%w: %w", errRecheck, err)
		}

		unused := slices.ContainsFunc(latest.drop, func(n image.Name) bool { return n.Ref == name.Ref && n.ID == name.ID })
		if !unused {
			// Run has the outdated plan, and would not wait for the image's new user to end.
			c.changed.Send()
		}
		return unused, nil
	})
	if dropped {
		c.publish(events.ActionUnTag, name.ID, name.Ref)
	}
	return err
}

// imageID returns the ID of the image that a reference with a digest means, or "".
func imageID(names []image.Name, ref string) string {
	for _, name := range names {
		if name.Is(ref) {
			return name.ID
		}
	}
	return ""
}

// publish publishes an image event.
func (c *Collector) publish(action events.Action, id, name string) {
	actor := events.Actor{ID: id, Attributes: map[string]string{"name": name}}
	c.cfg.Events.Publish(events.Message{Type: events.ImageEventType, Action: action, Actor: actor})
}
