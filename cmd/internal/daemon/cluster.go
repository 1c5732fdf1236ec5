package daemon

import (
	"context"
	"os"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/remote"
	"github.com/minictl/minictl/cmd/internal/host/storage/dockerroot"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/monitor/stats"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/cmd/internal/services/logs"
	"github.com/minictl/minictl/cmd/internal/services/stack/removal"
)

// withCluster adds the cluster's objects to cfg.
func withCluster(cl *cluster.Cluster, cfg host.Config) host.Config {
	cfg.View, cfg.LocalStore, cfg.Records, cfg.Announcer = cl.View, cl.LocalStore, cl.Endpoints, cl.Announcer
	cfg.Partitions, cfg.Membership, cfg.Recovery, cfg.Trust = cl.Partitions, cl.Membership, cl.Recovery, cl.Trust
	cfg.Roles, cfg.Encryption, cfg.Clones = cl.Roles, cl.Encryption, cl.Clones
	cfg.Peers = cl.Peers
	cfg.StoreFormat = migrate.Format()
	return cfg
}

func marks() machine.Marks { return machine.Read(os.DirFS("/sys")) }

// newProxy lets managers reach this host's API, and this host theirs.
func (d *daemon) newProxy() *remote.Proxy {
	proxy := remote.New(d.host.Members, d.cluster.Peers)
	d.api = append(d.api, proxy.Listener())

	return proxy
}

// handlers returns how this host serves and follows the other members.
func (d *daemon) handlers() cluster.Handlers {
	reporter := &overview.Reporter{
		Root:   d.cfg.DataRoot,
		Engine: containersWithInfo{d.host.Engine.Inspector, d.host.System},
		Stats:  d.host.Engine.Inspector.ContainerStats,
		Paths:  d.host.Members.Paths, Proxy: d.proxyReport, Recheck: d.host.Repairer.FindBlocks,
		ProxyWarnings: d.edge.Warnings,
		Dropped:       d.dropped.Dropped,
		ListDiskUsers: d.listDiskUsers,
		DiskHealth:    d.diskHealth,
		UnsafeRunc:    func(ctx context.Context) string { return d.host.System.UnsafeRunc(ctx).Version },
		Traffic:       d.edge.Traffic,
		FastPath:      d.fastPath.Load,

		MeasureStackDisks: d.measureStackDisks,

		RunInDocker: func() []string { return dockerroot.RunsAgain(d.cfg.DataRoot) },
		HalfAdopted: func() []string { return adoption.Interrupted(d.cfg.DataRoot) },
	}
	calls := slices.Concat(
		d.images.Handlers(), d.mover.Handlers(), d.snapshotHost.Handlers(), d.survey.Handlers(), d.inUse.Handlers(),
		rpc.Handlers{overview.Call.Handle(reporter.Serve), d.proxy.Handler(), d.imageGC.Handler(), d.host.Hubs.Handler()},
		rpc.Handlers{
			logs.Serve(hostLogs{d.host.Engine.Logs, d.edge}),
			logs.ServeArchive(d.host.Engine.Logs.ArchivedLogs),
		},
		rpc.Handlers{d.edge.Handler(), d.edge.TrafficHandler()},
		d.dnsRecordHandlers(),
		d.oneOffs.host.Handlers(),
		removal.Host{Volumes: d.volumes.Commands, Containers: containersOf(d.host), Images: d.images}.Handlers(),
		d.limits.Handlers(),
		d.alertHandlers(),
		d.backups.Handlers(),
		d.snapshotCoordinator.Handlers(),
		d.probeHandlers(),
		rpc.Handlers{certs.Handler(), d.recorder.Handler(), stats.ServeExits(d.exits)},
	)
	if !d.halting {
		calls = append(calls, d.upgrade.Handler())
	}

	return cluster.Handlers{
		Calls:       calls,
		Yield:       d.host.Leases.Yield,
		Tunnel:      d.host.DataPath,
		HostAnswers: d.host.Tunnel.Answers,
		OnRecords: func(ctx context.Context, networks []string) error {
			return d.host.RecordsChanged(ctx, rpc.Peer(ctx), networks)
		},
		OnMembers: func() {
			d.members.Send()
			d.seen.Send()
			d.stood.Send()
			d.host.MembersChanged()
		},
	}
}
