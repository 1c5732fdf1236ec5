package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	sd "github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/host/network/advertise"
	"github.com/minictl/minictl/cmd/internal/host/remote"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor/survey"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
	"github.com/minictl/minictl/cmd/internal/services/rejoin"
	"github.com/minictl/minictl/cmd/internal/upgrade"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/runtime/wait"
)

// witnessFlags returns the daemon's flags that apply without containers.
func witnessFlags() []string {
	return []string{"config-file", "host", "group", "data-root", "exec-root", "pidfile", "debug", "log-level", "log-format", "node-name"}
}

// WitnessCommand is `minictl witness`.
func WitnessCommand(version string) *cobra.Command {
	cfg := config.Config{Version: version}
	var join api.ClusterJoinRequest
	all := pflag.NewFlagSet("witness", pflag.ContinueOnError)
	cmd := &cobra.Command{
		Use:   "witness [OPTIONS]",
		Short: "Run a witness, which votes in a cluster but runs no containers",
		Long: `Run a witness, which votes in a cluster but runs no containers. With a witness
on a third machine, a cluster of two managers survives the loss of either. A
witness needs port 7946 (TCP and UDP). It needs no runc, and does not change
network interfaces or the firewall.

--join and --token are needed only for the first start. To remove the witness,
run minictl cluster leave on its machine.`,
		Example: `  minictl witness --join 192.168.66.11 --token MCTL1-...
  minictl witness`,
		Args:        cobra.NoArgs,
		Annotations: map[string]string{console.OwnsSignals: ""},

		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// SIGHUP has a daemon reload its settings, and must not end a witness.
			signal.Ignore(syscall.SIGHUP)

			if err := refuseClientFlags(cmd.Root().Flags()); err != nil {
				return err
			}
			if err := cfg.Load(all); err != nil {
				return refuseSettings(cmd.Context(), cfg, err)
			}
			if cfg.ClusterStore != "" {
				return errors.New("with --cluster-store managers do not vote, so a witness has no use")
			}

			if (join.Remote == "") != (join.Token == "") {
				return errors.New("--join and --token go together: minictl cluster token, on a manager, prints both")
			}

			level := new(slog.LevelVar)
			setLevel(level, cfg)

			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT, syscall.SIGPWR) // see halt
			defer stop()
			return orClustersRelease(ctx, cfg, runWitness(ctx, cfg, join, logger(cfg, level)))
		},
	}

	cfg.Flags(all)
	for _, name := range witnessFlags() {
		cmd.Flags().AddFlag(all.Lookup(name))
	}

	cmd.Flags().StringVar(&join.Remote, "join", "", "HOST[:PORT] of any manager of the cluster")
	cmd.Flags().StringVar(&join.Token, "token", "", "join token for a manager, from minictl cluster token")
	cmd.Flags().StringVar(&join.AdvertiseAddr, "advertise-addr", "", "address or interface advertised to other hosts")
	cmd.Flags().StringVar(&join.ListenAddr, "listen-addr", "", "address or interface to listen on, if not the advertised one")
	cmd.Flags().BoolVar(&join.DialOut, "dial-out", false, "only connect outward, for a machine that other hosts cannot reach")
	return cmd
}

// runWitness runs a witness until ctx ends.
func runWitness(ctx context.Context, cfg config.Config, join api.ClusterJoinRequest, log *slog.Logger) (err error) {
	lock, err := acquire(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.release()) }()

	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	switching, err := startSwitch(ctx, cfg, log, stop)
	if err != nil {
		return err
	}
	defer func() { err = endSwitch(ctx, switching, err) }()

	members := wait.NewWakeup()
	fw := firewall.New(log) // only reads other programs' rules
	defer fw.Close()

	cl, err := cluster.Open(ctx, cluster.Config{
		Dir: filepath.Join(cfg.DataRoot, "cluster"), Name: cfg.NodeName, Version: cfg.Version, Log: log, Witness: true,
		Addresses: advertise.Host{}, Machine: marks, Earliest: version.Earliest(), Kinds: storedKinds(nil, nil), Lacking: rejoin.Lacking,
		Migrate: migrateRecords(log),
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cl.Close()) }()

	own, err := state.Open(filepath.Join(cfg.DataRoot, "state.db"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, own.Close()) }()
	if err := switching.MigrateFiles(ctx, own, cfg); err != nil {
		return err
	}

	h, err := host.New(withCluster(cl, host.Config{
		Log:      log,
		Root:     cfg.DataRoot,
		ExecRoot: cfg.ExecRoot,
		NodeName: cfg.NodeName,
		Version:  cfg.Version,
		Events:   eventlog.New(),
		State:    own,
		Witness:  true,
	}))
	if err != nil {
		return err
	}
	defer h.Close()

	look := survey.New(log.With("component", "doctor"), fw, cl.View, cl.Peers, nil, nil, nil)
	look.SetStatus(overview.New(overview.Config{Cluster: viewOf(h), DaemonDown: daemonDown(cl), Switching: switching.Notice}))
	proxy := remote.New(h.Members, cl.Peers)
	cl.Start(cluster.Handlers{OnMembers: members.Send, Calls: append(look.Handlers(), proxy.Handler(), certs.Handler(), switching.Handler())})

	if join.Remote == "" && !cl.View.Clustered() {
		return errors.New("a witness needs a cluster to vote in: give --join and --token; minictl cluster token, on a manager, prints both")
	}
	if err := h.RunWitness(ctx, join); err != nil {
		return err
	}

	return serveWitness(ctx, cfg, cl, h, look, proxy, members, switching, log)
}

func serveWitness(
	ctx context.Context, cfg config.Config, cl *cluster.Cluster, h *host.Host, look *survey.Survey, proxy *remote.Proxy,
	members wait.Wakeup, switching *upgrade.Switch, log *slog.Logger,
) error {
	backends := apiOf(h, nil, look, proxy, log)
	backends.Witness = h.Members.WitnessNotice
	backends.AwaitChanges = switching.AwaitSettled
	handler := server.New(backends)

	listeners, err := listen(cfg, log, "unix", "fd", "tcp")
	if err != nil {
		return err
	}
	listeners = append(listeners, proxy.Listener())

	if err := writePidfile(cfg.Pidfile); err != nil {
		return errors.Join(err, closeAll(listeners))
	}

	log.Info("ready", "hosts", fmt.Sprint(cfg.Hosts), "node", cfg.NodeName, "version", cfg.Version, "witness", true)
	g, gctx := errgroup.WithContext(ctx)
	for _, l := range listeners {
		g.Go(func() error { return server.Serve(gctx, backends.Log, l, handler) })
	}

	switching.Serve(switchingCluster(cl))
	runner := leadSwitch(gctx, g, newLeaderRunner(gctx, g, cl, log), cl, switching)
	if err := runLeaderLoops(gctx, g, runner, cl, h, members); err != nil {
		return errors.Join(err, closeAll(listeners))
	}

	g.Go(func() error {
		look.Run(gctx)
		return nil
	})
	g.Go(func() error { // nobody asks a witness for its warnings, but all notice when it is down
		for range wait.Every(gctx, time.Second) {
			if err := cl.LocalStore.Stopped(); err != nil {
				return fmt.Errorf("this witness can no longer vote: %w", err)
			}
		}
		return nil
	})

	notify(log, sd.SdNotifyReady)
	context.AfterFunc(gctx, func() { notifyStopping(gctx, log) })
	return errors.Join(g.Wait(), removePidfile(cfg.Pidfile))
}
