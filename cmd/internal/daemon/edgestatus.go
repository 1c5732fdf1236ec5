package daemon

import (
	"context"
	"io"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/status"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/logs"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// edgeStatus returns the API's back end for routes and their settings.
func (d *daemon) edgeStatus() *status.Backend {
	cl := d.cluster
	return &status.Backend{
		Store: cl.LocalStore.Store(), Sealer: cl.Secrets, Quorum: viewOf(d.host), Members: cl.View.Members,
		ServiceStatuses: d.reporter().Tally, WriteProxyLogs: taskLogs(cl).WriteProxies,
		ProxyState: func(ctx context.Context, node cluster.NodeID) (supervisor.State, error) {
			return supervisor.CallState.Do(ctx, cl.Peers, node, struct{}{})
		},
	}
}

// doctorEdge is what doctor knows of routes.
type doctorEdge struct {
	*supervisor.Supervisor
	*status.Backend
}

// Settings implements survey.Edge.
func (e doctorEdge) Settings(ctx context.Context) (object.Edge, error) {
	return object.ReadEdge(ctx, e.Store, false)
}

// proxyReport tells the overview of this host's proxy.
func (d *daemon) proxyReport() overview.Proxy {
	s := d.edge.State()
	return overview.Proxy{Wanted: s.Wanted, Running: s.Running, Starting: s.Starting, Error: s.Error}
}

// hostLogs adds the proxy's log to those that managers may read here.
type hostLogs struct {
	engine *engine.Engine
	edge   *supervisor.Supervisor
}

// TaskLogs implements logs.Host.
func (h hostLogs) TaskLogs(ctx context.Context, id string, o api.LogsOptions, w io.Writer) error {
	if id != logs.Proxy {
		return h.engine.TaskLogs(ctx, id, o, w)
	}

	if id = h.edge.State().Container; id == "" {
		return nil
	}
	return h.engine.ContainerLogs(ctx, id, o, w)
}
