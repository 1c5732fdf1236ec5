package verdict

import (
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ClosedPortTimeout is how long a verdict waits once a host has reported a new port as closed. By then the other hosts have reported
// too, and a host whose report was from an earlier attempt has tried again.
const ClosedPortTimeout = 10 * time.Second

// closedNewPorts returns the live hosts' reports about the target's new ports.
func (e *evaluation) closedNewPorts() (reports []api.ClosedPort) {
	for _, report := range e.cluster.ClosedPorts {
		isNew := report.Service == e.service.Spec.Name && slices.Contains(e.target.NewPorts, report.Port)
		if isNew && e.cluster.nodeState(report.NodeID) == swarm.NodeStateReady {
			reports = append(reports, report)
		}
	}
	return reports
}

// awaitsPortReports reports whether a new port is closed on some host, and it is too early to judge that.
func (e *evaluation) awaitsPortReports() bool {
	since := e.history.PortClosedSince
	return !since.IsZero() && e.cluster.Now.Sub(since) < ClosedPortTimeout
}

// portFailure explains the first new port that is open on no live host, or returns "".
func (e *evaluation) portFailure() string {
	if e.awaitsPortReports() {
		return ""
	}

	hostnames := map[string]string{}
	for _, node := range e.cluster.Nodes {
		if node.Status.State == swarm.NodeStateReady && !slices.Contains(e.cluster.Witnesses, node.ID) {
			hostnames[node.ID] = node.Description.Hostname
		}
	}

	closedOn := map[string]map[string]bool{} // node IDs by port
	for _, report := range e.closedNewPorts() {
		if closedOn[report.Port] == nil {
			closedOn[report.Port] = map[string]bool{}
		}
		closedOn[report.Port][report.NodeID] = true
		if len(closedOn[report.Port]) == len(hostnames) {
			return fmt.Sprintf("port %s is open on no host (%s: %s); free the port, or publish another port, and deploy again",
				report.Port, hostnames[report.NodeID], report.Why)
		}
	}
	return ""
}
