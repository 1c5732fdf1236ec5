package daemon

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/docker/cli/opts"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/host/config"
)

// errNotRoot says why the daemon needs to be root.
var errNotRoot = errors.New("the daemon makes network namespaces, mounts and cgroups, which only root may: " +
	"run it as root, for example sudo minictl daemon")

// Command is `minictl daemon`.
func Command(version string) *cobra.Command {
	cfg := config.Config{Version: version}
	var validate, halts bool
	var clean cleaning
	cmd := &cobra.Command{
		Use:   "daemon [OPTIONS]",
		Short: "Run the daemon on this host",
		Long: `Run the daemon on this host. It needs no configuration: a single host is a
cluster of one, with working overlay networks. Containers keep running while the
daemon is stopped or restarted.

SIGHUP reloads the configuration file. These settings can be reloaded: debug,
log-level, labels, open-firewall, registry settings and container defaults. If
any other setting has changed, the reload applies nothing.

With --cluster-store, your own etcd, Consul or ZooKeeper holds the cluster's
state. Hosts that use the same store form a cluster without cluster init or
join.

--halt stops the running daemon and all containers. Their restart policies apply
when the daemon next starts. systemd does this at shutdown; with another init
system, set it up yourself.

--cleanup removes what a stopped daemon and its containers left in the kernel,
as a reboot would, and exits.`,
		Example: `  minictl daemon
  minictl daemon --data-root /srv/minictl --debug
  minictl daemon -H unix:///run/minictl/minictl.sock -H unix:///var/run/docker.sock
  minictl daemon --cluster-store consul://192.168.1.20:8500 --cluster-advertise eth0
  minictl daemon --validate --config-file /etc/minictl/daemon.json
  minictl daemon --cleanup --purge`,
		Args: cobra.NoArgs,

		Annotations:           map[string]string{console.TakesArguments: "", console.OwnsSignals: ""},
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			// Caught first, so that an early reload waits its turn, and a lost terminal does not interrupt --halt or --cleanup.
			hangup := make(chan os.Signal, 1)
			signal.Notify(hangup, syscall.SIGHUP)
			defer signal.Stop(hangup)

			if err := refuseClientFlags(cmd.Root().Flags()); err != nil {
				return err
			}
			if !clean.wanted && (clean.force || clean.purge) {
				return errors.New("--force and --purge go with --cleanup")
			}
			if clean.wanted && halts {
				return errors.New("--halt and --cleanup are two commands: --halt first")
			}

			if err := cfg.Load(cmd.Flags()); err != nil && validate {
				return err
			} else if err != nil {
				return refuseSettings(cmd.Context(), cfg, err)
			}

			if validate {
				if _, err := cfg.TLS.Server(); err != nil {
					return err
				}
				for _, note := range cfg.Notes {
					fmt.Fprintln(cmd.ErrOrStderr(), "WARNING: "+note)
				}
				_, err := fmt.Fprintln(cmd.ErrOrStderr(), "configuration OK")
				return err
			}

			if os.Geteuid() != 0 {
				return errNotRoot
			}

			level := new(slog.LevelVar)
			setLevel(level, cfg)

			// Signals are handled here, so that a regular shutdown is not reported as an error.
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
			defer stop()

			if clean.wanted || halts {
				leaveToClustersRelease(cfg, logger(cfg, level))
			}
			if clean.wanted {
				return clean.run(ctx, cfg, logger(cfg, level), cmd.OutOrStdout())
			}

			log := logger(cfg, level)
			if halts {
				return halt(ctx, cfg, log)
			}

			warn(log, cfg.Notes)
			if err := cfg.Proxies.Use(); err != nil {
				return err
			}
			return orClustersRelease(ctx, cfg, Run(ctx, cfg, log, hangup, reloader(cfg, log, level, cmd.Flags())))
		},
	}

	cfg.Flags(cmd.Flags())
	cmd.Flags().BoolVar(&validate, "validate", false, "check the configuration and exit")
	cmd.Flags().BoolVar(&halts, "halt", false, "stop the running daemon and all containers, as for a shutdown")
	clean.flags(cmd.Flags())
	cmd.AddCommand(newSwitchCommand(version))
	return cmd
}

// refuseClientFlags refuses flags before "daemon", which configure the client.
func refuseClientFlags(f *pflag.FlagSet) (err error) {
	f.Visit(func(flag *pflag.Flag) {
		err = fmt.Errorf("--%s in front of daemon says where a client finds one: the daemon's own flags stand behind: "+
			"see 'minictl daemon --help'", flag.Name)
	})
	return err
}

func logger(cfg config.Config, level slog.Leveler) *slog.Logger {
	o := &slog.HandlerOptions{Level: level}
	if cfg.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(os.Stderr, o))
	}
	return slog.New(slog.NewTextHandler(os.Stderr, o))
}

// warn logs what the user should know of the configuration file.
func warn(log *slog.Logger, notes []string) {
	for _, note := range notes {
		log.Warn("configuration: " + note)
	}
}

func setLevel(level *slog.LevelVar, cfg config.Config) {
	if l, err := cfg.Level(); err == nil { // Load has refused others
		level.Set(l)
	}
}

// reloader returns a function that reads the configuration again, with the original command line.
// If a setting has changed that needs a restart, it applies nothing rather than half of the new configuration.
func reloader(cfg config.Config, log *slog.Logger, level *slog.LevelVar, given *pflag.FlagSet) func() (config.Live, error) {
	now := cfg
	return func() (config.Live, error) {
		next := config.Config{Version: cfg.Version}
		flags := pflag.NewFlagSet("daemon", pflag.ContinueOnError)
		next.Flags(flags)
		if err := repeat(given, flags); err != nil {
			return live(now), err
		}

		if err := next.Load(flags); err != nil {
			return live(now), err
		}
		if fixed := now.Fixed(next); len(fixed) > 0 {
			return live(now), fmt.Errorf("%v cannot change while the daemon runs: restart it (containers go on): nothing was changed", fixed)
		}

		now = next
		warn(log, now.Notes)
		setLevel(level, now)
		return live(now), nil
	}
}

// live returns the settings that a running daemon can change.
func live(cfg config.Config) config.Live {
	return config.Live{
		Debug: cfg.Debug, Labels: cfg.Labels, Registries: cfg.Registries, Containers: cfg.Containers.Defaults, OpenPorts: cfg.Networks.OpenPorts,
	}
}

// repeat sets in to the flags that were given in from.
func repeat(from, to *pflag.FlagSet) error {
	var errs []error
	from.Visit(func(f *pflag.Flag) {
		same := to.Lookup(f.Name)
		if same == nil {
			return // not a configuration flag
		}

		if all, ok := f.Value.(*opts.MapOpts); ok {
			for k, v := range all.GetAll() {
				errs = append(errs, to.Set(f.Name, k+"="+v))
			}
			return
		}

		if list, ok := f.Value.(interface{ GetSlice() []string }); ok {
			for _, v := range list.GetSlice() {
				errs = append(errs, to.Set(f.Name, v))
			}
			return
		}
		errs = append(errs, to.Set(f.Name, f.Value.String()))
	})
	return errors.Join(errs...)
}
