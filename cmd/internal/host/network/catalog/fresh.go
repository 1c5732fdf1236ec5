package catalog

import (
	"context"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/wait"
)

// freshTimeout bounds how long a look-up waits for this host's local store to catch up.
const freshTimeout = time.Second

// freshPoll is how often the local store is checked meanwhile.
const freshPoll = 5 * time.Millisecond

// Look calls look with all networks. If look returns a not-found error, Look waits for the local store to catch up and
// calls it again. The store of a daemon that has just started may lack even the daemon's own last writes.
func (c *Catalog) Look(ctx context.Context, look func(all []*Network) error) error {
	all, err := c.All(ctx)
	if err != nil {
		return err
	}
	missing := look(all)
	if !errdefs.IsNotFound(missing) {
		return missing
	}

	if err := c.Refresh(ctx); err != nil {
		return &Unconfirmed{c.cfg.Explain(missing.Error()+" on this host, which may not have heard of it", err)}
	}
	if all, err = c.All(ctx); err != nil {
		return err
	}
	return look(all)
}

// Unconfirmed reports a network that is missing here, while no leader can confirm that it does not exist.
type Unconfirmed struct {
	Cause error // names the missing network and the unreachable hosts
}

// Error returns the message of the cause.
func (u *Unconfirmed) Error() string { return u.Cause.Error() }

// Unwrap returns the class: as far as this host knows, there is no such network.
func (u *Unconfirmed) Unwrap() error { return errdefs.ErrNotFound }

// Refresh waits until this host's local store has all committed networks. It fails if no leader answers in time.
func (c *Catalog) Refresh(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.LocalStore.ScaleTimeout(freshTimeout))
	defer cancel()
	ctx, stop := c.cfg.LocalStore.WithLeader(ctx, cluster.LongLeaderWait)
	defer stop()

	_, rev, err := c.Global(ctx, true)
	for err == nil {
		var have store.Revision
		if _, have, err = c.Global(ctx, false); err == nil && have >= rev {
			return nil
		}
		if !wait.Sleep(ctx, freshPoll) {
			return apierror.Unavailable("its copy of the cluster's state has not caught up; try again")
		}
	}
	return err
}
