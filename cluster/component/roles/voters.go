package roles

import (
	"context"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// RunVoterReconciler keeps raft's voters in line with the nodes' roles whenever this host leads, until ctx ends.
func (c *Changer) RunVoterReconciler(ctx context.Context) {
	for range wait.Every(ctx, time.Second) {
		c.env.LocalStore.Members.ReconcileVoters(ctx)
	}
}
