package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store/boltfile"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
	"github.com/minictl/minictl/cmd/internal/host/network/hostfirewall"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/network/sysctls"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor/survey"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
	"github.com/minictl/minictl/cmd/internal/services/prefetch"
	"github.com/minictl/minictl/cmd/internal/services/rejoin"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/bare"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/cni"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/hostlink"
	"github.com/minictl/minictl/netdriver/ipvlan"
	"github.com/minictl/minictl/netdriver/macvlan"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/overlay"
	"github.com/minictl/minictl/netdriver/parentlink"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/netdriver/sandbox"
	"github.com/minictl/minictl/netdriver/tcpabort"
	"github.com/minictl/minictl/netdriver/wireguard"
	"github.com/minictl/minictl/runtime/cdi"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/oci"
	"github.com/minictl/minictl/runtime/shim/embedded"
)

// build starts the parts, and takes over what an earlier daemon left.
func (d *daemon) build(ctx context.Context) error {
	rt, err := d.startRuntime(ctx)
	if err != nil {
		return err
	}

	d.resumeStats()

	fw := firewall.New(d.log)
	fw.SetForwardingRecord(sysctlRecord(d.cfg))
	fw.SetMetadataAddresses(d.cfg.Networks.Metadata)
	fw.OpenHostFirewall(d.cfg.Networks.OpenPorts)
	d.firewall = fw
	d.onClose(func() error { fw.Close(); return nil })

	if err := d.openCluster(ctx); err != nil {
		return err
	}

	ports := portmap.New()
	if err := d.buildHost(ctx, rt, fw, ports); err != nil {
		return err
	}
	d.buildImages(rt)
	d.edge = d.startEdgeSupervisor(ports)
	if !d.halting {
		d.host.Edge = d.edge
		d.host.WithdrawFromDNS = d.dnsRecords().WithdrawSelf
	}

	if err := d.host.Restore(ctx); err != nil {
		return err
	}
	if err := serveHost(d.cfg.HostDNS, d.resolver, d.host.Names.HostView); err != nil {
		return err
	}
	d.imageGC = d.newImageGC(rt.ImageStore(), rt.ImageTransfers())
	d.mover = d.newMover()
	if err := d.buildSnapshots(); err != nil {
		return err
	}
	d.services = d.newServices()
	d.oneOffs = d.newOneOffs()
	d.stacks = d.newStacks()
	d.limits = d.newStackLimits()
	d.survey = survey.New(d.log.With("component", "doctor"), fw, d.cluster.View, d.cluster.Peers, d.host.Tunnel,
		doctorHost{d.host.Engine.Inspector, d.host.Networks.Reader, d.host.Networks.Plugins, d.host.Networks.Attachments, d.cluster.Endpoints},
		d.reporter())
	d.survey.SetHostFirewall(d.hostFirewall())
	d.survey.SetOffNetworks(d.host.HostAccess.Conflicts)
	d.survey.SetNames(d.host.Directory.Names)
	d.survey.SetTrial(d.newTrial(rt))
	d.survey.SetEdge(doctorEdge{d.edge, d.edgeStatus()})

	d.alerts = d.newAlerts()
	d.stats = d.newStats()
	d.exits = d.openExitLog()
	d.backups = d.newBackups()
	d.proxy = d.newProxy()
	d.cluster.Start(d.handlers())
	d.host.Names.Release()

	rt.WarnOfEscapes()
	return nil
}

// runtimeConfig says where this daemon's containers are.
func runtimeConfig(cfg config.Config) ctrd.Config {
	return ctrd.Config{
		Root:         filepath.Join(cfg.DataRoot, "containerd"),
		State:        filepath.Join(cfg.ExecRoot, "containerd"),
		SocketDir:    filepath.Join(cfg.ExecRoot, "s"),
		External:     cfg.Containerd,
		CgroupParent: cgroupParent,
	}
}

func (d *daemon) startRuntime(ctx context.Context) (*ctrd.Runtime, error) {
	cfg := runtimeConfig(d.cfg)
	cfg.Log, cfg.Shim, cfg.CheckDatabase = d.log, embedded.Unpack, boltfile.Check
	cfg.Registries = func() image.Registries { return d.live.Load().Registries }

	rt, err := ctrd.Start(ctx, cfg)
	if err == nil {
		d.onClose(rt.Close)
	}
	return rt, err
}

func (d *daemon) openCluster(ctx context.Context) (err error) {
	dir := filepath.Join(d.cfg.DataRoot, "cluster")
	d.dropped = rejoin.NewRecord(statedir.Dir(dir).Dropped())
	d.cluster, err = cluster.Open(ctx, cluster.Config{
		Log:       d.log,
		Dir:       dir,
		Name:      d.cfg.NodeName,
		Version:   d.cfg.Version,
		Earliest:  version.Earliest(),
		External:  clusterStore(d.cfg),
		Addresses: advertise.Host{},
		Machine:   marks,
		Rebooted:  lacksSandboxes(d.cfg),
		Step:      failpoint.Hit,
		Kinds:     storedKinds(nil, nil),
		Migrate:   migrateRecords(d.log),

		IsSettled: func() bool { return d.halting || d.upgrade.IsSettled() },

		Lacking: rejoin.Lacking, BeforeRejoin: d.dropped.Note,
	})
	if err == nil {
		d.onClose(d.cluster.Close)
		applyFailoverDelay(ctx, d.cluster)
	}
	return err
}

// sysctlRecord returns the record of the kernel settings that daemons have changed since boot.
func sysctlRecord(cfg config.Config) sysctls.Record {
	return sysctls.Record{ExecRoot: cfg.ExecRoot, ForwardsAll: cfg.Networks.ForwardNoDrop}
}

// sandboxDir holds the containers' network namespaces.
func sandboxDir(cfg config.Config) string { return filepath.Join(cfg.ExecRoot, "netns") }

// lacksSandboxes reports whether no daemon has made a network namespace since the host booted.
func lacksSandboxes(cfg config.Config) bool {
	_, err := os.Stat(sandboxDir(cfg))
	return errors.Is(err, fs.ErrNotExist)
}

func (d *daemon) buildHost(ctx context.Context, rt *ctrd.Runtime, fw *firewall.Firewall, ports *portmap.Allocator) (err error) {
	cfg := d.hostConfig()
	cfg.Runtime, cfg.Files, cfg.Images = rt, rt, rt.ImageStore()
	cfg.Ports = ports
	d.addNetworking(&cfg, fw)

	if cfg.Kernel, err = probeKernel(); err != nil {
		d.log.Error("containers will start with --security-opt apparmor=unconfined only", "err", err)
	}
	d.appArmor = cfg.Kernel.AppArmor
	for _, warning := range oci.MissingControllers(cfg.Kernel) {
		d.log.Warn("containers run without some of their limits", "warning", warning)
	}
	d.devices = cdi.New(d.cfg.Containers.CDISpecDirs)
	cfg.Devices = d.devices

	if cfg.State, err = state.Open(filepath.Join(cfg.Root, "state.db")); err != nil {
		return err
	}
	d.onClose(cfg.State.Close)
	if !d.halting {
		if err := d.upgrade.MigrateFiles(ctx, cfg.State, d.cfg); err != nil {
			return err
		}
	}

	fw.BypassDockerUser(!d.cfg.Networks.DockerUserRules)
	fw.ObeyHostFirewall(d.cfg.Networks.PortsObeyFirewall)

	d.inUse = d.newInUse()
	d.volumes = volumes.New(volumes.Config{
		Log:    d.log.With("component", "volumes"),
		Events: cfg.Events,
		State:  cfg.State,
		Dir:    filepath.Join(cfg.Root, "volumes"),
		RootFS: rt.RootFS,
		Needs:  d.inUse,
		RemoveEndedReplicas: func(ctx context.Context, containers []string) error {
			return d.host.Engine.Lifecycle.RemoveEndedReplicas(ctx, containers)
		},
	})
	cfg.Volumes = d.volumes

	cfg.CheckCopies = func(ctx context.Context) error { return d.snapshotCoordinator.CheckLeave(ctx, d.snapshotHost) }
	if d.host, err = host.New(cfg); err != nil {
		return err
	}
	d.onClose(func() error { return d.await("background work", func() error { d.host.Close(); return nil }) })
	return nil
}

// hostConfig translates the daemon's settings.
func (d *daemon) hostConfig() host.Config {
	cfg, n := &d.cfg, &d.cfg.Networks
	return withCluster(d.cluster, host.Config{
		Log:        d.log,
		Dropped:    d.dropped,
		Root:       cfg.DataRoot,
		ExecRoot:   cfg.ExecRoot,
		NodeName:   cfg.NodeName,
		Version:    cfg.Version,
		Networks:   networks.Defaults{Bridge: n.Bridge, Options: n.Options, AddressPools: cfg.AddressPools, GatewayBridge: cfg.GatewayBridge},
		DNS:        dnsd.ResolvOptions{Servers: n.Servers, Search: n.DNSSearch, Options: n.DNSOptions},
		Relayed:    n.Proxy,
		DefaultLog: cfg.Log,
		Live:       func() config.Live { return *d.live.Load() },
		Sockets:    socketPaths(d.api),
		Halting:    d.halting,
		IsSettled:  func() bool { return d.halting || d.upgrade.IsSettled() },
		Events:     eventlog.New(),
		Init:       embedded.UnpackInit,
	})
}

func (d *daemon) hostFirewall() hostfirewall.Checker {
	return hostfirewall.Checker{Firewall: d.firewall, Obeyed: d.cfg.Networks.PortsObeyFirewall}
}

// addNetworking builds the resolver, the drivers and the other parts that work on the kernel's network.
func (d *daemon) addNetworking(cfg *host.Config, fw *firewall.Firewall) {
	d.resolver = dnsd.NewServer(d.log)
	d.onClose(func() error { d.resolver.Close(); return nil })
	balancer := balance.New()
	d.onClose(func() error { balancer.Close(); return nil })

	cfg.Resolver, cfg.Balancer = d.resolver, balancer
	cfg.TCP = tcpabort.Kernel{}
	cfg.Firewall, cfg.Mesh = fw, mesh.New(fw)
	cfg.HostFirewall = d.hostFirewall()
	cfg.Sandboxes, cfg.SetSysctl = sandboxes{}, sandboxes{}.SetSysctl

	dir := sandboxDir(d.cfg)
	wires := parentlink.Config{Log: d.log, Sandboxes: dir}
	cfg.Drivers = []netdriver.Driver{
		bridge.New(bridge.Config{Log: d.log, Firewall: fw, Relay: relay(d.cfg.Networks, cfg.Ports)}),
		bare.New(netdriver.TypeHost),
		bare.New(netdriver.TypeNull),
		macvlan.New(wires),
		ipvlan.New(wires),
		cni.New(cni.Config{Log: d.log, Dir: filepath.Join(cfg.Root, "cni"), Step: failpoint.Hit, Barred: d.barPlugins}),
	}

	// The directory stays shared until --cleanup. Unmounting it with the last overlay would race with every other use.
	if err := sandbox.ShareDir(netnsDir); err != nil {
		d.log.Warn("prepare the directory of network namespaces", "err", err)
	}
	d.overlay = overlay.New(overlay.Config{Log: d.log, NetnsDir: netnsDir})
	cfg.Overlay = d.overlay
	hostLink := hostlink.New(hostlink.Config{Firewall: fw, Namespace: d.overlay.Namespace})
	cfg.HostLink = hostLink
	cfg.WireGuard = wireGuard(d.cfg, d.log)
	cfg.Plugins = remote.New(remote.Config{Log: d.log, Sockets: remote.SocketDir, Specs: remote.SpecDirs(), Sandboxes: dir, Barred: d.barPlugins})

	cfg.Routes, cfg.Addresses = routedPrefixes, interfaceAddresses
	cfg.IPv6Only = advertise.IPv6Only
	cfg.WatchRoutes, cfg.WatchLinks, cfg.WatchPolicy = hostLink.WatchRoutes, d.watchLinks, nl.WatchRules
	cfg.WatchRules, cfg.WatchResolvers = firewall.Watch, dnsd.WatchHost
}

// watchLinks implements repair.LinkWatch. It must not be called before the host is built.
func (d *daemon) watchLinks(ctx context.Context, changed func(), lost func(netdriver.EndpointID)) error {
	return sandbox.WatchLinks(ctx, d.host.Ingress.IsChanging, changed, lost)
}

// wireGuard returns this daemon's WireGuard device, whether or not it exists.
func wireGuard(cfg config.Config, log *slog.Logger) *wireguard.Device {
	return wireguard.New(wireguard.Config{
		Log:      log,
		NetnsDir: netnsDir,
		RunDir:   filepath.Join(cfg.ExecRoot, "wireguard"),
		StateDir: filepath.Join(cfg.DataRoot, "wireguard"),
	})
}

func (d *daemon) buildImages(rt *ctrd.Runtime) {
	local := rt.ImageStore()
	d.images = images.New(images.Config{
		Log:        d.log.With("component", "images"),
		Events:     d.host.Events,
		Dir:        d.cfg.DataRoot,
		Store:      local,
		Archives:   local,
		Uploads:    local,
		Registries: rt.ImageTransfers(),
		Exchange:   rt.ImageTransfers(),
		Builder:    d.newBuilder(rt),
		Members:    d.cluster.View,
		Peers:      d.cluster.Peers,
		Users:      d.host.Containers.ImageUsers,
		Needs:      d.inUse,
		Assigned: func(ctx context.Context, node string, fresh bool) ([]string, error) {
			refs, err := prefetch.Assigned(ctx, d.cluster.LocalStore.Store(), node, fresh)
			return slices.Concat(refs, d.mover.ImagesFor(ctx, node), d.oneOffs.manager.ImagesFor(node)), err
		},
		Hosts: d.host.Names.BuildHosts,
	})
	local.DateAfter(d.images.LastDate)
	d.imageMounts = imageMounts{Store: local, images: images.ForServices{Images: d.images}}
}

// relay returns the proxy for connections that no rule can forward, or nil if it is disabled.
func relay(n config.Networks, ports *portmap.Allocator) bridge.Relay {
	if !n.Proxy {
		return nil
	}
	return ports
}

// serveHost lets the host's own programs resolve containers' names.
func serveHost(at string, resolver *dnsd.Server, view func() dnsd.View) error {
	if at == "" {
		return nil
	}
	udp, err := net.ListenPacket("udp", at)
	if err != nil {
		return fmt.Errorf("--host-dns %s: %w", at, err)
	}
	tcp, err := net.Listen("tcp", at)
	if err != nil {
		return errors.Join(fmt.Errorf("--host-dns %s: %w", at, err), udp.Close())
	}
	resolver.Add("the host", udp, tcp, view)
	return nil
}
