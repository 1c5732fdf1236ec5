package networks

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"strconv"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
)

// NetworkUpdate changes the settings that an overlay keeps in its labels. It then waits briefly for the live hosts to
// apply the change.
func (ns *Networks) NetworkUpdate(ctx context.Context, ref string, req api.NetworkUpdateRequest) (res api.NetworkUpdateResponse, err error) {
	n, err := ns.catalog.Find(ctx, ref)
	if err != nil {
		return res, err
	}
	if err := ns.checkManager("update", n); err != nil {
		return res, err
	}

	labels := map[string]string{}
	for label, value := range map[string]*bool{api.LabelWorkers: req.Workers, api.LabelOneInterface: req.OneInterface} {
		if value != nil {
			labels[label] = strconv.FormatBool(*value)
		}
	}

	isOverlay := n.Driver == netdriver.TypeOverlay && n.Global()
	switch {
	case len(labels) == 0:
		return res, apierror.Invalid("update network %s: nothing to change: give --workers or --one-interface, with =true or =false", n.Name)
	case !isOverlay && req.Workers != nil:
		return res, apierror.Invalid("only overlay networks can be closed to workers, and %s has the driver %s", n.Name, n.Driver)
	case !isOverlay:
		return res, apierror.Invalid("only overlay networks have the setting one-interface, and %s has the driver %s", n.Name, n.Driver)
	case n.Ingress:
		return res, apierror.Invalid("network %s takes no containers, and every host needs it for services' ports", n.Name)
	case n.Edge:
		return res, apierror.Invalid("network %s takes no containers: to keep proxies off workers, run minictl cluster update --edge-hosts managers",
			n.Name)
	}

	ctx, cancel := ns.quorum.WithLeader(ctx)
	defer cancel()

	if err := ns.Global.setLabels(ctx, n, labels); err != nil {
		return res, err
	}

	if req.Workers != nil && !*req.Workers {
		res.CutOff = ns.cutOff(n.ID)
	}
	return res, ns.quorum.Synced(ctx)
}

// setLabels changes some labels of a global network.
func (g *Global) setLabels(ctx context.Context, n *catalog.Network, changes map[string]string) error {
	return g.commit(ctx, "update network "+n.Name, func() (store.Txn, error) {
		record, there, err := store.Get(ctx, g.store, catalog.KeyNetwork+n.ID, true)
		if err != nil {
			return store.Txn{}, g.quorum.Explain("update network "+n.Name, err)
		}
		if !there {
			return store.Txn{}, apierror.NotFound("network %s not found", n.Name)
		}

		// Re-encode only the labels: the leader requires all other fields to stay the same, byte by byte.
		var fields map[string]json.RawMessage
		var labelled struct {
			Labels map[string]string `json:"labels"`
		}
		if err := cmp.Or(json.Unmarshal(record.Value, &fields), json.Unmarshal(record.Value, &labelled)); err != nil {
			return store.Txn{}, fmt.Errorf("read %s: %w", record.Key, err)
		}

		labels := map[string]string{}
		maps.Copy(labels, labelled.Labels)
		maps.Copy(labels, changes)
		if maps.Equal(labels, labelled.Labels) {
			return store.Txn{}, nil
		}
		fields["labels"], _ = json.Marshal(labels) // only text

		changed, err := json.Marshal(fields)
		return store.Txn{If: []store.Cond{{Key: record.Key, Rev: record.Rev}}, Then: []store.Op{{Key: record.Key, Value: changed}}}, err
	})
}
