// Package spare keeps each service's image on two hosts that can run the service, so that a replica can be replaced when
// its host dies and no registry has the image.
//
// Every host runs a Copier, and copies only to itself. They need no leader, because all put the candidates in the same
// order.
package spare

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/image"
)

const (
	// copies is how many eligible hosts should have an image.
	copies = 2
	// lookEvery is how often services and nodes are read. That is cheap, unlike asking all hosts for an image.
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
	Log    *slog.Logger
	Store  store.Store
	Node   func() string // this host's ID
	Nodes  func(ctx context.Context) ([]swarm.Node, error)
	Images Images
	Open   func(sealed []byte) ([]byte, error) // decrypts registry credentials

	needs []*need
}

// need is an image with the hosts that may have to run it.
type need struct {
	ref      string
	eligible []string // node IDs, sorted

	due   time.Time // of the next count
	short time.Time // since when copies are missing, or zero
	had   int       // holders at the last count
}

// Run copies images, one at a time, until ctx ends.
func (c *Copier) Run(ctx context.Context) error {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()

	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}

		if err := c.look(ctx); err != nil {
			c.Log.Debug("cannot tell which images services need; will retry", "err", err)
		}
	}
}

// look attends to the needs that are new or due.
func (c *Copier) look(ctx context.Context) error {
	services, err := object.Services(ctx, c.Store, false)
	if err != nil || len(services) == 0 {
		c.needs = nil
		return err
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}

	var needs []*need
	for _, s := range services {
		n := needOf(s, nodes)
		if n.ref == "" || !slices.Contains(n.eligible, c.Node()) || slices.ContainsFunc(needs, n.same) {
			continue
		}
		if i := slices.IndexFunc(c.needs, n.same); i >= 0 {
			n = c.needs[i]
		}
		needs = append(needs, n)

		if time.Now().Before(n.due) || !n.count(c.Node(), c.Images.Holders(ctx, n.ref), time.Now()) {
			continue
		}
		if err := c.fetch(ctx, n.ref, s.Auth); err != nil && ctx.Err() == nil {
			c.Log.Warn("cannot keep a spare copy of a service's image; will retry", "service", s.Spec.Name, "image", n.ref, "err", err)
		}
	}
	c.needs = needs
	return nil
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

func needOf(s *object.Service, nodes []swarm.Node) *need {
	n := &need{ref: imageOf(&s.Spec)}
	for _, node := range nodes {
		if schedule.Suits(object.Node{Node: node}, s.Spec.TaskTemplate.Placement) {
			n.eligible = append(n.eligible, node.ID)
		}
	}
	slices.Sort(n.eligible)
	return n
}

func (n *need) same(o *need) bool { return n.ref == o.ref && slices.Equal(n.eligible, o.eligible) }

// count takes note of an image's holders, and reports whether it is self's turn to copy it.
func (n *need) count(self string, holders []string, now time.Time) bool {
	candidates := slices.DeleteFunc(slices.Clone(n.eligible), func(id string) bool { return slices.Contains(holders, id) })
	missing := copies - (len(n.eligible) - len(candidates))
	if missing <= 0 || slices.Contains(holders, self) {
		n.due, n.short = now.Add(recountEvery), time.Time{}
		return false
	}

	if n.short.IsZero() || n.had != len(holders) {
		n.short, n.had = now, len(holders)
	}
	waited := now.Sub(n.short)
	n.due = now.Add(min(waited/2, recountEvery))

	// Rendezvous hashing spreads different images over the hosts.
	slices.SortFunc(candidates, func(a, b string) int { return cmp.Compare(digest.FromString(a+n.ref), digest.FromString(b+n.ref)) })
	return len(holders) > 0 && slices.Index(candidates, self) < missing+int(waited/turnTime)
}

// Needed returns the image references that services run or would roll back to, each with the name of one such service.
func Needed(ctx context.Context, st store.Store) (map[string]string, error) {
	services, err := object.Services(ctx, st, false)
	if err != nil {
		return nil, err
	}

	needed := map[string]string{}
	for _, s := range services {
		needed[imageOf(&s.Spec)], needed[imageOf(s.Previous)] = s.Spec.Name, s.Spec.Name
	}
	delete(needed, "")
	return needed, nil
}

func imageOf(spec *swarm.ServiceSpec) string {
	if spec == nil || spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return spec.TaskTemplate.ContainerSpec.Image
}
