package daemon

import (
	"context"
	"path/filepath"
	"sync/atomic"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/overview"
	"github.com/minictl/minictl/cmd/internal/page"
	"github.com/minictl/minictl/netdriver/guard"
)

// tellOthers is what members are told of this host, once its parts are there.
func tellOthers(root string, ready *atomic.Pointer[parts]) *overview.Teller {
	return &overview.Teller{Root: root, Engine: func() (overview.Engine, error) {
		if p := ready.Load(); p != nil {
			return containersWithInfo{p.host.Engine, p.host.System}, nil
		}
		return nil, cluster.ErrStarting
	}}
}

// newOverview asks all members, this host among them.
func (d *daemon) newOverview() *overview.Overview {
	return overview.New(overview.Config{
		Cluster: viewOf(d.host), Services: d.services, Found: d.survey.Findings, Changed: d.seen,
		Ask: func(ctx context.Context, node string) (overview.Report, error) {
			r, err := d.cluster.Stream(ctx, cluster.NodeID(node), overview.Stream, struct{}{})
			if err != nil {
				return overview.Report{}, err
			}
			return overview.Read(r)
		},
	})
}

// page shows the overview.
func (d *daemon) page(o *overview.Overview) page.Config {
	return page.Config{
		Log: d.log.With("component", "web"), Version: d.cfg.Version, Look: o.Look,
		BuiltIn: func(n network.Summary) bool {
			return n.Name == network.NetworkBridge || n.Name == network.NetworkHost || n.Name == network.NetworkNone || n.Name == d.cfg.GatewayBridge || n.Ingress
		},
	}
}

// forged counts at the ports of all bridges, those of overlays in their namespaces, what containers sent in others' names.
func forged() func() uint64 {
	var drops guard.Drops
	return func() uint64 {
		overlays, _ := filepath.Glob(filepath.Join(netnsDir, "1-*")) // the pattern is well-formed
		return drops.Count(append(overlays, "")...)
	}
}
