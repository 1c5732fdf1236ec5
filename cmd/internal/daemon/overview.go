package daemon

import (
	"context"
	"maps"
	"path/filepath"
	"time"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/monitor/webui"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/netdriver/antispoof"
)

// newOverview asks all members, this host among them.
func (d *daemon) newOverview() *overview.Overview {
	return overview.New(overview.Config{
		Cluster: viewOf(d.host), Services: d.reporter(), Tail: taskLogs(d.cluster).Tail, Found: d.survey.Findings, Changed: d.seen,
		ScaleTimeout: d.cluster.View.ScaleTimeout, Copies: d.snapshotCoordinator.VolumeCopyStatus, Routes: d.edgeStatus().Routes,
		Switching: d.upgrade.Notice,
		Policies: func(ctx context.Context) (map[string]object.Policy, error) {
			return object.Policies(ctx, d.services.Store)
		},
		Stacks: func(ctx context.Context) ([]*object.Stack, error) { return object.Stacks(ctx, d.services.Store, false) },
		Revision: func(ctx context.Context) store.Revision {
			_, revision, _ := d.services.Store.Range(ctx, object.KeyPorts, store.ReadLocal) // any prefix will do; this one is small
			return revision
		},
		Workers: func() (ids []string) {
			for _, m := range d.cluster.View.Members() {
				if m.IsWorker() {
					ids = append(ids, string(m.ID))
				}
			}
			return ids
		},
		Relays: func() (ids []string) {
			for _, m := range node.PacketRelays(d.cluster.View.Members()) {
				ids = append(ids, string(m.ID))
			}
			return ids
		},
		DaemonDown: daemonDown(d.cluster),
		DNS:        d.dnsRecords().DNSStatus,
		Alerts:     d.alerts.Findings,
		Backups:    d.backups.Findings,
		Starts:     d.alerts.Starts,
		Ask: func(ctx context.Context, id string, request overview.Request) (overview.Report, error) {
			return overview.Call.Do(ctx, d.cluster.Peers, cluster.NodeID(id), request)
		},
	})
}

// daemonDown tells whether a member lacks only its daemon.
func daemonDown(cl *cluster.Cluster) func(id string) bool {
	return func(id string) bool { return cluster.StateOf(cl.View.Members(), id) == cluster.DaemonDown }
}

// reporter returns the back end that says which tasks serve.
func (d *daemon) reporter() control.Reporter {
	return control.Reporter{Control: d.services, Observe: d.observe}
}

// observe collects what this host knows of tasks without asking the leader.
func (d *daemon) observe(ctx context.Context, networks map[string]bool) (servicestatus.Facts, error) {
	nodes, err := d.host.Members.ServiceNodes(ctx)
	if err != nil {
		return servicestatus.Facts{}, err
	}

	f := servicestatus.Facts{
		Now: time.Now(), Self: string(d.cluster.View.Self().ID), Nodes: map[string]object.Node{}, Leaderless: !d.cluster.LocalStore.HasLeader(),
		Routed: d.host.Backends.Routed(maps.Keys(networks)), Networks: networks, Announced: d.host.Backends.Announced,
	}
	for _, n := range nodes {
		f.Nodes[n.ID] = n
	}
	return f, nil
}

// page shows the overview.
func (d *daemon) page(o *overview.Overview) webui.Config {
	return webui.Config{
		Log: d.log.With("component", "web"), Version: d.cfg.Version, Look: o.Watch, Stats: d.stats.ClusterStats,
		Backups: d.backups.BackupStatus,
		Stack: func(ctx context.Context, name string) api.Stack {
			return object.LocalStack(ctx, d.services.Store, name)
		},
		BuiltIn: func(n network.Summary) bool {
			return n.Name == network.NetworkBridge || n.Name == network.NetworkHost || n.Name == network.NetworkNone || n.Name == d.cfg.GatewayBridge || n.Ingress
		},
	}
}

// forged counts at the ports of all bridges, those of overlays in their namespaces, what containers sent in others' names.
func forged() func() uint64 {
	var drops antispoof.Drops
	return func() uint64 {
		overlays, _ := filepath.Glob(filepath.Join(netnsDir, "1-*")) // the pattern is well-formed
		return drops.Count(append(overlays, "")...)
	}
}
