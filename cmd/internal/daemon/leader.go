package daemon

import (
	"context"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/edge/records"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/services/leader"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/runtime/wait"
)

// runLeaderLoops runs the loops that any leader can run, even a witness. nodesChanged is sent when a host joins, leaves or fails.
func runLeaderLoops(
	ctx context.Context, g *errgroup.Group, runner leadership.Runner, cl *cluster.Cluster, h *host.Host, nodesChanged wait.Wakeup,
) error {
	nodes, err := node.Watch(ctx, cl.LocalStore.Store())
	if err != nil {
		return err
	}
	g.Go(func() error {
		for range nodes {
			nodesChanged.Send()
		}
		return nil
	})
	g.Go(func() error { return followFailoverDelay(ctx, cl) })

	orchestrator := leader.Config{
		Log:          runner.Log,
		Store:        cl.LocalStore.Store(),
		Node:         func() string { return string(cl.View.Self().ID) },
		Nodes:        h.Members.ServiceNodes,
		NodesChanged: nodesChanged,
		OffIngress:   h.Networks.Routes.OffIngress,
		Addresses:    h.ServiceLeases,
		Edge:         h.Networks.Global,
	}

	g.Go(func() error {
		runner.Run(ctx,
			leader.Loop(orchestrator),
			leadership.Loop{Name: "scheduled copies", Run: snapshot.NewCoordinator(snapshotConfig(cl, h, runner.Log)).Lead},
		)
		return nil
	})
	return nil
}

// runApplicationLoops runs the leader's loops that a witness cannot run, because it knows no images and sees no replica serve. While
// a witness leads, another manager runs them.
func (d *daemon) runApplicationLoops(ctx context.Context, isLeader func() bool) {
	runner := onceSettled(d.upgrade, leadership.Runner{Log: d.log, IsLeader: func() bool { return isLeader() || d.standsInForWitness() }})
	issuer := &certs.Issuer{
		Log:       d.log.With("component", "certificates"),
		Store:     d.cluster.LocalStore.Store(),
		Sealer:    d.cluster.Secrets,
		Cluster:   d.cluster.View,
		Peers:     d.cluster.Peers,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, IdleConnTimeout: 30 * time.Second},

		AwaitsRecords: func(ctx context.Context, name string) bool {
			return records.IsPending(ctx, d.cluster.LocalStore.Store(), name)
		},
	}

	runner.Run(ctx,
		leadership.Loop{Name: "rollouts", Run: d.stacks.Lead},
		leadership.Loop{Name: "constraints", Run: d.stacks.FollowData},
		leadership.Loop{Name: "secret updates", Run: d.stacks.UpdateContents},
		leadership.Loop{Name: "previews", Run: d.stacks.ExpirePreviews},
		leadership.Loop{Name: "backups", Run: d.backups.Lead},
		leadership.Loop{Name: "certificates", Run: issuer.Run},
		leadership.Loop{Name: "DNS records", Run: d.dnsRecordKeeper().Run},
	)
}

// standsInForWitness reports whether the leader is a witness, and this host is the live manager with the lowest ID among the others.
func (d *daemon) standsInForWitness() bool {
	view := d.cluster.View
	self := view.Self()
	leaderID, hasLeader := d.cluster.LocalStore.Leader()
	leaderNode, _ := view.Node(leaderID)
	if !hasLeader || !leaderNode.Witness || self.IsWorker() {
		return false
	}

	return !slices.ContainsFunc(view.Members(), func(m cluster.Member) bool {
		return m.Alive() && !m.IsWorker() && !m.Witness && m.ID < self.ID
	})
}

// newLeaderRunner returns a runner that follows raft's leadership. With an external store, it follows an election that runs in g.
func newLeaderRunner(ctx context.Context, g *errgroup.Group, cl *cluster.Cluster, log *slog.Logger) leadership.Runner {
	if !cl.LocalStore.IsExternal() {
		return leadership.Runner{Log: log, IsLeader: func() bool {
			id, hasLeader := cl.LocalStore.Leader()
			return hasLeader && id == cl.View.Self().ID
		}}
	}

	election := leadership.Election{
		Log: log, Store: cl.LocalStore.Store(),
		Node: func() string {
			if !cl.View.Clustered() || !cl.LocalStore.HasLeader() {
				return ""
			}
			return string(cl.View.Self().ID)
		},
		Alive: func(node string) bool {
			return slices.ContainsFunc(cl.View.Members(), func(m cluster.Member) bool {
				return string(m.ID) == node && m.Alive() && !m.IsWorker()
			})
		},
	}
	g.Go(func() error {
		election.Run(ctx)
		return nil
	})
	return leadership.Runner{Log: log, IsLeader: func() bool { return election.IsLeader(ctx) }}
}
