package migrate

import (
	"context"

	"github.com/minictl/minictl/cluster/data/keyspace"
)

// addServicesToLeases names the service in the lease of each replica's address. 0.2.0 wrote none, and later releases left such a lease
// as it was while its container ran.
func addServicesToLeases(ctx context.Context, c Cluster) error {
	tasks, err := readTrees(ctx, c.Store, "task/")
	if err != nil {
		return err
	}
	statuses, err := readTrees(ctx, c.Store, "task-status/")
	if err != nil {
		return err
	}

	serviceByContainer := map[string]string{}
	for id, task := range tasks {
		if container := statuses[id].text("container"); container != "" {
			serviceByContainer[container] = task.text("name")
		}
	}
	return editTrees(ctx, c.Store, keyspace.AddressPrefix, func(lease jsonTree) {
		if service := serviceByContainer[lease.text("container")]; service != "" && lease["service"] == nil {
			lease["service"] = service
		}
	})
}
