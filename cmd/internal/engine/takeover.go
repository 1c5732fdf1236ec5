package engine

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/standing"
)

// ClusterRecover makes this host the one that decides, after those that did are gone. A dry run only says what that means.
func (e *Engine) ClusterRecover(ctx context.Context, dryRun bool) (r api.ClusterRecoverResponse, err error) {
	plan, err := e.cl.Recoverable(ctx)
	if err != nil {
		return r, err
	}

	r.Summary = standing.Recovery(e.cl.Self(), plan, e.cl.Members(), e.cl.Standing().Since, time.Now())
	if dryRun {
		r.Epoch = e.cl.Epoch()
		return r, nil
	}
	if err := e.cl.Recover(ctx); err != nil {
		return r, err
	}

	r.Epoch, r.NodeID = e.cl.Epoch(), string(e.cl.Self().ID)
	e.leases.Wake()
	return r, e.adoptDataPath(ctx)
}

// ClusterRejoin gives up this side of a cluster that has gone on in several places.
func (e *Engine) ClusterRejoin(ctx context.Context, via string) error {
	if err := e.cl.Rejoin(ctx, via); err != nil {
		return err
	}
	e.leases.Wake()
	return e.adoptDataPath(ctx)
}

// ClusterAccept lets a member of a restored backup come back.
func (e *Engine) ClusterAccept(ctx context.Context, node string) error {
	err := e.cl.Accept(ctx, node)
	if errdefs.IsUnavailable(err) {
		return e.undecided("accept "+node, err)
	}
	return err
}

// ClusterFind calls a member where it is now.
func (e *Engine) ClusterFind(ctx context.Context, node, addr string) error {
	return e.cl.Find(ctx, node, addr)
}

// keepOwnNetworks looks at the networks that this host made while the cluster went on without it. Those that clash with
// nothing become the cluster's: somebody was told that they exist. The others are named in the log; containers on them go
// on, alone.
func (e *Engine) keepOwnNetworks(ctx context.Context) error {
	pairs, err := e.cl.Before(ctx)
	if err != nil || len(pairs) == 0 {
		return err
	}

	for _, p := range pairs {
		n := &catalog.Network{}
		if err := json.Unmarshal(p.Value, n); err != nil {
			e.log.Warn("a network from before a takeover cannot be read", "key", p.Key, "err", err)
			continue
		}
		err := e.keepOwnNetwork(ctx, n)
		if errdefs.IsUnavailable(err) || ctx.Err() != nil {
			return errors.Join(err, ctx.Err()) // later
		}
		if err != nil {
			e.log.Error("a network that was made here meanwhile cannot become the cluster's", "network", n.Name, "id", n.ID, "err", err)
			continue
		}
		e.log.Info("a network that was made here meanwhile is the cluster's now", "network", n.Name, "id", n.ID)
	}
	return e.cl.ForgetBefore(ctx, pairs)
}

// keepOwnNetwork makes a network the cluster's as it is: its VNI and subnet are in the kernel already.
func (e *Engine) keepOwnNetwork(ctx context.Context, n *catalog.Network) error {
	for range casAttempts {
		cond, err := e.networks.Generation(ctx)
		if err != nil {
			return err
		}

		others, _, err := e.networks.Global(ctx, true)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(others, func(o *catalog.Network) bool { return o.ID == n.ID }) {
			return nil
		}

		if err := fits(n, others); err != nil {
			return err
		}

		ops, err := e.foundation(n)
		if err != nil {
			return err
		}

		_, err = e.cl.Store().Txn(ctx, store.Txn{If: []store.Cond{cond}, Then: ops})
		if !errdefs.IsConflict(err) {
			return err
		}
	}
	return apierror.Unavailable("keep network %s: the cluster's networks keep changing", n.Name)
}

// fits says what of a network that exists somebody else has.
func fits(n *catalog.Network, others []*catalog.Network) error {
	if err := catalog.CheckName(others, n.Name); err != nil {
		return err
	}

	for _, o := range others {
		if o.VNI == n.VNI {
			return apierror.Conflict("network %s has its VXLAN identifier, %d", o.Name, n.VNI)
		}
		for _, s := range o.Subnets {
			for _, mine := range n.Subnets {
				if s.Prefix.Overlaps(mine.Prefix) {
					return apierror.Conflict("network %s has %s, which overlaps %s", o.Name, s.Prefix, mine.Prefix)
				}
			}
		}
	}
	return nil
}
