package daemon

import (
	"context"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// applyFailoverDelay tells the failure detector the cluster's setting.
func applyFailoverDelay(ctx context.Context, cl *cluster.Cluster) {
	settings, _ := object.ReadSettings(ctx, cl.LocalStore.Steady(), store.ReadLocal) // unreadable settings count as the defaults
	cl.Peers.Liveness.SetFailoverDelay(settings.FailoverDelay())
}

// followFailoverDelay applies the setting now and after each change, until ctx ends.
func followFailoverDelay(ctx context.Context, cl *cluster.Cluster) error {
	changes, err := cl.LocalStore.Steady().Watch(ctx, object.KeySettings)
	if err != nil {
		return err
	}
	for range changes {
		applyFailoverDelay(ctx, cl)
	}
	return nil
}
