package daemon

import (
	"cmp"
	"context"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/monitor/alert"
	"github.com/minictl/minictl/cmd/internal/monitor/alert/plan"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

func (d *daemon) newAlerts() *alert.Alerts {
	return alert.New(alert.Config{
		Log:     d.log.With("component", "alerts"),
		File:    filepath.Join(d.cfg.DataRoot, "problems.json"),
		Store:   d.cluster.LocalStore.Store(),
		Sealer:  d.cluster.Secrets,
		Cluster: d.cluster.View,
		Peers:   d.cluster.Peers,
		Explain: d.host.Quorum.Explain,
	})
}

func (d *daemon) alertHandlers() rpc.Handlers {
	serveNotice := func(ctx context.Context, notice overview.Notice) (struct{}, error) {
		caller := cmp.Or(rpc.Peer(ctx), d.cluster.View.Self().ID)
		d.follower.Note(string(caller), notice)
		return struct{}{}, nil
	}
	return append(d.alerts.Handlers(), overview.CallNotice.Handle(serveNotice))
}

// runAlerts tells the sender of alerts about this host's problems, and does the sender's work whenever that falls to this host.
func (d *daemon) runAlerts(ctx context.Context, g *errgroup.Group, o *overview.Overview) {
	notifier := overview.Notifier{
		Report:   d.readOwnReport,
		Probed:   d.survey.Probed,
		Follower: func() string { return string(d.alerts.Sender()) },
		Notify: func(ctx context.Context, node string, notice overview.Notice) error {
			_, err := overview.CallNotice.Do(ctx, d.cluster.Peers, cluster.NodeID(node), notice)
			return err
		},
	}

	g.Go(func() error {
		notifier.Run(ctx)
		return nil
	})
	g.Go(func() error {
		d.alerts.Run(ctx, func(ctx context.Context) plan.Observation { return alert.Observe(d.follower.Look(ctx, o)) })
		return nil
	})
}
