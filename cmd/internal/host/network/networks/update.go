package networks

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
)

// NetworkUpdate sets whether containers that workers start themselves may join an overlay. It then waits briefly for
// the live hosts to apply the change.
func (ns *Networks) NetworkUpdate(ctx context.Context, ref string, req api.NetworkUpdateRequest) (res api.NetworkUpdateResponse, err error) {
	n, err := ns.catalog.Find(ctx, ref)
	if err != nil {
		return res, err
	}
	if err := ns.checkManager("update", n); err != nil {
		return res, err
	}

	switch {
	case req.Workers == nil:
		return res, apierror.Invalid("update network %s: nothing to change: give --workers=true or --workers=false", n.Name)
	case n.Driver != netdriver.TypeOverlay || !n.Global():
		return res, apierror.Invalid("only overlay networks can be closed to workers, and %s has the driver %s", n.Name, n.Driver)
	case n.Ingress:
		return res, apierror.Invalid("network %s takes no containers, and every host needs it for services' ports", n.Name)
	case n.Edge:
		return res, apierror.Invalid("network %s takes no containers: to keep proxies off workers, run minictl cluster update --edge-hosts managers",
			n.Name)
	}
	if err := ns.cluster.Require(node.FeatureNetworkUpdate, "updating network "+n.Name); err != nil {
		return res, apierror.Conflict("%v", err)
	}

	ctx, cancel := ns.quorum.WithLeader(ctx)
	defer cancel()

	if err := ns.Global.setLabel(ctx, n, catalog.LabelWorkers, strconv.FormatBool(*req.Workers)); err != nil {
		return res, err
	}

	if !*req.Workers {
		res.CutOff = ns.cutOff(n.ID)
	}
	return res, ns.quorum.Synced(ctx)
}

// setLabel changes one label of a global network.
func (g *Global) setLabel(ctx context.Context, n *catalog.Network, label, value string) error {
	return g.commit(ctx, "update network "+n.Name, func() (store.Txn, error) {
		record, there, err := store.Get(ctx, g.store, catalog.KeyNetwork+n.ID, true)
		if err != nil {
			return store.Txn{}, g.quorum.Explain("update network "+n.Name, err)
		}
		if !there {
			return store.Txn{}, apierror.NotFound("network %s not found", n.Name)
		}

		// Re-encode only the labels: the leader requires all other fields to stay the same, byte by byte.
		var labelled struct {
			Labels map[string]string `json:"labels"`
		}
		if err := json.Unmarshal(record.Value, &labelled); err != nil {
			return store.Txn{}, fmt.Errorf("read %s: %w", record.Key, err)
		}
		if labelled.Labels[label] == value {
			return store.Txn{}, nil
		}

		labels := map[string]string{}
		maps.Copy(labels, labelled.Labels)
		labels[label], labelled.Labels = value, labels

		changed, err := store.Carry(record.Value, labelled)
		return store.Txn{If: []store.Cond{{Key: record.Key, Rev: record.Rev}}, Then: []store.Op{{Key: record.Key, Value: changed}}}, err
	})
}
