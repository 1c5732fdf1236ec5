package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/minictl/minictl/cluster/store"
)

// convertVolumeReports replaces task-volumes/NODE, the names of a host's local volumes. Before protocol 3 hosts reported nothing else, and
// since then they have written it beside task-storage/NODE.
//
// The names must survive, because the host may be down. Without them its replicas would start elsewhere, on empty volumes.
func convertVolumeReports(ctx context.Context, c Cluster) error {
	const oldPrefix, newPrefix = "task-volumes/", "task-storage/"

	reports, _, err := c.Store.Range(ctx, oldPrefix, store.ReadFromLeader)
	if err != nil {
		return fmt.Errorf("read %s: %w", oldPrefix, err)
	}

	for _, report := range reports {
		key := newPrefix + strings.TrimPrefix(report.Key, oldPrefix)
		_, hasStorage, err := store.Get(ctx, c.Store, key, store.ReadFromLeader)
		if err != nil {
			return fmt.Errorf("read %s: %w", key, err)
		}

		txn := store.Txn{Then: []store.Op{{Key: report.Key, Delete: true}}}
		var names []string
		if !hasStorage && json.Unmarshal(report.Value, &names) == nil && len(names) > 0 {
			txn.If = []store.Cond{{Key: key}}
			txn.Then = append(txn.Then, store.Op{Key: key, Value: storageWithNames(names).encode()})
		}
		if _, err := c.Store.Txn(ctx, txn); err != nil {
			return fmt.Errorf("convert %s: %w", report.Key, err)
		}
	}
	return nil
}

// storageWithNames returns a report of volumes without identities. The host adds those when it next reports.
func storageWithNames(names []string) jsonTree {
	var volumes []jsonTree
	for _, name := range names {
		volumes = append(volumes, jsonTree{"name": name})
	}
	return jsonTree{"copies": volumes}
}
