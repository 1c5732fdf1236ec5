package daemon

import (
	"context"
	"maps"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/remote"
	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes/move"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/logs"
)

// withCluster adds the cluster's objects to cfg.
func withCluster(cl *cluster.Cluster, cfg host.Config) host.Config {
	cfg.View, cfg.Replica, cfg.Records, cfg.Announcer = cl.View, cl.Replica, cl.Endpoints, cl.Announcer
	cfg.Partitions, cfg.Membership, cfg.Recovery, cfg.Trust = cl.Partitions, cl.Membership, cl.Recovery, cl.Trust
	cfg.Roles, cfg.Encryption = cl.Roles, cl.Encryption
	return cfg
}

// newProxy lets managers reach this host's API, and this host theirs.
func (d *daemon) newProxy() *remote.Proxy {
	proxy := remote.New(d.host.Members, d.cluster.Peers)
	d.api = append(d.api, proxy.Listener())

	return proxy
}

// handlers returns how this host serves and follows the other members.
func (d *daemon) handlers() cluster.Handlers {
	reporter := &overview.Reporter{Root: d.cfg.DataRoot, Engine: containersWithInfo{d.host.Engine, d.host.System}, Paths: d.host.Members.Paths}
	streams := map[string]cluster.StreamFunc{
		images.StreamImage: d.images.ServeImage,
		images.StreamBlob:  d.images.ServeBlob,
		overview.Stream:    reporter.Serve,
		move.Stream:        d.mover.Serve,
		remote.Stream:      d.proxy.Serve,
		remote.LineStream:  d.proxy.ServeLine,
		logs.Stream:        logs.Serve(d.host.Engine),
	}
	maps.Copy(streams, d.survey.Streams())

	return cluster.Handlers{
		Streams:     streams,
		Yield:       d.host.Leases.Yield,
		Tunnel:      d.host.DataPath,
		HostAnswers: d.host.Tunnel.Answers,
		OnRecords: func(ctx context.Context, networks []string) error {
			return d.host.RecordsChanged(ctx, cluster.Caller(ctx), networks)
		},
		OnMembers: func() {
			d.members.Send()
			d.seen.Send()
			d.host.MembersChanged()
		},
	}
}
