package deploy

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	renewEvery = api.ClaimLasts / 5
	claimPoll  = 250 * time.Millisecond
)

// claim keeps two deploys of a stack apart. One that loses it is refused when it submits its release.
type claim struct {
	*deployer
	stack string
	end   func() // of its renewals

	mu   sync.Mutex // guards sent, and orders the requests
	sent api.StackClaim
}

// errStale ends an attempt that has read the stack before another deploy changed it.
var errStale = errors.New("the stack has changed")

// onStack runs do on a stack's state. do calls hold before its first effect, and is run again if it has come too late for that state.
// So a deploy that has nothing to do writes nothing.
func (d *deployer) onStack(ctx context.Context, name string, do func(context.Context, *stack) error) error {
	d.claim = &claim{deployer: d, stack: name, sent: api.StackClaim{Token: rand.Text(), Holder: whoAmI()}}
	defer d.showRoutes(ctx) // after the release: the next deploy need not wait for a CA
	defer d.claim.release(ctx)

	for {
		s, err := d.nextRead(ctx, name)
		if err != nil {
			return err
		}
		if err := do(ctx, s); !errors.Is(err, errStale) {
			return err
		}
	}
}

// hold makes sure that no other deploy works on a stack, which is as it was read, and keeps prunes off what this one is about to use.
// A dry run needs neither.
func (c *claim) hold(ctx context.Context, s *stack, n api.DeployNeeds) error {
	if c.dryRun {
		return nil
	}

	c.mu.Lock()
	c.sent.Images, c.sent.Volumes = append(c.sent.Images, n.Images...), append(c.sent.Volumes, n.Volumes...)
	c.mu.Unlock()

	if c.end != nil {
		return c.renew(ctx)
	}

	renewing, cancel := context.WithCancel(ctx)
	var keeper sync.WaitGroup
	c.end = func() { cancel(); keeper.Wait() }

	waited, err := c.take(ctx)
	if err != nil {
		return err
	}
	keeper.Go(func() { c.keep(renewing) })

	now, err := c.cluster.Stack(ctx, c.stack)
	if err == nil && (waited || !slices.Equal(now.Releases, s.Releases)) {
		err = errStale
	}
	return err
}

func (c *claim) take(ctx context.Context) (waited bool, err error) {
	for named := ""; ; {
		r, err := c.cluster.StackClaim(ctx, c.stack, c.sent)
		if err != nil || r.Holder == "" {
			c.sent.Renew = true
			return named != "", err
		}

		if r.Holder != named {
			named = r.Holder
			fmt.Fprintf(c.c.Err, "Waiting for the deploy of %s by %s\n", c.stack, named)
		}
		if !wait.Sleep(ctx, claimPoll) {
			return true, ctx.Err()
		}
	}
}

// keep renews the claim until ctx ends, or it is lost.
func (c *claim) keep(ctx context.Context) {
	for range wait.Every(ctx, renewEvery) {
		attempt, cancel := context.WithTimeout(ctx, 2*renewEvery)
		err := c.renew(attempt)
		if cancel(); errdefs.IsConflict(err) {
			return
		}
	}
}

func (c *claim) renew(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	_, err := c.cluster.StackClaim(ctx, c.stack, c.sent)
	return err
}

// release ends the claim, also after an interrupt, and if only the answer to taking it was lost. If that fails, the claim expires.
func (c *claim) release(ctx context.Context) {
	if c.end == nil {
		return
	}
	c.end()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), renewEvery)
	defer cancel()
	_ = c.cluster.StackUnclaim(ctx, c.stack, c.sent.Token)
}
