package networks

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
)

// NetworkUpdate changes an overlay's hubs, and the settings that it keeps in its labels. It then waits for the live hosts to apply the
// change: briefly for a label, and until all have confirmed for the hubs.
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

	if err := ns.checkUpdate(n, req); err != nil {
		return res, err
	}

	writeCtx, cancel := ns.quorum.WithLeader(ctx)
	defer cancel()

	if res.Hubs, err = ns.Global.update(writeCtx, n, labels, req); err != nil {
		return res, err
	}

	if req.Workers != nil && !*req.Workers {
		res.CutOff = ns.cutOff(n.ID)
	}
	if !req.ChangesHubs() {
		return res, ns.quorum.Synced(writeCtx)
	}
	if res.Down, err = ns.awaitHubs(ctx, n.ID, res.Hubs); err != nil {
		return res, errdefs.ErrUnavailable.WithMessage(fmt.Sprintf("the hubs of network %s are stored, but not every host has confirmed "+
			"that it enforces them:\n%v\nSee minictl cluster status, and run the command again", n.Name, err))
	}
	return res, nil
}

// GiveToStack makes a global network another stack's.
func (ns *Networks) GiveToStack(ctx context.Context, networkID, stack string) error {
	n, err := ns.catalog.Find(ctx, networkID)
	if err != nil {
		return err
	}
	ctx, cancel := ns.quorum.WithLeader(ctx)
	defer cancel()

	_, err = ns.Global.update(ctx, n, map[string]string{api.LabelStack: stack}, api.NetworkUpdateRequest{})
	return err
}

// checkUpdate refuses a request that changes nothing, or a setting that the network cannot have.
func (ns *Networks) checkUpdate(n *catalog.Network, req api.NetworkUpdateRequest) error {
	if req.ChangesHubs() {
		return ns.checkHubsHold(n)
	}

	isOverlay := n.Driver == netdriver.TypeOverlay && n.Global()
	switch {
	case req.Workers == nil && req.OneInterface == nil:
		return apierror.Invalid("update network %s: nothing to change: give --hub, --hub-rm, --workers or --one-interface", n.Name)
	case !isOverlay && req.Workers != nil:
		return apierror.Invalid("only overlay networks can be closed to workers, and %s has the driver %s", n.Name, n.Driver)
	case !isOverlay:
		return apierror.Invalid("only overlay networks have the setting one-interface, and %s has the driver %s", n.Name, n.Driver)
	case n.Ingress:
		return apierror.Invalid("network %s takes no containers, and every host needs it for services' ports", n.Name)
	case n.Edge:
		return apierror.Invalid("network %s takes no containers: to keep proxies off workers, run minictl cluster update --edge-hosts managers",
			n.Name)
	}
	return nil
}

// update changes some labels of a global network, and its hubs as req says. It returns the hubs.
func (g *Global) update(
	ctx context.Context, n *catalog.Network, changes map[string]string, req api.NetworkUpdateRequest,
) (hubs api.Hubs, err error) {
	var stacks []string
	if req.ChangesHubs() {
		if stacks, err = g.stacksOn(ctx, n); err != nil {
			return nil, err
		}
	}

	err = g.commit(ctx, "update network "+n.Name, func() (store.Txn, error) {
		record, there, err := store.Get(ctx, g.store, catalog.KeyNetwork+n.ID, true)
		if err != nil {
			return store.Txn{}, g.quorum.Explain("update network "+n.Name, err)
		}
		if !there {
			return store.Txn{}, apierror.NotFound("network %s not found", n.Name)
		}

		// Re-encode only the labels and the hubs: the leader requires all other fields to stay the same, byte by byte.
		var fields map[string]json.RawMessage
		var stored catalog.Network
		if err := cmp.Or(json.Unmarshal(record.Value, &fields), json.Unmarshal(record.Value, &stored)); err != nil {
			return store.Txn{}, fmt.Errorf("read %s: %w", record.Key, err)
		}

		labels := map[string]string{}
		maps.Copy(labels, stored.Labels)
		maps.Copy(labels, changes)
		if hubs, err = changeHubs(&stored, req, stacks); err != nil {
			return store.Txn{}, err
		}
		if maps.Equal(labels, stored.Labels) && slices.Equal(hubs, stored.Hubs) {
			return store.Txn{}, nil
		}

		fields["labels"], _ = json.Marshal(labels) // only text
		fields["hubs"], _ = json.Marshal(hubs)
		if len(hubs) == 0 {
			delete(fields, "hubs")
		}

		changed, err := json.Marshal(fields)
		return store.Txn{If: []store.Cond{{Key: record.Key, Rev: record.Rev}}, Then: []store.Op{{Key: record.Key, Value: changed}}}, err
	})
	return hubs, err
}
