package deploy

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/protocolguard"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
	"github.com/minictl/minictl/runtime/wait"
)

const claimRenewInterval = api.ClaimLasts / 5

// claim is a lease on a stack, which the daemon grants to one deploy at a time. It also protects the images and volumes
// that the deploy is about to use from being pruned. A deploy that has lost its claim cannot submit its release,
// the new version of the stack's services.
type claim struct {
	*deployer
	stackName    string
	stopRenewing func() // nil until hold first tries to acquire the claim

	mu      sync.Mutex // guards request, and keeps renewals in order
	request api.StackClaim
}

// errStaleState means that another deploy may have changed the stack since this deploy loaded the stack's state.
var errStaleState = errors.New("the stack has changed")

// withStack loads a stack's state and calls attempt, again and again for as long as attempt returns errStaleState.
//
// attempt must call d.claim.hold before its first change to the cluster. The claim is taken that late so that a deploy
// with nothing to do writes nothing.
func (d *deployer) withStack(ctx context.Context, name string, attempt func(context.Context, *stackState) error) error {
	if guard := protocolguard.GuardOf(ctx); d.dryRun && guard != nil && guard.TargetErr != nil {
		d.console.Warn([]string{"a real run would be refused: " + guard.TargetErr.Error()})
		ctx = protocolguard.DryRun(ctx)
	}
	d.claim = &claim{deployer: d, stackName: name, request: api.StackClaim{Token: rand.Text(), Holder: requester.Author()}}
	defer func() {
		// showRoutes may wait for a certificate authority. Release the claim first, so that the next deploy need not wait too.
		d.claim.release(ctx)
		d.showRoutes(ctx)
	}()

	for {
		stack, err := d.prefetchedOrLoadStack(ctx, name)
		if err != nil {
			return err
		}
		if err := attempt(ctx, stack); !errors.Is(err, errStaleState) {
			return err
		}
	}
}

// hold acquires the claim if necessary, and extends its protection to needs. It returns errStaleState, with the claim
// held, if the caller must load the stack again. In a dry run it does nothing.
func (c *claim) hold(ctx context.Context, stack *stackState, needs api.DeployNeeds) error {
	if c.dryRun {
		return nil
	}

	c.mu.Lock()
	c.request.Images = append(c.request.Images, needs.Images...)
	c.request.Volumes = append(c.request.Volumes, needs.Volumes...)
	c.mu.Unlock()

	if c.stopRenewing != nil {
		return c.renew(ctx) // the claim is already held, so only send the new needs
	}

	// Set stopRenewing before acquiring. If only the daemon's response is lost, release must still give the claim back.
	renewCtx, cancel := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	c.stopRenewing = func() {
		cancel()
		renewer.Wait()
	}

	waited, err := c.acquire(ctx)
	if err != nil {
		return err
	}
	renewer.Go(func() { c.renewLoop(renewCtx) })

	current, err := c.cluster.Stack(ctx, c.stackName)
	if err != nil {
		return err
	}
	isSame := func(a, b api.Release) bool { return a.Number == b.Number && a.State == b.State && a.Time.Equal(b.Time) }
	if waited || !slices.EqualFunc(current.Releases, stack.Releases, isSame) {
		return errStaleState
	}
	return nil
}

// acquire polls until the daemon grants the claim. It reports whether it had to wait for another deploy.
func (c *claim) acquire(ctx context.Context) (waited bool, err error) {
	return console.AwaitTurn(ctx, c.console.Err, func() (string, error) {
		resp, err := c.cluster.StackClaim(ctx, c.stackName, c.request)
		if err != nil || resp.Holder == "" {
			c.request.Renew = true // from now on, a request fails if the claim was lost
			return "", err
		}
		return cmp.Or(resp.WaitsFor, "the deploy of "+c.stackName+" by "+resp.Holder), nil
	})
}

// renewLoop renews the claim until ctx ends or the claim is lost.
func (c *claim) renewLoop(ctx context.Context) {
	for range wait.Every(ctx, claimRenewInterval) {
		requestCtx, cancel := context.WithTimeout(ctx, 2*claimRenewInterval)
		err := c.renew(requestCtx)
		cancel()
		if errdefs.IsConflict(err) {
			return
		}
	}
}

func (c *claim) renew(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	_, err := c.cluster.StackClaim(ctx, c.stackName, c.request)
	return err
}

// release gives the claim back, even if an interrupt has canceled ctx.
func (c *claim) release(ctx context.Context) {
	if c.stopRenewing == nil {
		return
	}
	c.stopRenewing()

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), claimRenewInterval)
	defer cancel()
	_ = c.cluster.StackUnclaim(ctx, c.stackName, c.request.Token) // after an error, the claim expires by itself
}
