package networks

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
)

// MergeOwn adds to the cluster the networks that this host created while the cluster recovered without this host. They
// must not be lost, because their creation was confirmed to a user. A network that conflicts with a network of the
// cluster is logged and skipped. Its containers keep running, isolated.
func (g *Global) MergeOwn(ctx context.Context) error {
	pairs, err := g.recovery.UnmergedNetworks(ctx)
	if err != nil || len(pairs) == 0 {
		return err
	}

	for _, p := range pairs {
		n := &catalog.Network{}
		if err := json.Unmarshal(p.Value, n); err != nil {
			g.log.Warn("a network from before a takeover cannot be read", "key", p.Key, "err", err)
			continue
		}
		err := g.merge(ctx, n)
		if errdefs.IsUnavailable(err) || ctx.Err() != nil {
			return errors.Join(err, ctx.Err()) // the caller retries
		}
		if err != nil {
			g.log.Error("cannot add a network created during a partition to the cluster",
				"network", n.Name, "id", n.ID, "err", err)
			continue
		}
		g.log.Info("added a network created during a partition to the cluster", "network", n.Name, "id", n.ID)
	}
	return g.recovery.MarkMerged(ctx, pairs)
}

// merge adds a network to the cluster unchanged, because its VNI and subnets are in the kernel already.
func (g *Global) merge(ctx context.Context, n *catalog.Network) error {
	_, err := store.Update(ctx, g.store, func() (store.Txn, error) {
		cond, err := g.catalog.Generation(ctx)
		if err != nil {
			return store.Txn{}, err
		}

		others, _, err := g.catalog.Global(ctx, true)
		if err != nil {
			return store.Txn{}, err
		}
		if slices.ContainsFunc(others, func(o *catalog.Network) bool { return o.ID == n.ID }) {
			return store.Txn{}, nil
		}

		if err := checkConflicts(n, others); err != nil {
			return store.Txn{}, err
		}

		ops, err := g.creationOps(n)
		return store.Txn{If: []store.Cond{cond}, Then: ops}, err
	})
	return err
}

// checkConflicts refuses a network whose name, VNI or subnet another network has.
func checkConflicts(n *catalog.Network, others []*catalog.Network) error {
	if err := catalog.CheckName(others, n.Name); err != nil {
		return err
	}

	for _, o := range others {
		if n.VNI != 0 && o.VNI == n.VNI { // a plugin's network has no VNI
			return apierror.Conflict("network %s has its VXLAN identifier, %d", o.Name, n.VNI)
		}
		for _, s := range o.Subnets {
			for _, mine := range n.Subnets {
				if s.Overlaps(mine.Prefix) {
					return apierror.Conflict("network %s has %s, which overlaps %s", o.Name, s.Prefix, mine.Prefix)
				}
			}
		}
	}
	return nil
}
