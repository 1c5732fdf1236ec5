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
	claimRenewInterval = api.ClaimLasts / 5
	claimPollInterval  = 250 * time.Millisecond
)

// claim keeps two deploys of a stack apart. One that loses it is refused when it submits its release.
type claim struct {
	*deployer
	stack        string
	stopRenewing func() // of its renewals

	mu      sync.Mutex // guards sent, and orders the requests
	request api.StackClaim
}

// errStaleState ends an attempt that has read the stack before another deploy changed it.
var errStaleState = errors.New("the stack has changed")

// withStack runs do on a stack's state. do calls hold before its first effect, and is run again if it has come too late for that state.
// So a deploy that has nothing to do writes nothing.
func (d *deployer) withStack(ctx context.Context, name string, do func(context.Context, *stackState) error) error {
	d.claim = &claim{deployer: d, stack: name, request: api.StackClaim{Token: rand.Text(), Holder: currentAuthor()}}
	defer d.showRoutes(ctx) // after the release: the next deploy need not wait for a CA
	defer d.claim.release(ctx)

	for {
		s, err := d.prefetchedOrLoadStack(ctx, name)
		if err != nil {
			return err
		}
		if err := do(ctx, s); !errors.Is(err, errStaleState) {
			return err
		}
	}
}

// hold makes sure that no other deploy works on a stack, which is as it was read, and keeps prunes off what this one is about to use.
// A dry run needs neither.
func (c *claim) hold(ctx context.Context, s *stackState, n api.DeployNeeds) error {
	if c.dryRun {
		return nil
	}

	c.mu.Lock()
	c.request.Images, c.request.Volumes = append(c.request.Images, n.Images...), append(c.request.Volumes, n.Volumes...)
	c.mu.Unlock()

	if c.stopRenewing != nil {
		return c.renew(ctx)
	}

	renewing, cancel := context.WithCancel(ctx)
	var keeper sync.WaitGroup
	c.stopRenewing = func() { cancel(); keeper.Wait() }

	waited, err := c.acquire(ctx)
	if err != nil {
		return err
	}
	keeper.Go(func() { c.renewLoop(renewing) })

	now, err := c.cluster.Stack(ctx, c.stack)
	if err == nil && (waited || !slices.Equal(now.Releases, s.Releases)) {
		err = errStaleState
	}
	return err
}

func (c *claim) acquire(ctx context.Context) (waited bool, err error) {
	for named := ""; ; {
		r, err := c.cluster.StackClaim(ctx, c.stack, c.request)
		if err != nil || r.Holder == "" {
			c.request.Renew = true
			return named != "", err
		}

		if r.Holder != named {
			named = r.Holder
			fmt.Fprintf(c.console.Err, "Waiting for the deploy of %s by %s\n", c.stack, named)
		}
		if !wait.Sleep(ctx, claimPollInterval) {
			return true, ctx.Err()
		}
	}
}

// renewLoop renews the claim until ctx ends, or it is lost.
func (c *claim) renewLoop(ctx context.Context) {
	for range wait.Every(ctx, claimRenewInterval) {
		attempt, cancel := context.WithTimeout(ctx, 2*claimRenewInterval)
		err := c.renew(attempt)
		if cancel(); errdefs.IsConflict(err) {
			return
		}
	}
}

func (c *claim) renew(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	_, err := c.cluster.StackClaim(ctx, c.stack, c.request)
	return err
}

// release ends the claim, also after an interrupt, and if only the answer to taking it was lost. If that fails, the claim expires.
func (c *claim) release(ctx context.Context) {
	if c.stopRenewing == nil {
		return
	}
	c.stopRenewing()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), claimRenewInterval)
	defer cancel()
	_ = c.cluster.StackUnclaim(ctx, c.stack, c.request.Token)
}
