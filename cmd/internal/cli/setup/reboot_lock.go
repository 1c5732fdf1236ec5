package setup

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"sync"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// rebootClaim names the lock that keeps two runs of node reboot from each taking down a member of one database. The
// lock is a stack claim, the lease that deploys use, under a name that no compose project can have. The claim of a
// killed run expires by itself.
const rebootClaim = "node.reboot"

// lock takes the claim, and renews it until unlock is called.
func (r *reboot) lock(ctx context.Context) (unlock func(), err error) {
	machine, _ := os.Hostname() // only for the message of another run
	r.claim = api.StackClaim{Token: rand.Text(), Holder: fmt.Sprintf("process %d on %s", os.Getpid(), machine)}

	if err := r.holdClaim(ctx); err != nil {
		say(r.c, "Waiting: %s", r.c.Explain(err))
		// Wait long enough for the claim of a killed run to expire.
		if err := await(ctx, 3*api.ClaimLasts/2, func() error { return r.holdClaim(ctx) }); err != nil {
			return nil, err
		}
	}

	renewing, stop := context.WithCancel(ctx)
	var renewer sync.WaitGroup
	renewer.Go(func() {
		for range wait.Every(renewing, api.ClaimLasts/5) {
			_ = r.holdClaim(renewing) // the manager may be the host that reboots; prepare checks the claim again
		}
	})

	return func() {
		stop()
		renewer.Wait()

		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), api.ClaimLasts/5)
		defer cancel()
		_ = r.cluster.StackUnclaim(ctx, rebootClaim, r.claim.Token) // after an error, the claim expires by itself
	}, nil
}

// holdClaim takes or renews the claim, unless another run has it. Unlike a deploy, a run may take an expired claim again:
// the reboot of its manager interrupts the renewals, and the run checks the cluster anew before each host.
func (r *reboot) holdClaim(ctx context.Context) error {
	if !r.clustered {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, api.ClaimLasts/2)
	defer cancel()

	response, err := r.cluster.StackClaim(ctx, rebootClaim, r.claim)
	if err == nil && response.Holder != "" {
		return fmt.Errorf("another node reboot is under way, as %s: let it finish, or interrupt it", console.Printable(response.Holder))
	}
	return err
}
