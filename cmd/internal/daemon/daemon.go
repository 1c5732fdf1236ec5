// Package daemon builds the real parts (containerd, the drivers, the resolver, the cluster), hands them to package
// host, and serves the API. It starts them in order and stops them in reverse.
package daemon

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"syscall"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/remote"
	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/monitor/alert"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor/survey"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/monitor/stats"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/exitlog"
	"github.com/minictl/minictl/cmd/internal/services/imagegc"
	"github.com/minictl/minictl/cmd/internal/services/inuse"
	"github.com/minictl/minictl/cmd/internal/services/rejoin"
	"github.com/minictl/minictl/cmd/internal/services/stack"
	"github.com/minictl/minictl/cmd/internal/services/stack/limits"
	"github.com/minictl/minictl/cmd/internal/transfer/backup"
	"github.com/minictl/minictl/cmd/internal/transfer/move"
	"github.com/minictl/minictl/cmd/internal/transfer/snapshot"
	"github.com/minictl/minictl/cmd/internal/upgrade"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/overlay"
	"github.com/minictl/minictl/runtime/cdi"
	"github.com/minictl/minictl/runtime/ctrd/buildkit"
	"github.com/minictl/minictl/runtime/wait"
)

// netnsDir is where plain `ip netns` looks, so that an operator sees the overlays' namespaces.
const netnsDir = "/run/netns"

// Run runs the daemon until ctx ends. Containers keep running, unless SIGPWR ends it. reload is called at every signal from hangup.
// It returns upgrade.ErrNotSwitched if another release's daemon must run instead.
func Run(ctx context.Context, cfg config.Config, log *slog.Logger, hangup <-chan os.Signal, reload func() (config.Live, error)) (err error) {
	d := &daemon{cfg: cfg, log: log, hangup: hangup, reload: reload, members: wait.NewWakeup(), seen: wait.NewWakeup()}
	ctx, done := untilHalt(ctx, d.withdrawReplicas)
	defer done()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	end := &deadline{log: log, exit: os.Exit}
	defer end.lift()
	defer context.AfterFunc(ctx, func() { end.allow(exitLimit) })()

	syscall.Umask(0o022) // with a stricter one, only root could enter a container's root directory

	lock, err := acquire(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.release()) }()
	defer forgetHalt(cfg.ExecRoot)

	if d.upgrade, err = startSwitch(ctx, cfg, log, stop); err != nil {
		return err
	}
	defer func() { err = endSwitch(ctx, d.upgrade, err) }()

	if err := sysctlRecord(cfg).Begin(); err != nil {
		return err
	}

	d.stood = wait.NewWakeup()
	d.live.Store(new(live(cfg)))
	defer func() { err = errors.Join(err, d.close()) }()

	// Containers that mount a socket need it when they are restored. Clients wait in its queue until then.
	if d.api, err = listen(cfg, log, "unix", "fd"); err != nil {
		return err
	}
	defer func() { _ = closeAll(d.api) }() // unless serve has closed them

	if err := d.build(ctx); err != nil {
		return unlessStopped(ctx, err)
	}

	// The address may be that of one of our bridges, which exist only now.
	tcp, err := listen(cfg, log, "tcp")
	if err != nil {
		return err
	}
	d.api = append(d.api, tcp...)

	go endWithHost(ctx, cfg, log)
	if err := unlessStopped(ctx, d.serve(ctx)); err != nil || !halting(ctx) {
		return err
	}

	limit := d.host.Engine.Lifecycle.HaltTime() + haltMargin
	end.allow(limit)
	if err := noteHalt(cfg.ExecRoot, limit); err != nil {
		log.Warn("tell --halt how long to wait", "err", err)
	}

	// The sender of the signal retries the containers that fail to stop.
	if err := d.host.Engine.Lifecycle.Halt(context.WithoutCancel(ctx), false); err != nil {
		log.Error("end all containers", "err", err)
	}
	return nil
}

// unlessStopped returns err, unless it only says that ctx interrupted some work: a daemon that is told to stop has not failed.
func unlessStopped(ctx context.Context, err error) error {
	if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
		return nil
	}
	return err
}

// daemon holds the built parts, and the functions that close them.
type daemon struct {
	cfg                 config.Config
	log                 *slog.Logger
	reload              func() (config.Live, error)
	hangup              <-chan os.Signal
	live                atomic.Pointer[config.Live]
	api                 []net.Listener
	upgrade             *upgrade.Switch // nil while halting
	cluster             *cluster.Cluster
	host                *host.Host
	images              *images.Images
	imageMounts         imageMounts
	builder             *buildkit.Builtin // nil with --buildkit
	devices             cdi.Registry
	appArmor            string // the profile of containers, if the kernel has AppArmor
	inUse               *inuse.Checker
	volumes             *volumes.Volumes
	mover               *move.Mover
	snapshotHost        *snapshot.Host
	snapshotCoordinator *snapshot.Coordinator

	overlay  *overlay.Driver
	fastPath atomic.Pointer[fastpath.State] // nil while it is off
	recorder stats.Recorder
	stats    *stats.Collector
	exits    *exitlog.Log
	services *control.Control
	agent    atomic.Pointer[agent.Agent]
	imageGC  *imagegc.Collector
	dropped  *rejoin.Record
	stacks   *stack.Stacks
	edge     *supervisor.Supervisor
	stopEdge func() error
	oneOffs  oneOffs
	limits   limits.Host
	survey   *survey.Survey
	alerts   *alert.Alerts
	backups  *backup.Backups
	follower overview.Follower
	proxy    *remote.Proxy
	firewall *firewall.Firewall
	resolver *dnsd.Server
	members  wait.Wakeup // a host has joined, left or failed
	seen     wait.Wakeup // the same, for the overview
	stood    wait.Wakeup // the same, for whileHost
	closer   []func() error
	// halting: containers are restored only to be stopped.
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
