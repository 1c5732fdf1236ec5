package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/store"
)

// recordManagers gives the role manager to the nodes that joined before there were roles. They have a manager's keys and rights. Their
// records have no role, or "trusted-worker" if they did not vote, and Docker's API showed those as workers.
//
// Those releases had one join token, which they also printed as the workers'. So the managers' tokens end.
func recordManagers(ctx context.Context, c Cluster) error {
	var names, shownAsWorkers []string
	var tokens []store.Pair
	_, err := store.Update(ctx, c.Store, func() (txn store.Txn, err error) {
		txn, names, shownAsWorkers, err = planManagers(ctx, c.Store)
		if err != nil || len(names) == 0 {
			return store.Txn{}, err
		}

		tokens, _, err = c.Store.Range(ctx, "token/", store.ReadFromLeader)
		txn.Then = append(txn.Then, store.Op{Key: "token/", Prefix: true})
		return txn, err
	})
	if err != nil || len(names) == 0 {
		return err
	}

	if len(tokens) > 0 {
		c.Notify("The managers' join token ends, since it may have been given out as a worker's: " +
			"replace saved join lines with what `minictl cluster token` prints.")
	}
	if len(shownAsWorkers) == 0 {
		return nil
	}

	hosts := strings.Join(shownAsWorkers, ", ")
	c.Notify(fmt.Sprintf("These hosts have the cluster's keys and become managers, even if they were shown as workers: %s; "+
		"`minictl node demote` makes a host a real worker.", hosts))
	services, err := servicesPlacedByRole(ctx, c.Store)
	if len(services) > 0 {
		c.Notify(fmt.Sprintf("These services have a node.role constraint, so their replicas may move to or from %s: %s.",
			hosts, strings.Join(services, ", ")))
	}
	return err
}

// planManagers returns the transaction that records the roles, the names of its nodes, and those that may have been shown as workers.
func planManagers(ctx context.Context, s store.Store) (txn store.Txn, names, shownAsWorkers []string, err error) {
	nodes, _, err := s.Range(ctx, "node/", store.ReadFromLeader)
	if err != nil {
		return txn, nil, nil, err
	}
	_, isExternal, err := store.Get(ctx, s, "cluster", store.ReadFromLeader)
	if err != nil {
		return txn, nil, nil, err
	}

	for _, pair := range nodes {
		var fields map[string]json.RawMessage
		var old struct {
			Name    string `json:"name"`
			Role    string `json:"role"`
			Witness bool   `json:"witness"`
		}
		isReadable := json.Unmarshal(pair.Value, &fields) == nil && json.Unmarshal(pair.Value, &old) == nil && fields != nil
		if !isReadable || old.Role != "" && old.Role != "trusted-worker" {
			continue
		}

		fields["role"] = json.RawMessage(`"manager"`)
		value, err := json.Marshal(fields)
		if err != nil {
			return txn, nil, nil, err
		}
		txn.If = append(txn.If, store.Cond{Key: pair.Key, Rev: pair.Rev})
		txn.Then = append(txn.Then, store.Op{Key: pair.Key, Value: value})
		names = append(names, old.Name)

		// Without a role, the vote decided, which the store does not show. These hosts were always shown as managers.
		wasManager := old.Role == "" && (isExternal || old.Witness || len(nodes) == 1)
		if !wasManager {
			shownAsWorkers = append(shownAsWorkers, old.Name)
		}
	}
	slices.Sort(shownAsWorkers)
	return txn, names, shownAsWorkers, nil
}

// servicesPlacedByRole returns the names of the services that have a constraint on node.role.
func servicesPlacedByRole(ctx context.Context, s store.Store) (names []string, err error) {
	pairs, _, err := s.Range(ctx, "service/", store.ReadFromLeader)
	for _, pair := range pairs {
		var service struct {
			Spec struct {
				Name         string
				TaskTemplate struct {
					Placement struct{ Constraints []string }
				}
			} `json:"spec"`
		}
		isOnRole := func(constraint string) bool {
			return strings.HasPrefix(strings.ToLower(strings.TrimSpace(constraint)), "node.role")
		}
		if json.Unmarshal(pair.Value, &service) == nil && slices.ContainsFunc(service.Spec.TaskTemplate.Placement.Constraints, isOnRole) {
			names = append(names, service.Spec.Name)
		}
	}
	slices.Sort(names)
	return names, err
}
