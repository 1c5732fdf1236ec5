package daemon

import (
	"context"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/edge/status"
	"github.com/minictl/minictl/cmd/internal/services/probe"
)

// hostProber returns the sender of requests to this host's replicas.
func (d *daemon) hostProber() probe.Host {
	return probe.Host{Inspect: d.host.Engine.Inspector.ContainerInspect, EdgeAddress: d.host.Endpoints.EdgeAddress}
}

// probeHandlers returns the calls with which managers try this host's replicas, proxy and published ports.
func (d *daemon) probeHandlers() rpc.Handlers {
	self := func() cluster.Node { return d.cluster.View.Self() }
	return append(status.ProbeHandlers(self), probe.Call.Handle(d.hostProber().Probe))
}

// clusterProber returns the sender of requests to the replicas on all hosts.
func clusterProber(cl *cluster.Cluster) probe.Cluster {
	return probe.Cluster{
		FailingVisitors: func(ctx context.Context) map[string]bool {
			return status.FailingVisitors(ctx, cl.Peers, cl.View.Members())
		},
		Store: cl.LocalStore.Store(),
		Ask: func(ctx context.Context, nodeID string, request probe.Request) (probe.Response, error) {
			if !cluster.StateOf(cl.View.Members(), nodeID).Alive() {
				return probe.Response{}, apierror.Conflict("host %s is down", nodeID)
			}
			return probe.Call.Do(ctx, cl.Peers, cluster.NodeID(nodeID), request)
		},
	}
}
