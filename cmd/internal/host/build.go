package host

import (
	"context"
	"errors"
	"path/filepath"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/engine"
	"github.com/minictl/minictl/cmd/internal/host/members"
	"github.com/minictl/minictl/cmd/internal/host/network/admission"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/backends"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/datapath"
	"github.com/minictl/minictl/cmd/internal/host/network/departures"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/network/hostaccess"
	"github.com/minictl/minictl/cmd/internal/host/network/hubs"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/outside"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/network/repair"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/sysinfo"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// buildRecords builds what knows the containers, networks and addresses that exist.
func (h *Host) buildRecords() (err error) {
	cfg := &h.cfg
	h.Directory = &directory.Directory{}
	h.Containers = inventory.New(inventory.Config{
		Log:      h.log("inventory"),
		State:    cfg.State,
		Root:     cfg.Root,
		Replicas: directory.Replicas{Directory: h.Directory, Store: cfg.LocalStore.Steady(), Cluster: cfg.View},
	})
	cfg.Events.SetComposeNames(h.Containers.ComposeNames)
	h.Quorum = quorum.New(h.log("quorum"), cfg.View, cfg.LocalStore)
	h.Catalog = catalog.New(catalog.Config{State: cfg.State, LocalStore: cfg.LocalStore, Explain: h.Quorum.Explain})

	h.Admission = admission.New(admission.Config{
		Log:      h.log("vet"),
		Cluster:  cfg.View,
		Records:  cfg.Records,
		Store:    cfg.LocalStore.Store(),
		Takeover: cfg.Partitions,
		Firewall: cfg.Firewall,
		Format:   cfg.StoreFormat,
		CatchUp:  h.Catalog.Refresh,
	})
	cfg.Records = admittedRecords{cfg.Records, h} // no other package sees a worker's unchecked word

	h.Outside = outside.New(outside.Config{
		Log:        h.log("outside"),
		Store:      cfg.LocalStore.Steady(),
		Firewall:   cfg.Firewall,
		MarkerFile: filepath.Join(cfg.Root, "outside-blocked"),
	})

	h.Leases, err = leases.New(leases.Config{
		Log:        h.log("leases"),
		NodeName:   cfg.NodeName,
		State:      cfg.State,
		Networks:   h.Catalog,
		Cluster:    cfg.View,
		LocalStore: cfg.LocalStore,
		Records:    cfg.Records,
		Takeover:   cfg.Partitions,
		Containers: h.Containers,
		Explain:    h.Quorum.Explain,
		Witness:    cfg.Witness,
	})
	return err
}

// buildNetworks builds the networks, and the ports and names on them.
func (h *Host) buildNetworks() {
	cfg := &h.cfg
	h.Tunnel = datapath.NewTunnel(datapath.TunnelConfig{
		Log:     h.log("tunnel"),
		Cluster: cfg.View,
		Keys:    cfg.Encryption,
		Device:  cfg.WireGuard,
		Guard:   cfg.Firewall,
		File:    filepath.Join(cfg.ExecRoot, "paths.json"),

		Repaired: func(kind string, n int, found string) { h.Repairer.Count(kind, n, found) },
	})

	h.Networks = networks.New(networks.Config{
		Log:         h.log("networks"),
		NodeName:    cfg.NodeName,
		HostID:      h.id,
		Defaults:    cfg.Networks,
		Background:  h.background,
		Events:      cfg.Events,
		State:       cfg.State,
		Catalog:     h.Catalog,
		Leases:      h.Leases,
		Containers:  h.Containers,
		Quorum:      h.Quorum,
		Cluster:     cfg.View,
		Records:     cfg.Records,
		Store:       cfg.LocalStore.Store(),
		SteadyStore: cfg.LocalStore.Steady(),
		Recovery:    cfg.Partitions,
		Tunnel:      h.Tunnel,
		Metadata:    cfg.Firewall,
		CutOff:      h.Admission.CutOff,
		Drivers:     cfg.Drivers,
		Overlay:     cfg.Overlay,
		Plugins:     cfg.Plugins,
		Routes:      cfg.Routes,
		Addresses:   cfg.Addresses,
		IPv6Only:    cfg.IPv6Only,
		SetSysctl:   cfg.SetSysctl,
		IsSettled:   cfg.IsSettled,

		AwaitHubs: func(ctx context.Context, networkID string, want api.Hubs) ([]string, error) {
			return h.Hubs.Await(ctx, networkID, want)
		},
	})

	h.Ports = ports.New(ports.Config{
		Catalog:   h.Catalog,
		Allocator: cfg.Ports,
		IsPlugin:  h.Networks.Drivers.IsPlugin,
		Relayed:   cfg.Relayed,

		HostFirewall: cfg.HostFirewall,
	})

	h.Names = discovery.New(discovery.Config{
		Log:            h.log("discovery"),
		GatewayBridge:  cfg.Networks.GatewayBridge,
		DNS:            cfg.DNS,
		Defaults:       h.containerDefaults,
		Background:     h.background,
		Catalog:        h.Catalog,
		Containers:     h.Containers,
		Directory:      h.Directory,
		Networks:       h.Networks.Reader,
		Cluster:        cfg.View,
		Records:        cfg.Records,
		Resolver:       cfg.Resolver,
		Sandboxes:      cfg.Sandboxes,
		Balancer:       cfg.Balancer,
		WatchResolvers: cfg.WatchResolvers,
	})
}

// buildEndpoints builds what makes containers and services reachable.
func (h *Host) buildEndpoints() {
	cfg := &h.cfg
	h.Departures = departures.New(departures.Config{
		Log:        h.log("departures"),
		Containers: h.Containers,
		Directory:  h.Directory,
		Cluster:    cfg.View,
		Records:    cfg.Records,
		Store:      cfg.LocalStore.Steady(),
		Sockets:    cfg.TCP,
		File:       filepath.Join(cfg.ExecRoot, "peers.json"),
	})

	h.Announcer = announce.New(announce.Config{
		Log:         h.log("announce"),
		Background:  h.background,
		Containers:  h.Containers,
		Cluster:     cfg.View,
		Records:     cfg.Records,
		Names:       h.Names,
		Changed:     h.Departures.Changed,
		RecordKeyOf: h.Networks.Reader.RecordKeyOf,
		InConflict:  h.Leases.InConflict,
	})

	h.Ingress = ingress.New(ingress.Config{
		Log:        h.log("ingress"),
		State:      cfg.State,
		Catalog:    h.Catalog,
		Leases:     h.Leases,
		Containers: h.Containers,
		Networks:   h.Networks,
		Announcer:  h.Announcer,
		Cluster:    cfg.View,
		Records:    cfg.Records,
		Store:      cfg.LocalStore.Steady(),
		Mesh:       cfg.Mesh,
		Allocator:  cfg.Ports,
		Relayed:    cfg.Relayed,

		HiddenChanged: func() { h.DataPath.AnnounceRoutes() },
	})

	h.Backends = backends.New(backends.Config{
		Log:        h.log("backends"),
		Directory:  h.Directory,
		Containers: h.Containers,
		Announcer:  h.Announcer,
		Ingress:    h.Ingress,
		Cluster:    cfg.View,
		Records:    cfg.Records,
		Balancer:   cfg.Balancer,
		InConflict: h.Leases.InConflict,

		ServingChanged: func(c *inventory.Container) { h.Engine.Inspector.ServingChanged(c) },
		UpdateProxy:    func(ctx context.Context, networks []string) error { return h.Edge.RecordsChanged(ctx, networks) },
	})

	h.HostAccess = hostaccess.New(hostaccess.Config{
		Log:       h.log("hostaccess"),
		Store:     cfg.LocalStore.Steady(),
		Cluster:   cfg.View,
		Kernel:    cfg.HostLink,
		IsSettled: cfg.IsSettled,
		Routes:    cfg.Routes,

		ProviderNetworks: h.Networks.Routes.OwnProviderNetworks,
	})

	h.Endpoints = endpoints.New(endpoints.Config{
		Log:        h.log("endpoints"),
		SandboxDir: filepath.Join(cfg.ExecRoot, "netns"),
		Background: h.background,
		Catalog:    h.Catalog,
		Leases:     h.Leases,
		Containers: h.Containers,
		Networks:   h.Networks,
		Ports:      h.Ports,
		Names:      h.Names,
		Announcer:  h.Announcer,
		Backends:   h.Backends,
		Cluster:    cfg.View,
		Records:    cfg.Records,
		Sandboxes:  cfg.Sandboxes,
		Sockets:    cfg.TCP,
		Balancer:   cfg.Balancer,
		Outside:    h.Outside,
		HostAccess: h.HostAccess,
		Admit:      h.Admission.Admit,
	})
}

// repairNetworks implements repair.Networks.
type repairNetworks struct {
	*networks.Drivers
	*networks.Attachments
}

// buildUpkeep builds what follows the cluster and the kernel.
func (h *Host) buildUpkeep() {
	cfg := &h.cfg
	h.Reconciler = leases.NewReconciler(h.Leases, leaseHost{h})
	h.ServiceLeases = leases.NewServiceLeases(h.Leases)

	h.DataPath = datapath.New(datapath.Config{
		Log:         h.log("datapath"),
		Witness:     cfg.Witness,
		Catalog:     h.Catalog,
		Networks:    h.Networks.Attachments,
		Names:       h.Names,
		Departures:  h.Departures,
		Backends:    h.Backends,
		Ingress:     h.Ingress,
		Cluster:     cfg.View,
		Announcer:   cfg.Announcer,
		Overlay:     cfg.Overlay,
		Firewall:    cfg.Firewall,
		Tunnel:      h.Tunnel,
		Routes:      cfg.Routes,
		WatchRoutes: cfg.WatchRoutes,
		WatchLinks:  cfg.WatchLinks.With(func(netdriver.EndpointID) {}),

		RoutesChanged: h.HostAccess.Recheck,
	})

	h.Hubs = hubs.New(hubs.Config{
		Log:       h.log("hubs"),
		Store:     cfg.LocalStore.Steady(),
		Directory: h.Directory,
		Cluster:   cfg.View,
		Peers:     cfg.Peers,
		Apply:     h.DataPath.RecordsChanged,
	})

	h.Repairer = repair.New(repair.Config{
		Log:               h.log("repair"),
		Catalog:           h.Catalog,
		Containers:        h.Containers,
		Networks:          repairNetworks{h.Networks.Drivers, h.Networks.Attachments},
		Firewall:          cfg.Firewall,
		Overlay:           cfg.Overlay,
		Balancer:          cfg.Balancer,
		Resolvers:         h.Names,
		Ingress:           h.Ingress,
		UnlessTearingDown: h.Endpoints.UnlessTearingDown,
		RetryPorts:        h.Ingress.Wake,
		RecheckHostAccess: h.HostAccess.Recheck,
		WatchRules:        cfg.WatchRules,
		WatchLinks:        cfg.WatchLinks,
		WatchPolicy:       cfg.WatchPolicy,
	})
}

// buildCommands builds the back ends for containers, the cluster and the system.
func (h *Host) buildCommands() {
	cfg := &h.cfg
	h.Engine = engine.New(engine.Config{
		Log:        h.log("engine"),
		Root:       cfg.Root,
		ExecRoot:   cfg.ExecRoot,
		NodeName:   cfg.NodeName,
		Sockets:    cfg.Sockets,
		Host:       cfg.Kernel,
		Devices:    cfg.Devices,
		DefaultLog: cfg.DefaultLog,
		Defaults:   h.containerDefaults,
		Halting:    cfg.Halting,
		Background: h.background,
		Events:     cfg.Events,
		State:      cfg.State,
		Containers: h.Containers,
		Volumes:    cfg.Volumes,
		Leases:     h.Leases,
		Ports:      h.Ports,
		Catalog:    h.Catalog,
		Directory:  h.Directory,
		Names:      h.Names,
		Endpoints:  h.Endpoints,
		Runtime:    cfg.Runtime,
		Files:      cfg.Files,
		Images:     cfg.Images,
		Init:       cfg.Init,
		IsSettled:  cfg.IsSettled,
		StackLimits: func(ctx context.Context, stack string) (api.StackLimits, error) {
			policy, err := object.LocalPolicy(ctx, cfg.LocalStore.Steady(), stack)
			return policy.Limits, err
		},
		Received: h.Networks.Attachments.Received,
	})

	h.Members = members.New(members.Config{
		Witness:    cfg.Witness,
		Cluster:    cfg.View,
		LocalStore: cfg.LocalStore,
		Membership: cfg.Membership,
		Recovery:   cfg.Recovery,
		Dropped:    cfg.Dropped,
		Trust:      cfg.Trust,
		Roles:      cfg.Roles,
		Clones:     cfg.Clones,
		Encryption: cfg.Encryption,
		Events:     cfg.Events,
		Quorum:     h.Quorum,
		Leases:     h.Leases,
		Containers: h.Containers,
		Networks:   h.Networks,
		Announcer:  h.Announcer,
		Ingress:    h.Ingress,
		DataPath:   h.DataPath,
		Tunnel:     h.Tunnel,
		Lifecycle:  h.Engine.Lifecycle,
		Repairer:   h.Repairer,

		CheckCopies: cfg.CheckCopies,

		Disown:     func() error { return errors.Join(cfg.Volumes.Disown(), h.Networks.Plugins.Disown()) },
		SetLeaving: func(ctx context.Context, on bool) { cfg.Announcer.SetLeaving(ctx, on) },
		EndProxy:   func(ctx context.Context) (func(), error) { return h.Edge.Suspend(ctx) },
		WithdrawFromDNS: func(ctx context.Context) error {
			if h.WithdrawFromDNS == nil {
				return nil
			}
			return h.WithdrawFromDNS(ctx)
		},
	})

	h.System = sysinfo.New(sysinfo.Config{
		ID:         h.id,
		NodeName:   cfg.NodeName,
		Version:    cfg.Version,
		Root:       cfg.Root,
		LogDriver:  cfg.DefaultLog.Type,
		Witness:    cfg.Witness,
		Host:       cfg.Kernel,
		Devices:    cfg.Devices,
		Live:       cfg.Live,
		Runtime:    cfg.Runtime,
		Images:     cfg.Images,
		Volumes:    cfg.Volumes,
		Cluster:    cfg.View,
		LocalStore: cfg.LocalStore,
		Resolver:   cfg.Resolver,
		Containers: h.Containers,
		Networks:   h.Networks,
		Ingress:    h.Ingress,
		Repairer:   h.Repairer,
		Members:    h.Members,
		OCI:        h.Engine.Runtimes,

		ProxyWarnings: func() []string { return h.Edge.Warnings() },
		IsFastPathOn: func(ctx context.Context) bool {
			settings, _ := object.ReadSettings(ctx, cfg.LocalStore.Steady(), store.ReadLocal)
			return settings.FastPath
		},
	})
}

func (h *Host) containerDefaults() container.Defaults { return h.cfg.Live().Containers }
