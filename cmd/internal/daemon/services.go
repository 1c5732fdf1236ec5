package daemon

import (
	"context"
	"log/slog"
	"slices"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/cmd/internal/services/leader"
	"github.com/minictl/minictl/runtime/wait"
)

// lead runs the services' orchestrator and the schedules of copies whenever this host is the leader. members is sent when a host
// joins, leaves or fails.
func lead(
	ctx context.Context, g *errgroup.Group, cl *cluster.Cluster, h *host.Host, members wait.Wakeup, log *slog.Logger,
) (leading func() bool, err error) {
	nodes, err := cluster.WatchNodes(ctx, cl.Replica.Store())
	if err != nil {
		return nil, err
	}
	g.Go(func() error {
		for range nodes {
			members.Send()
		}
		return nil
	})

	leading = leads(ctx, g, cl, log)
	l := leader.New(leader.Config{
		Log: log, Store: cl.Replica.Store(), Node: func() string { return string(cl.View.Self().ID) },
		NodesChanged: members, Addresses: h.Leases, Edge: h.Networks, Workers: func() []string { return workers(cl) },
		Leads: leading,
		Nodes: h.Members.ServiceNodes, OffIngress: h.Networks.OffIngress,
	})
	g.Go(func() error { return l.Run(ctx) })
	g.Go(func() error {
		return control.New(control.Config{Log: log, Store: cl.Replica.Store(), Cluster: viewOf(h)}).RollReplacements(ctx, leading)
	})
	g.Go(func() error { return newConductor(cl, h, log).Lead(ctx, leading) })
	return leading, nil
}

// leads returns a function that reports whether this host runs the orchestrator: raft's leader does, or with an external store
// the host that is elected there.
func leads(ctx context.Context, g *errgroup.Group, cl *cluster.Cluster, log *slog.Logger) func() bool {
	if !cl.Replica.IsExternal() {
		return func() bool { id, led := cl.Replica.Leader(); return led && id == cl.View.Self().ID }
	}

	election := leader.Election{
		Log: log, Store: cl.Replica.Store(),
		Node: func() string {
			if !cl.View.Clustered() || !cl.Replica.HasLeader() {
				return ""
			}
			return string(cl.View.Self().ID)
		},
		Alive: func(node string) bool {
			return slices.ContainsFunc(cl.View.Members(), func(m cluster.Member) bool { return string(m.ID) == node && m.Alive() && !m.IsWorker() })
		},
	}
	g.Go(func() error { election.Run(ctx); return nil })

	return func() bool { return election.Leads(ctx) }
}

// workers returns the IDs of the cluster's workers.
func workers(cl *cluster.Cluster) (ids []string) {
	for _, m := range cl.View.Members() {
		if m.IsWorker() {
			ids = append(ids, string(m.ID))
		}
	}
	return ids
}

// runTasks runs the tasks that are assigned to this host.
func (d *daemon) runTasks(ctx context.Context, g *errgroup.Group) {
	cl, h := d.cluster, d.host
	cfg := agent.Config{
		Log:        d.log,
		Store:      cl.Replica.Store(),
		Node:       func() string { return string(cl.View.Self().ID) },
		Containers: containersWithEvents{h.Engine, h.Events},
		Images:     images.ForServices{Images: d.images},
		Volumes:    d.volumes,
		Kept:       d.copies.Kept,
		Balancer:   h.Backends,
		Edge:       h.Endpoints,
		Ports:      h.Ingress,
		Files:      taskFiles(cl, d.cfg.ExecRoot),
		HasLeader:  func() bool { return cl.View.Status().HasLeader },
		Leaving:    func() bool { return cl.View.Self().Leaving },
		Refused:    func() bool { return cl.Peers.Refused() != "" },

		NetworkName: d.networkName,
		Alive:       func(node string) bool { return cluster.StateOf(cl.View.Members(), node).Alive() },
	}
	g.Go(func() error {
		return d.whileHost(ctx, func(ctx context.Context) error { return agent.New(cfg).Run(ctx) })
	})
}

func (d *daemon) networkName(ctx context.Context, id string) (string, error) {
	n, err := d.host.Catalog.Find(ctx, id)
	if err != nil {
		return "", err
	}
	return n.Name, nil
}

// newNeeds returns who says what a prune must spare. It works once the host is built.
func (d *daemon) newNeeds() *inuse.Asker {
	cl := d.cluster
	return &inuse.Asker{
		Store: cl.Replica.Store(), Cluster: cl.View, Peers: cl.Peers,
		HasLeader: func() bool { return cl.View.Status().HasLeader },
		Node:      func(ctx context.Context, id string) (swarm.Node, error) { return d.host.Members.NodeInspect(ctx, id) },
		Explain:   func(what string, err error) error { return d.host.Quorum.Explain(what, err) },
	}
}
