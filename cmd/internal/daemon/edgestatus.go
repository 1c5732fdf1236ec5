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

// edgeStatus returns the API's back end for the edge: the reverse proxies on all hosts, their routes and their settings.
func (d *daemon) edgeStatus() *status.Backend {
	cl := d.cluster
	prober := clusterProber(cl)
	prober.FailingVisitors = nil // doctor has those from the status
	return &status.Backend{
		Store:           cl.LocalStore.Store(),
		Sealer:          cl.Secrets,
		Quorum:          viewOf(d.host),
		Peers:           cl.Peers,
		ProbeReplicas:   prober.Probe,
		Members:         cl.View.Members,
		ServiceStatuses: d.reporter().Tally,
		WriteProxyLogs:  taskLogs(cl).WriteProxies,
		ProxyState: func(ctx context.Context, node cluster.NodeID) (supervisor.State, error) {
			return supervisor.CallState.Do(ctx, cl.Peers, node, struct{}{})
		},
	}
}

// doctorEdge implements survey.Edge. It gives `minictl doctor` the state of this host's proxy and the cluster's routes.
type doctorEdge struct {
	*supervisor.Supervisor
	*status.Backend
}

// Settings implements survey.Edge.
func (e doctorEdge) Settings(ctx context.Context) (object.Edge, error) {
	return object.ReadEdge(ctx, e.Store, false)
}

// proxyReport returns the state of this host's proxy for the cluster overview.
func (d *daemon) proxyReport() overview.Proxy {
	s := d.edge.State()
	return overview.Proxy{Wanted: s.Wanted, Running: s.Running, Starting: s.Starting, Error: s.Error}
}

// hostLogs serves the logs that managers may read on this host: the logs of its tasks, and the log of its proxy.
type hostLogs struct {
	containers *engine.Logs
	edge       *supervisor.Supervisor
}

// TaskLogs implements logs.Host. The special ID logs.Proxy selects the proxy's log.
func (h hostLogs) TaskLogs(ctx context.Context, id string, o api.LogsOptions, w io.Writer) error {
	if id != logs.Proxy {
		return h.containers.TaskLogs(ctx, id, o, w)
	}

	containerID := h.edge.State().Container
	if containerID == "" {
		return nil // no proxy is running
	}
	return h.containers.ContainerLogs(ctx, containerID, o, w)
}
