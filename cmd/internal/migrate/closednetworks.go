package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// closeDeployedNetworks gives the stacks' overlays the label that closes them to workers' own containers. A network on which such a
// container runs is labelled as open instead, because an upgrade must cut no running container off.
func closeDeployedNetworks(ctx context.Context, c Cluster) error {
	nodes, err := readNodes(ctx, c.Store)
	if err != nil {
		return err
	}
	networks, _, err := c.Store.Range(ctx, keyspace.NetworkPrefix, store.ReadFromLeader)
	if err != nil {
		return err
	}

	var closed []string
	for _, pair := range networks {
		var network struct {
			Name   string            `json:"name"`
			Driver string            `json:"driver"`
			Labels map[string]string `json:"labels"`
		}
		if json.Unmarshal(pair.Value, &network) != nil {
			continue
		}
		if _, isGiven := network.Labels[api.LabelWorkers]; isGiven || network.Driver != "overlay" || network.Labels[api.LabelStack] == "" {
			continue
		}

		containers, err := workersOwnContainers(ctx, c.Store, strings.TrimPrefix(pair.Key, keyspace.NetworkPrefix), nodes)
		if err != nil {
			return err
		}
		staysOpen := len(containers) > 0
		network.Labels[api.LabelWorkers] = strconv.FormatBool(staysOpen)
		if err := replaceLabels(ctx, c.Store, pair, network.Labels); err != nil {
			return err
		}

		if !staysOpen {
			closed = append(closed, network.Name)
			continue
		}
		c.Notify(fmt.Sprintf("The network %[1]s stays open to workers' own containers, because it has %[2]s: "+
			"`minictl network update --workers=false %[1]s` closes it.", network.Name, strings.Join(containers, ", ")))
	}

	if len(closed) > 0 && slices.ContainsFunc(slices.Collect(maps.Values(nodes)), node.Node.IsWorker) {
		slices.Sort(closed)
		c.Notify(fmt.Sprintf("These networks close to the containers that workers start by themselves, but not to replicas: %s. "+
			"`minictl network update --workers=true NETWORK` opens one.", strings.Join(closed, ", ")))
	}
	return nil
}

// workersOwnContainers lists, as "NAME on HOST", the workers' containers that have an address on a network and are no replicas.
func workersOwnContainers(ctx context.Context, s store.Store, networkID string, nodes map[node.ID]node.Node) (containers []string, err error) {
	leases, _, err := s.Range(ctx, keyspace.AddressPrefix+networkID+"/", store.ReadFromLeader)
	for _, pair := range leases {
		var lease struct {
			Node     node.ID `json:"node"`
			Endpoint string  `json:"endpoint"`
			Name     string  `json:"name"`
			Service  string  `json:"service"`
		}
		if json.Unmarshal(pair.Value, &lease) != nil {
			continue
		}

		isReplica := lease.Service != "" || object.TaskOf(lease.Name) != ""
		if host := nodes[lease.Node]; host.IsWorker() && lease.Endpoint != "" && !isReplica {
			containers = append(containers, sanitize.Line(lease.Name)+" on "+host.Name)
		}
	}
	slices.Sort(containers)
	return slices.Compact(containers), err
}

// replaceLabels changes a network's labels. The leader requires its other fields to stay the same, byte by byte.
func replaceLabels(ctx context.Context, s store.Store, network store.Pair, labels map[string]string) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(network.Value, &fields); err != nil {
		return err
	}
	fields["labels"], _ = json.Marshal(labels) // only text

	return store.PutJSON(ctx, s, []store.Cond{{Key: network.Key, Rev: network.Rev}}, map[string]any{network.Key: fields})
}
