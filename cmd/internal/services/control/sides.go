package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	// sidesEvery is how often it is looked whether this host has given up a side of its cluster.
	sidesEvery = 2 * time.Second
	// sidesPatience is how long a service is tried to be kept: its networks may yet have to become the cluster's.
	sidesPatience = 30 * time.Second
)

// Sides has what this host knew on the sides of its cluster that it has given up, and that the present one has never heard of.
type Sides interface {
	ServicesBefore(ctx context.Context) ([]cluster.BeforePair, error)
	ForgetBefore(ctx context.Context, seen []cluster.BeforePair) error
}

// Keeper has the cluster keep the services that were made on a side that is given up, as far as they clash with nothing, and
// remembers what is lost.
type Keeper struct {
	control *Control
	sides   Sides

	mu   sync.Mutex
	lost []string // see Lost
}

// NewKeeper returns a Keeper. Run it.
func NewKeeper(c *Control, s Sides) *Keeper { return &Keeper{control: c, sides: s} }

// Lost says, in sentences, what the last side that was given up had decided about services and is lost.
func (k *Keeper) Lost() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Clone(k.lost)
}

// Run works until ctx ends.
func (k *Keeper) Run(ctx context.Context) error {
	tick := time.NewTicker(sidesEvery)
	defer tick.Stop()

	var since time.Time // when there was something to keep first
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}

		pairs, err := k.sides.ServicesBefore(ctx)
		if err != nil || len(pairs) == 0 {
			since = time.Time{}
			continue
		}

		if since.IsZero() {
			since = time.Now()
			k.forget()
		}

		for _, p := range pairs {
			k.keep(ctx, p, time.Since(since) < sidesPatience)
		}
	}
}

func (k *Keeper) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lost = nil
}

// keep decides about one service, once: users may remove it from then on, or one that has its name.
func (k *Keeper) keep(ctx context.Context, p cluster.BeforePair, patient bool) {
	was := &object.Service{}
	err := json.Unmarshal(p.Value, was)
	if err == nil {
		err = k.control.keep(ctx, was)
	}
	if errdefs.IsUnavailable(err) || patient && errors.Is(err, errNetworks) {
		return // nobody decides, or its networks are yet to come
	}
	if k.sides.ForgetBefore(ctx, []cluster.BeforePair{p}) != nil || err == nil {
		return
	}

	text := fmt.Sprintf("Lost with the side that this host has given up: service %s: %v.", was.Spec.Name, err)
	k.control.Log.Warn(text)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.lost = append(k.lost, text)
}

// errNetworks is for a service whose networks are not there, or not yet: the engine keeps them in the same way.
var errNetworks = errors.New("it has no network")

// keep makes a service of another side the cluster's, or says why it cannot be as it was there.
func (c *Control) keep(ctx context.Context, was *object.Service) error {
	all, err := serviceKind.all(ctx, c, true)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(all, func(s *object.Service) bool { return s.ID == was.ID }); i >= 0 {
		now := all[i]
		if now.Version > was.Version || alike(now.Spec, was.Spec) { // changed on this side alone, or kept by another host
			return nil
		}
		return fmt.Errorf("what was changed there; it is as the other side has it")
	}

	s := *was
	s.Rev, s.Update = 0, nil
	there, err := c.networks(ctx, &s.Spec)
	if err != nil {
		return fmt.Errorf("%w: %w", errNetworks, err)
	}
	return c.add(ctx, &s, there)
}
