package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cmd/internal/api/server"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/monitor/metrics"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/monitor/webui"
	"github.com/minictl/minictl/cmd/internal/services/control"
)

func (d *daemon) serve(ctx context.Context) error {
	h, o := d.host, d.newOverview()
	d.survey.SetStatus(o)
	partitionMerger := control.NewPartitionMerger(d.services, append(kinds.Base(), storedKinds(d.services, d.stacks)...), d.cluster.Partitions)
	pageWithLogin := d.page(o)
	pageWithLogin.HasLogin = true

	handler := d.newAPI(o, webui.New(pageWithLogin), partitionMerger)

	web := d.serveWeb(webui.New(d.page(o)))
	if web != nil {
		defer web.Close()
	}

	counts := metrics.NewCounts(d.reporter())
	figures, err := d.serveMetrics(o, counts)
	if err != nil {
		return err
	}
	if figures != nil {
		defer figures.Close()
	}

	if err := writePidfile(d.cfg.Pidfile); err != nil {
		return err
	}

	d.cluster.Announcer.SetLabels(d.cfg.Labels)
	d.log.Info("ready", "hosts", d.cfg.Hosts, "node", d.cfg.NodeName, "version", d.cfg.Version)
	g, gctx := errgroup.WithContext(ctx)
	d.services.Events(gctx, d.cluster.LocalStore.Kinds(), h.Members.PublishEvent)
	for _, l := range d.api {
		g.Go(func() error {
			h.Engine.Lifecycle.AwaitBoot(gctx)
			return server.Serve(gctx, d.log.With("component", "api"), l, handler)
		})
	}

	g.Go(func() error {
		reloadOnHangup(gctx, d.log, d.hangup, d.reload, func(l config.Live) {
			d.live.Store(&l)
			d.cluster.Announcer.SetLabels(l.Labels)
			d.devices.Refresh()
			d.firewall.OpenHostFirewall(l.OpenPorts)
		})
		return nil
	})
	g.Go(func() error {
		d.devices.Follow(gctx, d.cluster.Announcer.SetDevices)
		return nil
	})

	if figures != nil {
		g.Go(func() error {
			counts.Run(gctx, containersOf(h))
			return nil
		})
	}

	g.Go(func() error {
		o.Run(gctx)
		return nil
	})
	g.Go(func() error {
		d.survey.Run(gctx)
		return nil
	})
	g.Go(func() error { return d.followFastPath(gctx) })
	g.Go(func() error {
		<-gctx.Done()
		return d.stopEdge() // before a halt ends the proxy
	})

	runner := leadSwitch(gctx, g, newLeaderRunner(gctx, g, d.cluster, d.log), d.cluster, d.upgrade)
	if err := runLeaderLoops(gctx, g, runner, d.cluster, h, d.members); err != nil {
		return err
	}
	g.Go(func() error {
		d.runApplicationLoops(gctx, runner.IsLeader)
		return nil
	})
	g.Go(func() error {
		select {
		case <-d.upgrade.Settled():
			d.runSettled(gctx, g, o, partitionMerger)
		case <-gctx.Done():
		}
		return nil
	})

	g.Go(func() error {
		h.Engine.Lifecycle.AwaitBoot(gctx)
		d.upgrade.Serve(switchingCluster(d.cluster))
		freeStartupGarbage(gctx)
		return nil
	})
	notify(d.log, sd.SdNotifyReady)
	context.AfterFunc(gctx, func() { notifyStopping(gctx, d.log) })

	<-gctx.Done()
	err = d.await("commands and tasks", g.Wait)
	if halting(ctx) {
		d.log.Info("ending all containers; they come back as their restart policies say")
	} else {
		d.log.Info("stopped; containers go on")
	}
	return errors.Join(err, removePidfile(d.cfg.Pidfile))
}

// runSettled starts the work that acts on the store's records or changes this host's data, which must wait during an upgrade.
func (d *daemon) runSettled(ctx context.Context, g *errgroup.Group, o *overview.Overview, partitionMerger *control.PartitionMerger) {
	d.host.HostAccess.Recheck()
	d.runTasks(ctx, g)
	d.runAlerts(ctx, g, o)
	g.Go(func() error {
		d.stats.Run(ctx)
		return nil
	})
	g.Go(func() error { return d.imageGC.Run(ctx) })
	g.Go(func() error {
		d.imageGC.RunReclaimer(ctx)
		return nil
	})
	g.Go(func() error {
		d.fillBallast(ctx)
		return nil
	})
	g.Go(func() error {
		d.oneOffs.host.Run(ctx)
		return nil
	})
	g.Go(func() error { return d.limits.Follow(ctx) })
	g.Go(func() error { return d.keepSpareImages(ctx) })
	g.Go(func() error { return partitionMerger.Run(ctx) })
	g.Go(func() error {
		d.dropped.Run(ctx, d.cluster.LocalStore.Store(), d.cluster.View.Epoch)
		return nil
	})
	g.Go(func() error { return d.mover.Run(ctx) })
	g.Go(func() error { return d.snapshotHost.CollectGarbage(ctx) })
	g.Go(func() error { return d.snapshotHost.KeepRoom(ctx) })
}

func (d *daemon) newAPI(o *overview.Overview, webPage http.Handler, partitionMerger *control.PartitionMerger) http.Handler {
	backends := apiOf(d.host, d.startReplica, d.survey, d.proxy, d.log)
	backends.Page, backends.Overview, backends.Cluster = webPage, o, clusterAPI{d.host.Members, partitionMerger}
	backends.Image, backends.Registry, backends.Build = d.images, d.images, d.images
	backends.Volume = d.volumes.Commands
	if d.builder != nil {
		backends.Builder = d.builder
	}
	backends.Transfer = transferAPI{d.volumes.Commands, d.volumes.ProjectFiles, d.mover, d.snapshotHost, d.newRebalancePlanner(o)}
	backends.Copies, backends.Stacks, backends.DeployImages = d.snapshotCoordinator, d.stacks, d.images
	services := d.stacks.Direct()
	backends.Service, backends.Secret, backends.Configs, backends.Logs = services, services, services, taskLogs(d.cluster)
	backends.Contents, backends.OneOff, backends.Edge = services, d.oneOffs.manager, d.edgeStatus()
	backends.AwaitServiceTurn = services.AwaitTurn
	backends.DNS = d.dnsRecords()
	backends.Alerts = d.alerts
	backends.Backups = d.backups
	backends.Stats = d.stats
	backends.Disk = diskAPI{d.host.System, d.imageGC}
	backends.HasQuorum = func() bool { return !d.cluster.View.Clustered() || d.cluster.LocalStore.LeaderExpected() }
	backends.AwaitChanges = d.upgrade.AwaitSettled
	return server.New(backends)
}

// serveWeb serves the read-only page on loopback. If its port is taken, the daemon warns and starts anyway.
func (d *daemon) serveWeb(page http.Handler) *http.Server {
	if d.cfg.Web == "" || d.cfg.Web == "off" {
		return nil
	}
	l, err := net.Listen("tcp", d.cfg.Web)
	if err != nil {
		d.log.Warn("the web page is not served", "err", err)
		return nil
	}
	srv := &http.Server{Handler: server.WebPage(page), ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = srv.Serve(l) }()
	return srv
}

// serveMetrics serves --metrics-addr. It returns nil if that is not set.
func (d *daemon) serveMetrics(o *overview.Overview, counts *metrics.Counts) (*http.Server, error) {
	if d.cfg.Metrics == "" {
		return nil, nil
	}

	l, err := net.Listen("tcp", d.cfg.Metrics)
	if err != nil {
		return nil, fmt.Errorf("serve --metrics-addr: %w", err)
	}

	version, err := d.host.System.Version(context.Background())
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}

	srv := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: metrics.Handler(metrics.Config{
		Version:       d.cfg.Version,
		Commit:        version.GitCommit,
		Engine:        d.host.System,
		Look:          o.Look,
		Term:          d.cluster.LocalStore.Term,
		DNS:           d.resolver.Outcomes,
		Dropped:       forged(),
		Counts:        counts,
		FirewallDrops: d.firewall.Drops,
		RecordAges:    d.cluster.Endpoints.Ages,
		Requests:      d.edge.Counts,
		Stacks:        d.ownStackShares,
	})}
	go func() { _ = srv.Serve(l) }()
	return srv, nil
}

func writePidfile(path string) error {
	if path == "" {
		return nil
	}
	return os.WriteFile(path, fmt.Appendf(nil, "%d\n", os.Getpid()), 0o644)
}

func removePidfile(path string) error {
	if path == "" {
		return nil
	}
	return os.Remove(path)
}
