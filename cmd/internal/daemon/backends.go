package daemon

import (
	"log/slog"

	"github.com/minictl/minictl/cluster/feature/endpointsync"
	"github.com/minictl/minictl/cmd/internal/api/server"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/host/remote"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/sysinfo"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor/survey"
	"github.com/minictl/minictl/cmd/internal/services/imagegc"
)

// Some consumers declare one interface whose methods belong to several types. These types join them by embedding alone.
type (
	networkAPI struct {
		*networks.Networks
		*networks.Reader
		*endpoints.Endpoints // connect and disconnect
	}

	backupNetworks struct {
		*networks.Reader
		*networks.Global
	}

	systemAPI struct {
		*sysinfo.System
		*members.Members // the swarm's state
		*eventlog.Feed
	}

	containerAPI struct {
		*engine.Creator
		engine.Commands
		*engine.Editor
		*engine.Inspector
		*engine.Attacher
		*engine.Logs
	}

	crashedContainers struct {
		*engine.Lifecycle
		*engine.Logs
		*engine.Inspector
	}

	snapshotContainers struct {
		*engine.Lifecycle
		*engine.Inspector
	}

	containersWithEvents struct {
		*engine.Creator
		*engine.Lifecycle
		*engine.Editor
		*engine.Inspector
		*eventlog.Feed
	}

	containersWithInfo struct {
		*engine.Inspector
		*sysinfo.System
	}

	doctorHost struct {
		*engine.Inspector
		*networks.Reader
		*networks.Plugins
		*networks.Attachments
		*endpointsync.Replicator // the endpoints' records
	}

	diskAPI struct {
		*sysinfo.System
		*imagegc.Collector
	}

	clusterView struct {
		*members.Members
		*networks.Reader
		*quorum.Quorum
	}
)

func viewOf(h *host.Host) clusterView { return clusterView{h.Members, h.Networks.Reader, h.Quorum} }

func containersOf(h *host.Host) containersWithEvents {
	e := h.Engine
	return containersWithEvents{e.Creator, e.Lifecycle, e.Editor, e.Inspector, h.Events}
}

// apiOf returns the API's back ends that every host has, a witness too.
func apiOf(h *host.Host, startReplica engine.StartReplica, doctor *survey.Survey, proxy *remote.Proxy, log *slog.Logger) server.Config {
	e := h.Engine
	commands := engine.Commands{Lifecycle: e.Lifecycle, StartReplica: startReplica}
	return server.Config{
		Log:       log.With("component", "api"),
		Container: containerAPI{e.Creator, commands, e.Editor, e.Inspector.WithServicePorts(), e.Attacher, e.Logs},
		Exec:      e.Execs,
		Files:     e.Filesystems,
		Network:   networkAPI{h.Networks, h.Networks.Reader, h.Endpoints},
		System:    systemAPI{h.System, h.Members, h.Events},
		Cluster:   h.Members,
		Remote:    proxy,
		Doctor:    doctor,
		Explain:   h.System.Explain,
	}
}
