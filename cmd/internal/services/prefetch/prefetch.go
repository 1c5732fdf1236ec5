// Package prefetch keeps each service's image on two hosts that can run the service, so that a replica can be replaced when
// its host dies and no registry has the image. The same goes for what a deploy has built, while a rollback can go to it.
//
// Every manager runs a Copier, and copies only to itself. They need no leader, because all put the candidates in the same
// order. A worker gets no image before it has a task for it, so managers that cannot run the service stand in for workers.
package prefetch

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"reflect"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/image"
)

const (
	// copies is how many eligible hosts should have an image.
	copies = 2
	// lookEvery is how often a Copier looks for changes. That is cheap, unlike asking all hosts for an image.
	lookEvery = 2 * time.Second
	// recountEvery is how often copies are counted while nothing changes, to notice a removed one.
	recountEvery = 10 * time.Minute
	// turnTime is how long a candidate leaves to each one before it, whose disk may be full.
	turnTime = time.Minute
)

// Images finds and pulls images.
type Images interface {
	// Holders returns the IDs of the live hosts that have an image.
	Holders(ctx context.Context, ref string) []string
	PullFromMembers(ctx context.Context, ref string, p api.Progress) (found bool, err error)
	ImagePull(ctx context.Context, ref, platform, registryAuth string, p api.Progress) error
}

// Copier fetches the images of which this host should have a copy.
type Copier struct {
	Log     *slog.Logger
	Store   store.Store
	Node    func() string // this host's ID
	Nodes   func(ctx context.Context) ([]swarm.Node, error)
	Members func() []cluster.Member
	Images  Images
	Open    func(sealed []byte) ([]byte, error) // decrypts registry credentials

	stored object.ServiceCache
	needs  []*need
	basis  basis // of needs
}

// basis changes whenever the needs may.
type basis struct {
	rev  store.Revision
	live []cluster.Node // they follow the store with a delay
}

// Run copies images, one at a time, until ctx ends.
func (c *Copier) Run(ctx context.Context) error {
	for range wait.Every(ctx, lookEvery) {
		if err := c.look(ctx); err != nil {
			c.Log.Debug("cannot tell which images services need; will retry", "err", err)
		}
	}
	return nil
}

// look attends to the needs that are new or due.
func (c *Copier) look(ctx context.Context) error {
	members := c.Members()
	if (hosts{members: members}).member(c.Node()).IsWorker() {
		return nil
	}

	_, rev, err := c.Store.Range(ctx, object.KeyService, false)
	if err != nil {
		return err
	}

	now := basis{rev: rev}
	for _, m := range members {
		if m.Alive() {
			now.live = append(now.live, m.Node)
		}
	}
	if reflect.DeepEqual(now, c.basis) && !slices.ContainsFunc(c.needs, (*need).isDue) {
		return nil
	}

	if err := c.attend(ctx); err != nil {
		return err
	}
	c.basis = now
	return nil
}

// attend works out the needs from all services and nodes.
func (c *Copier) attend(ctx context.Context) error {
	services, err := c.wanted(ctx)
	if err != nil || len(services) == 0 {
		c.needs = nil
		return err
	}
	h, err := c.hosts(ctx)
	if err != nil {
		return err
	}

	var needs []*need
	for s, ref := range imagesOf(services) {
		n := h.needOf(s, ref)
		if !n.concerns(c.Node()) || slices.ContainsFunc(needs, n.same) {
			continue
		}
		if i := slices.IndexFunc(c.needs, n.same); i >= 0 {
			n = c.needs[i]
		}
		needs = append(needs, n)

		if !n.isDue() {
			continue
		}

		holders := c.Images.Holders(ctx, n.ref)
		if p := s.Spec.TaskTemplate.Placement; p == nil || len(p.Platforms) == 0 { // as in a release: only a holder shows what runs it
			holders = slices.DeleteFunc(holders, func(id string) bool { return slices.Contains(h.foreign, id) })
		}
		if !n.count(c.Node(), holders, time.Now()) {
			continue
		}
		if err := c.fetch(ctx, n.ref, s.Auth); err != nil && ctx.Err() == nil {
			c.Log.Warn("cannot keep a spare copy of a service's image; will retry", "service", s.Spec.Name, "image", n.ref, "err", err)
		}
	}
	c.needs = needs
	return nil
}

// imagesOf iterates over the images that each service runs or mounts.
func imagesOf(services []*object.Service) iter.Seq2[*object.Service, string] {
	return func(yield func(*object.Service, string) bool) {
		for _, s := range services {
			for _, ref := range api.ImagesOf(s.Spec.TaskTemplate.ContainerSpec) {
				if !yield(s, ref) {
					return
				}
			}
		}
	}
}

// wanted returns the services, and those of recent releases whose image no registry has.
func (c *Copier) wanted(ctx context.Context) ([]*object.Service, error) {
	services, err := c.stored.Services(ctx, c.Store, false)
	if err != nil {
		return nil, err
	}

	stacks, err := object.Stacks(ctx, c.Store, false)
	if err != nil {
		return nil, err
	}

	releases, err := object.Releases(ctx, c.Store, false)
	for _, r := range releases {
		if r.IsOld(stacks) {
			continue // a host that is short of space deletes its images, and must not fetch them again
		}
		built := r.BuiltImages()
		isBuilt := func(ref string) bool { return slices.Contains(built, ref) }
		for _, v := range r.Services {
			if slices.ContainsFunc(api.ImagesOf(v.Spec.TaskTemplate.ContainerSpec), isBuilt) {
				services = append(services, &object.Service{Spec: v.Spec, Options: object.ParseOptions(v.Spec.TaskTemplate)})
			}
		}
	}
	return services, err
}

func (c *Copier) hosts(ctx context.Context) (h hosts, err error) {
	if h.nodes, err = c.Nodes(ctx); err != nil {
		return h, err
	}
	slices.SortFunc(h.nodes, func(a, b swarm.Node) int { return cmp.Compare(a.ID, b.ID) })
	h.keepLike(c.Node())

	if h.members = c.Members(); slices.ContainsFunc(h.members, cluster.Member.IsWorker) {
		h.tasks, err = unended(ctx, c.Store, false)
	}
	return h, err
}

// fetch prefers the members. They have only their own architecture's part of an index.
func (c *Copier) fetch(ctx context.Context, ref, auth string) error {
	found, missed := c.Images.PullFromMembers(ctx, ref, image.Quiet{})
	if found || image.DigestOf(ref) == "" { // the registry's tag may have moved
		return missed
	}

	auth, locked := object.OpenAuth(auth, c.Open) // the registry may not ask for them
	if err := c.Images.ImagePull(ctx, ref, "", auth, image.Quiet{}); err != nil {
		return errors.Join(err, locked, missed)
	}
	return nil
}
