package migrate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
)

// labelServingWorkers gives the label io.minictl.edge=true to the workers that answer for routes. Before protocol 8, workers did so
// unless they were opted out. No host can join until the store is migrated, so a repeated run finds the same workers.
func labelServingWorkers(ctx context.Context, c Cluster) error {
	stored, exists, err := store.Get(ctx, c.Store, "edge/settings", store.ReadFromLeader)
	if err != nil {
		return err
	}
	if settings, _ := decodeTree(stored.Value); exists && (settings == nil || settings["ManagersOnly"] == true) {
		return nil // no worker has keys, also if the settings are damaged
	}
	routes, err := readRoutes(ctx, c.Store)
	if err != nil {
		return err
	}

	var workers []string
	_, err = store.Update(ctx, c.Store, func() (txn store.Txn, err error) {
		txn, workers, err = planWorkerLabels(ctx, c.Store)
		if len(routes) == 0 {
			return store.Txn{}, err
		}
		return txn, err
	})

	switch {
	case err != nil || len(workers) == 0:
	case len(routes) == 0:
		c.Notify(fmt.Sprintf("These workers will answer for future routes only once you give them the label io.minictl.edge=true: %s.",
			commaList(workers)))
	default:
		c.Notify(fmt.Sprintf("These workers get the label io.minictl.edge=true, so that they keep the sites' keys and answer for routes: %s. "+
			"New workers do not.", commaList(workers)))
	}
	return err
}

// planWorkerLabels returns the transaction that labels the workers which are neither opted out nor labelled, and their names.
func planWorkerLabels(ctx context.Context, s store.Store) (txn store.Txn, names []string, err error) {
	const label = "io.minictl.edge"

	nodes, _, err := s.Range(ctx, "node/", store.ReadFromLeader)
	if err != nil {
		return txn, nil, err
	}
	for _, pair := range nodes {
		node, _ := decodeTree(pair.Value)
		if node.text("role") != "worker" {
			continue
		}

		key := "node-spec/" + strings.TrimPrefix(pair.Key, "node/")
		stored, exists, err := store.Get(ctx, s, key, store.ReadFromLeader)
		if err != nil {
			return txn, nil, err
		}
		spec := jsonTree{}
		if exists {
			spec, _ = decodeTree(stored.Value)
		}
		isDecided := slices.Contains([]string{"true", "false", "no", "off", "0"}, strings.ToLower(spec.at("labels").text(label)))
		if spec == nil || isDecided { // a worker with a damaged spec has had no keys
			continue
		}

		if spec.at("labels") == nil {
			spec["labels"] = map[string]any{}
		}
		spec.at("labels")[label] = "true"
		txn.If = append(txn.If, store.Cond{Key: key, Rev: stored.Rev})
		txn.Then = append(txn.Then, store.Op{Key: key, Value: spec.encode()})
		names = append(names, node.text("name"))
	}
	return txn, names, nil
}
