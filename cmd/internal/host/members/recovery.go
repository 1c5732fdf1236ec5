package members

import (
	"context"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
)

// ClusterRecover makes this host the leader after the voters are lost. A dry run only describes the consequences.
func (ms *Members) ClusterRecover(ctx context.Context, dryRun bool) (r api.ClusterRecoverResponse, err error) {
	plan, err := ms.cfg.Recovery.Recoverable(ctx)
	if err != nil {
		return r, err
	}

	r.Summary = summary.Recovery(ms.cfg.Cluster.Self(), plan, ms.cfg.Cluster.Members(), ms.cfg.Cluster.Status().Since, time.Now())
	r.Fork = plan.Fork != nil
	if dryRun {
		r.Epoch = ms.cfg.Cluster.Epoch()
		return r, nil
	}
	if err := ms.cfg.Recovery.Recover(ctx); err != nil {
		return r, err
	}

	r.Epoch, r.NodeID = ms.cfg.Cluster.Epoch(), string(ms.cfg.Cluster.Self().ID)
	ms.cfg.Leases.Wake()
	return r, ms.cfg.DataPath.Apply(ctx)
}

// ClusterAccept lets a member of a restored backup come back.
func (ms *Members) ClusterAccept(ctx context.Context, node string) error {
	err := ms.cfg.Recovery.Accept(ctx, node)
	if errdefs.IsUnavailable(err) {
		return ms.cfg.Quorum.Explain("accept "+node, err)
	}
	return err
}

// ClusterFind contacts a member at its new address.
func (ms *Members) ClusterFind(ctx context.Context, node, addr string) (r api.ClusterFindResponse, err error) {
	if err := ms.cfg.Recovery.Find(ctx, node, addr); err != nil {
		return r, err
	}

	for _, e := range ms.cfg.Cluster.Status().OtherEpochs {
		if name := cluster.NameOf(ms.cfg.Cluster.Members(), string(e.ID)); name == node || string(e.ID) == node {
			r.Notice = summary.Found(name, e.How)
		}
	}
	return r, nil
}
