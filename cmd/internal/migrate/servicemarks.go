package migrate

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cluster/store"
)

// deleteServiceMarks deletes the keys with which protocols 4 to 7 kept out the hosts that were too old for a service. Nothing read them.
func deleteServiceMarks(ctx context.Context, c Cluster) error {
	for _, prefix := range []string{"scheduled-job/", "routed-service/", "route-options/", "route-check/"} {
		marks, _, err := c.Store.Range(ctx, prefix, store.ReadFromLeader)
		if err != nil {
			return fmt.Errorf("read %s: %w", prefix, err)
		}
		if len(marks) == 0 {
			continue
		}
		if _, err := c.Store.Txn(ctx, store.Txn{Then: []store.Op{{Key: prefix, Delete: true, Prefix: true}}}); err != nil {
			return fmt.Errorf("delete %s: %w", prefix, err)
		}
	}
	return nil
}
