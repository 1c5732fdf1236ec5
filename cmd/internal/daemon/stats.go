package daemon

import (
	"context"
	"path/filepath"
	"time"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/monitor/stats"
	"github.com/minictl/minictl/cmd/internal/services/exitlog"
)

func (d *daemon) newStats() *stats.Collector {
	return &stats.Collector{
		Log:      d.log.With("component", "stats"),
		Archive:  stats.NewArchive(filepath.Join(d.cfg.DataRoot, "stats")),
		Cluster:  d.cluster.View,
		Peers:    d.cluster.Peers,
		Store:    d.cluster.LocalStore.Store(),
		Problems: d.alerts.ProblemHistory,
	}
}

// resumeStats takes over the previous daemon's readings, and leaves this one's to the next.
func (d *daemon) resumeStats() {
	file := filepath.Join(d.cfg.ExecRoot, "stats.json")
	if err := d.recorder.Resume(file); err != nil {
		d.log.Warn("the charts lack the last minutes before this start", "err", err)
	}
	d.onClose(func() error {
		if err := d.recorder.Save(file); err != nil {
			d.log.Warn("the charts will lack the last minutes", "err", err)
		}
		return nil
	})
}

func (d *daemon) openExitLog() *exitlog.Log {
	return exitlog.Open(filepath.Join(d.cfg.DataRoot, "exits"), d.host.Engine.Logs.LastLines)
}

// readOwnReport makes this host's regular report, which is also a reading for the stats.
func (d *daemon) readOwnReport(ctx context.Context, request overview.Request) (overview.Report, error) {
	request.RegularUsage = true
	report, err := overview.Call.Do(ctx, d.cluster.Peers, d.cluster.View.Self().ID, request)
	if err != nil {
		return report, err
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second) // the next reading has these requests too
	defer cancel()
	routes, err := d.edge.Counts(ctx)
	lacksRoutes := err != nil || (report.Proxy.Wanted && !report.Proxy.Running)
	d.recorder.Record(time.Now(), stats.Reading{
		Report: report, Routes: routes, LacksRoutes: lacksRoutes, OOMKills: d.host.Engine.Inspector.OOMKills,
	})
	return report, nil
}

// ownStackShares returns what each stack takes of this host. It asks no other.
func (d *daemon) ownStackShares(ctx context.Context) (map[string]overview.StackShare, error) {
	report, err := overview.Call.Do(ctx, d.cluster.Peers, d.cluster.View.Self().ID, overview.Request{Usage: true})
	return report.StackShares(), err
}
