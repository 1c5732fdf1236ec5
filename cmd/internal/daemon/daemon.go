// Package daemon is where the folders meet: it builds containerd, the drivers, the resolver, the cluster, the engine and
// the API, adapts one to the other, starts them in order and stops them in reverse.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/boltfile"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/advertise"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/config"
	"github.com/minictl/minictl/cmd/internal/doctor/survey"
	"github.com/minictl/minictl/cmd/internal/engine"
	"github.com/minictl/minictl/cmd/internal/failpoint"
	"github.com/minictl/minictl/cmd/internal/feed"
	"github.com/minictl/minictl/cmd/internal/images"
	"github.com/minictl/minictl/cmd/internal/metrics"
	"github.com/minictl/minictl/cmd/internal/overview"
	"github.com/minictl/minictl/cmd/internal/page"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/cmd/internal/volumes"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/bare"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/cni"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipvlan"
	"github.com/minictl/minictl/netdriver/macvlan"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/overlay"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/netdriver/wire"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/ctrd/buildkit"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/shim/embedded"
)

// netnsDir is where plain `ip netns` looks, so that an operator sees the overlays' namespaces.
const netnsDir = "/run/netns"

// Run is the daemon's life: it returns when ctx ends and everything of the daemon is put away. Containers go on, unless it is
// a SIGPWR that ends it. reload is called at every SIGHUP.
func Run(ctx context.Context, cfg config.Config, log *slog.Logger, reload func() (engine.Live, error)) (err error) {
	ctx, done := untilHalt(ctx)
	defer done()

	lock, err := acquire(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.release()) }()

	if err := rememberSysctls(cfg.ExecRoot); err != nil {
		return err
	}

	// From here on, so that one that comes too early waits rather than ends us.
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)

	d := &daemon{cfg: cfg, log: log, reload: reload, hangup: hangup, members: newWakeup(), seen: newWakeup()}
	d.live.Store(new(live(cfg)))
	defer func() { err = errors.Join(err, d.close()) }()

	if err := d.build(ctx); err != nil {
		return err
	}

	go endWithHost(ctx, cfg, log)
	if err := d.serve(ctx); err != nil || !halting(ctx) {
		return err
	}

	// What does not end now is tried once more by who has sent the signal.
	if err := d.engine.Halt(context.WithoutCancel(ctx)); err != nil {
		log.Error("end all containers", "err", err)
	}
	return nil
}

// daemon is the built parts and how to put them away, in order of building.
type daemon struct {
	cfg      config.Config
	log      *slog.Logger
	reload   func() (engine.Live, error)
	hangup   <-chan os.Signal
	live     atomic.Pointer[engine.Live]
	cluster  *cluster.Cluster
	engine   *engine.Engine
	images   *images.Images
	volumes  *volumes.Volumes
	services *control.Control
	survey   *survey.Survey
	resolver *dnsd.Server
	members  wakeup // a host has come, gone or died
	seen     wakeup // the same, for the overview
	closer   []func() error
	// halting: containers are taken up to be ended.
	halting bool
}

func (d *daemon) onClose(fn func() error) { d.closer = append(d.closer, fn) }

func (d *daemon) close() error {
	var errs []error
	for i := len(d.closer) - 1; i >= 0; i-- {
		errs = append(errs, d.closer[i]())
	}
	return errors.Join(errs...)
}

// runtimeConfig says where this daemon's containers are.
func runtimeConfig(cfg config.Config) ctrd.Config {
	return ctrd.Config{
		Root: filepath.Join(cfg.DataRoot, "containerd"), State: filepath.Join(cfg.ExecRoot, "containerd"), SocketDir: filepath.Join(cfg.ExecRoot, "s"),
		External: cfg.Containerd, CgroupParent: cgroupParent,
	}
}

func (d *daemon) build(ctx context.Context) error {
	cfg := d.cfg
	own := runtimeConfig(cfg)
	own.Shim, own.Registries, own.CheckDatabase, own.Log = embedded.Unpack, func() image.Registries { return d.live.Load().Registries }, boltfile.Check, d.log
	rt, err := ctrd.Start(ctx, own)
	if err != nil {
		return err
	}
	d.onClose(rt.Close)

	fw := firewall.New(d.log)
	d.onClose(func() error { fw.Close(); return nil })
	look := survey.New(d.log.With("component", "doctor"), fw)

	// The cluster calls the engine about records and members, and the engine is built on the cluster: what comes before
	// the engine is there is caught up with by its Restore.
	var ready atomic.Pointer[parts]
	var caughtUp atomic.Bool
	cl, err := cluster.Open(ctx, cluster.Config{
		External: clusterStore(cfg), Step: failpoint.Hit,
		Dir: filepath.Join(cfg.DataRoot, "cluster"), Name: cfg.NodeName, Version: cfg.Version, Log: d.log,
		Addresses: advertise.Host{},
		Applied: func(ctx context.Context, networks []string) error {
			if p := ready.Load(); p != nil {
				return p.engine.Applied(ctx, networks)
			}
			return nil
		},
		Applies: caughtUp.Load,
		Yield: func(ctx context.Context, t store.Txn) (store.Revision, error) {
			if p := ready.Load(); p != nil {
				return p.engine.Leases().Yield(ctx, t)
			}
			return 0, cluster.ErrStarting
		},
		Streams: streams(&ready, tellOthers(cfg.DataRoot, &ready), look.Streams()),
		MembersChanged: func() {
			d.members.send()
			d.seen.send()
			if p := ready.Load(); p != nil {
				p.engine.MembersChanged()
			}
		},
	})
	if err != nil {
		return err
	}
	d.onClose(cl.Close)

	resolver := dnsd.NewServer(d.log)
	d.onClose(func() error { resolver.Close(); return nil })
	facts, err := hostFacts()
	if err != nil {
		d.log.Error("containers will start with --security-opt apparmor=unconfined only", "err", err)
	}

	ports := portmap.New()
	balancer := balance.New(d.log)
	d.onClose(func() error { balancer.Close(); return nil })
	wires := wire.Config{Log: d.log, Sandboxes: filepath.Join(cfg.ExecRoot, "netns")}
	happened := feed.New()
	local, err := state.Open(filepath.Join(cfg.DataRoot, "state.db"))
	if err != nil {
		return err
	}

	d.onClose(local.Close)
	d.volumes = volumes.New(volumes.Config{
		Log: d.log.With("component", "volumes"), Events: happened, State: local, Dir: filepath.Join(cfg.DataRoot, "volumes"), RootFS: rt.RootFS,
	})

	e, err := engine.New(engine.Config{
		Root:          cfg.DataRoot,
		ExecRoot:      cfg.ExecRoot,
		NodeName:      cfg.NodeName,
		GatewayBridge: cfg.GatewayBridge,
		AddressPools:  cfg.AddressPools,
		Defaults:      defaults(cfg.Networks),
		DefaultLog:    cfg.Log,
		Version:       cfg.Version,
		Live:          func() engine.Live { return *d.live.Load() },
		Halting:       d.halting,

		Log:      d.log,
		Events:   happened,
		State:    local,
		Volumes:  d.volumes,
		Runtime:  rt,
		Cluster:  cl,
		Firewall: fw,
		Mesh:     mesh.New(fw),
		Ports:    ports,
		Resolver: resolver,
		Balancer: balancer,

		Drivers: []netdriver.Driver{
			bridge.New(bridge.Config{Log: d.log, Firewall: fw, Relay: relay(cfg.Networks, ports)}),
			bare.New(netdriver.TypeHost),
			bare.New(netdriver.TypeNull),
			macvlan.New(wires),
			ipvlan.New(wires),
			cni.New(cni.Config{Log: d.log, Dir: filepath.Join(cfg.DataRoot, "cni"), Step: failpoint.Hit}),
		},
		Overlay: overlay.New(overlay.Config{Log: d.log, NetnsDir: netnsDir}),
		Plugins: remote.New(remote.Config{
			Log: d.log, Sockets: remote.SocketDir, Specs: remote.SpecDirs(), Sandboxes: filepath.Join(cfg.ExecRoot, "netns"),
		}),

		Host:           facts,
		Init:           embedded.UnpackInit,
		Sandboxes:      sandboxes{},
		Routes:         routes,
		Addresses:      addresses,
		WatchRoutes:    nl.WatchRoutes,
		WatchLinks:     nl.WatchLinks,
		WatchRules:     firewall.Watch,
		WatchResolvers: dnsd.WatchHost,
	})
	if err != nil {
		return err
	}

	d.onClose(e.Close)
	if err := e.Restore(ctx); err != nil {
		return err
	}
	if err := serveHost(cfg.HostDNS, resolver, e.HostView); err != nil {
		return err
	}

	d.images = images.New(images.Config{
		Log: d.log.With("component", "images"), Events: happened, Dir: cfg.DataRoot,
		Store: rt, Archives: rt, Registries: rt, Exchange: rt, Builder: buildkit.New(cfg.BuildKit, rt), Members: cl,
		Users: e.ImageUsers, Hosts: e.BuildHosts,
	})

	ready.Store(&parts{engine: e, images: d.images})
	e.MembersChanged() // what came in meanwhile
	caughtUp.Store(true)
	e.AnswerNames()
	rt.WarnOfEscapes()
	look.Use(cl, e)
	d.cluster, d.engine, d.survey, d.resolver = cl, e, look, resolver
	d.services = services(cl, e, d.images, d.log)
	return nil
}

// defaults are the settings of networks in the engine's words.
func defaults(n config.Networks) engine.Defaults {
	return engine.Defaults{
		Bridge: n.Bridge, Options: n.Options, Relayed: n.Proxy,
		DNS: dnsd.ResolvOptions{Servers: n.Servers, Search: n.DNSSearch, Options: n.DNSOptions},
	}
}

// relay is what leads to containers where no rule can; nil: nothing.
func relay(n config.Networks, ports *portmap.Allocator) bridge.Relay {
	if !n.Proxy {
		return nil
	}
	return ports
}

// serveHost lets the host's own programs ask for containers' names. Its identity in the resolver is no container's.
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

func (d *daemon) serve(ctx context.Context) error {
	e, o, keeper := d.engine, d.newOverview(), control.NewKeeper(d.services, d.cluster)
	people := page.New(d.page(o))
	handler := api.New(api.Config{
		Page: people, Overview: o,
		Log: d.log.With("component", "api"), Explain: e.Explain,
		Container: e, Exec: e, Files: e, Network: e, System: e, Cluster: clusterAPI{e, keeper},
		Image: d.images, Registry: d.images, Build: d.images, Volume: d.volumes,
		Service: d.services, Secret: d.services, Configs: d.services, Logs: taskLogs(d.cluster), Doctor: d.survey,
	})

	listeners, err := listen(d.cfg, d.log)
	if err != nil {
		return err
	}

	web := d.serveWeb(people)
	if web != nil {
		defer web.Close()
	}

	counts := metrics.NewCounts()
	figures, err := d.serveMetrics(o, counts)
	if err != nil {
		return errors.Join(err, closeAll(listeners))
	}
	if figures != nil {
		defer figures.Close()
	}

	if err := writePidfile(d.cfg.Pidfile); err != nil {
		return errors.Join(err, closeAll(listeners))
	}

	d.log.Info("ready", "hosts", d.cfg.Hosts, "node", d.cfg.NodeName, "version", d.cfg.Version)
	g, gctx := errgroup.WithContext(ctx)
	d.services.Events(gctx, e.Say)
	for _, l := range listeners {
		g.Go(func() error { return api.Serve(gctx, d.log.With("component", "api"), l, handler) })
	}

	g.Go(func() error {
		reloadOnHangup(gctx, d.log, d.hangup, d.reload, func(l engine.Live) { d.live.Store(&l) })
		return nil
	})

	if figures != nil {
		g.Go(func() error { return counts.Run(gctx, e) })
	}

	g.Go(func() error {
		o.Run(gctx)
		return nil
	})

	if err := lead(gctx, g, d.cluster, e, d.members, d.log); err != nil {
		return errors.Join(err, closeAll(listeners))
	}

	runTasks(gctx, g, d.cluster, e, d.images, d.volumes, taskFiles(d.cluster, d.cfg.ExecRoot), d.log)
	g.Go(func() error {
		d.survey.Run(gctx)
		return nil
	})

	g.Go(func() error { return keeper.Run(gctx) })
	notify(d.log, sd.SdNotifyReady)
	context.AfterFunc(gctx, func() {
		if halting(gctx) {
			notify(d.log, "STATUS=Ending all containers") // no limit of systemd's begins to run
			return
		}
		notify(d.log, sd.SdNotifyStopping)
	})

	err = g.Wait()
	if halting(ctx) {
		d.log.Info("ending all containers; they come back as their restart policies say")
	} else {
		d.log.Info("stopped; containers go on")
	}
	return errors.Join(err, removePidfile(d.cfg.Pidfile))
}

// serveWeb serves the read-only page on loopback. A port that is taken is worth a warning, not a daemon that won't start.
func (d *daemon) serveWeb(page http.Handler) *http.Server {
	if d.cfg.Web == "" || d.cfg.Web == "off" {
		return nil
	}
	l, err := net.Listen("tcp", d.cfg.Web)
	if err != nil {
		d.log.Warn("the web page is not served", "err", err)
		return nil
	}
	srv := &http.Server{Handler: api.WebPage(page), ReadHeaderTimeout: 10 * time.Second}
	go func() { _ = srv.Serve(l) }()
	return srv
}

// serveMetrics serves the figures where the user has asked for them; nil: nowhere.
func (d *daemon) serveMetrics(o *overview.Overview, counts *metrics.Counts) (*http.Server, error) {
	if d.cfg.Metrics == "" {
		return nil, nil
	}

	l, err := net.Listen("tcp", d.cfg.Metrics)
	if err != nil {
		return nil, fmt.Errorf("serve --metrics-addr: %w", err)
	}

	version, err := d.engine.Version(context.Background())
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}

	srv := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: metrics.Handler(metrics.Config{
		Version: d.cfg.Version, Commit: version.GitCommit, Engine: d.engine, Look: o.Look, Term: d.cluster.Term, DNS: d.resolver.Outcomes, Dropped: forged(), Counts: counts,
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
