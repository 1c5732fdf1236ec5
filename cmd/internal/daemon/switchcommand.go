package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/closingports"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/upgrade"
	"github.com/minictl/minictl/runtime/wait"
)

// switchCommand is one run of `minictl daemon switch`.
type switchCommand struct {
	cfg         config.Config
	daemonFlags *pflag.FlagSet // of cfg

	order               upgrade.Order
	at                  string
	encrypt             bool
	yes, dryRun, cancel bool
	openFirewall        closingports.Choice
	opensPorts          bool // the user's answer
}

func newSwitchCommand(version string) *cobra.Command {
	s := &switchCommand{cfg: config.Config{Version: version}, daemonFlags: pflag.NewFlagSet("daemon", pflag.ContinueOnError)}
	cmd := &cobra.Command{
		Use:   "switch [OPTIONS]",
		Short: "Switch this host to the installed release, together with the others",
		Long: `Switch this host to the installed release, together with the others. This is
minictl cluster upgrade by hand, and needs no ssh. Containers keep running.

A host on which a release with another protocol was installed goes on with the
cluster's release until you switch. The command tries the migrations on a copy
of this host's data, prints what will change, and restarts the daemon. All hosts
must do so within 30 seconds: run it on all at once, or give each the same --at.
If no healthy cluster forms, all go back by themselves.

A host that has missed its cluster's switch needs the command only on itself.`,
		Example: `  minictl daemon switch --dry-run
  minictl daemon switch --at 14:30
  minictl daemon switch --yes --without host3`,
		Args: cobra.NoArgs,

		Annotations:           map[string]string{console.TakesArguments: ""},
		DisableFlagsInUseLine: true,
		RunE:                  s.withConfig(s.run),
	}

	s.cfg.Flags(s.daemonFlags)
	for _, name := range []string{"config-file", "data-root", "exec-root"} {
		cmd.PersistentFlags().AddFlag(s.daemonFlags.Lookup(name))
	}
	shared := cmd.PersistentFlags()
	shared.StringVar(&s.at, "at", "", "when to restart the daemon: a `time` such as 14:30 or 2027-03-01T14:30:00Z, or a delay such as 5m")
	shared.DurationVar(&s.order.Timeout, "timeout", 5*time.Minute, "time to wait for a healthy cluster before going back")
	shared.StringSliceVar(&s.order.Without, "without", nil, "do not wait for this `host`, whose daemon is down")
	shared.BoolVar(&s.encrypt, "encrypt", true, "encrypt a cluster that has public addresses; false, on every manager, allows plain text there")
	cmd.Flags().BoolVarP(&s.yes, "yes", "y", false, "do not ask")
	cmd.Flags().BoolVar(&s.dryRun, "dry-run", false, "try the migrations and print the plan, and change nothing")
	cmd.Flags().BoolVar(&s.cancel, "cancel", false, "take back a switch whose time has not come")
	s.openFirewall.AddFlag(cmd.Flags())
	for _, name := range []string{"dry-run", "at", "without"} {
		cmd.MarkFlagsMutuallyExclusive("cancel", name)
	}

	// The steps that `cluster upgrade`, `adopt` and the packages' scripts call.
	cmd.AddCommand(
		&cobra.Command{Use: "try", Hidden: true, Args: cobra.NoArgs, RunE: s.withConfig(s.printTrial)},
		&cobra.Command{Use: "arm UNIT", Hidden: true, Args: cobra.ExactArgs(1), RunE: s.withConfig(s.armUnit)},
		&cobra.Command{Use: "open-ports", Hidden: true, Args: cobra.NoArgs, RunE: s.withConfig(s.openGivenPorts)},
		&cobra.Command{Use: "status", Hidden: true, Args: cobra.NoArgs, RunE: s.withConfig(s.printStatus)},
		&cobra.Command{Use: "pending", Hidden: true, Args: cobra.NoArgs, RunE: s.withConfig(s.sayIfPending)},
	)
	return cmd
}

// withConfig adapts a step to cobra. It loads the settings of the host's daemon, including the flags that the daemon runs with.
func (s *switchCommand) withConfig(step func(context.Context, *console.Console, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) (err error) {
		if err := refuseClientFlags(cmd.Root().Flags()); err != nil {
			return err
		}
		s.order.AllowPlainText = !s.encrypt
		s.order.At = time.Now()
		if cmd.Flags().Changed("at") {
			if s.order.At, err = parseMoment(s.at, s.order.At); err != nil {
				return err
			}
		}
		if s.order.Timeout <= 0 {
			return fmt.Errorf("invalid --timeout %s: want a time such as 5m", s.order.Timeout)
		}
		if os.Geteuid() != 0 {
			return errors.New("only root may switch a host: run sudo minictl daemon switch")
		}

		s.daemonFlags.ParseErrorsAllowlist.UnknownFlags = true // such as a witness's --join
		if err := s.daemonFlags.Parse(s.runningDaemonsArgs()); err != nil {
			return fmt.Errorf("read the flags of the running daemon: %w", err)
		}
		if err := s.cfg.Load(s.daemonFlags); err != nil {
			return err
		}
		if _, err := os.Stat(s.cfg.DataRoot); err != nil && cmd.Flags().Changed("data-root") {
			return fmt.Errorf("invalid --data-root: %w", err)
		}
		return step(cmd.Context(), console.New(os.Stdin, cmd.OutOrStdout(), cmd.ErrOrStderr()), args)
	}
}

// runningDaemon returns the pid of the host's daemon, or "".
func (s *switchCommand) runningDaemon() string {
	text, _ := os.ReadFile(filepath.Join(s.cfg.ExecRoot, lockName)) // there is none before a daemon's first start
	pid := strings.TrimSpace(string(text))
	if args := commandLineOf(pid); !slices.Contains(args, "daemon") && !slices.Contains(args, "witness") {
		return ""
	}
	return pid
}

func (s *switchCommand) runningDaemonsArgs() []string { return commandLineOf(s.runningDaemon()) }

func commandLineOf(pid string) []string {
	text, err := os.ReadFile("/proc/" + pid + "/cmdline")
	if pid == "" || err != nil {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(text), "\x00"), "\x00")[1:]
}

// runningUnit returns the unit in which systemd runs the host's daemon, or "".
func (s *switchCommand) runningUnit(ctx context.Context) string {
	pid := s.runningDaemon()
	for _, unit := range []string{"minictl", "minictl-witness"} {
		printed, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=MainPID", unit).Output() // a host may lack systemd
		if pid != "" && strings.TrimSpace(string(printed)) == "MainPID="+pid {
			return unit
		}
	}
	return ""
}

// parseMoment reads --at.
func parseMoment(text string, now time.Time) (time.Time, error) {
	delay, err := time.ParseDuration(text)
	moment := now.Add(delay)
	if err != nil {
		moment, err = time.Parse(time.RFC3339, text)
	}
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if err != nil {
			moment, err = time.ParseInLocation(time.DateOnly+" "+layout, now.Format(time.DateOnly)+" "+text, now.Location())
		}
	}
	switch {
	case err != nil:
		return moment, fmt.Errorf("invalid --at %q: use a time such as 14:30 or 2027-03-01T14:30:00Z, or a delay such as 5m", text)
	case moment.Before(now):
		return moment, fmt.Errorf("--at %s has passed: this host's clock shows %s", text, now.Format(time.RFC3339))
	}
	return moment, nil
}

func (s *switchCommand) run(ctx context.Context, c *console.Console, _ []string) error {
	host := installation(s.cfg)
	status, err := host.Status()
	if err != nil {
		return err
	}
	if s.cancel {
		return cancelSwitch(c, host, status)
	}

	if err := host.CheckWithout(s.order.Without); err != nil {
		return err
	}
	trial, err := host.Try(ctx, s.cfg, s.order)
	if err != nil {
		return err
	}
	if !trial.Needed {
		c.Say("This host needs no switch: its data suits minictl " + s.cfg.Version + ". If its daemon runs another version, restart it.")
		return nil
	}

	s.order.Unit = s.runningUnit(ctx)
	if s.order.Unit == "" && s.at != "" {
		return errors.New("--at needs a daemon that systemd runs: leave it out, and restart the daemon yourself at that time")
	}
	if yes, err := s.confirm(ctx, c, status, trial); !yes {
		return err
	}
	if s.opensPorts {
		if err := s.openPorts(ctx, trial.ClosingPorts); err != nil {
			return fmt.Errorf("this host has not switched, because its firewall could not be opened: %w", err)
		}
	}
	if s.at != "" && time.Since(s.order.At) > upgrade.Together {
		return fmt.Errorf("this host has not switched, because --at %s has passed meanwhile", s.at)
	}
	if err := host.Arm(s.order); err != nil {
		return err
	}

	if s.order.Unit == "" {
		c.Say("The next start of this host's daemon switches.")
		if !status.Alone {
			c.Say(fmt.Sprintf("Restart the daemons of all hosts within %s.", upgrade.Together))
		}
		return nil
	}
	c.Say(fmt.Sprintf("Switching at %s. This goes on if you log out.", s.order.At.Format("15:04:05 MST")))
	return s.awaitOutcome(ctx, c)
}

func cancelSwitch(c *console.Console, host upgrade.Host, status api.SwitchStatus) error {
	if status.State == api.SwitchWaiting || status.State == api.SwitchDone {
		c.Say("No switch is planned on this host.")
		return nil
	}
	if err := host.Cancel(); err != nil {
		return err
	}

	c.Say("Cancelled this host's switch at " + status.When() + ".")
	if !status.Alone {
		c.Say("Cancel it on the other hosts too, or they will try it and go back.")
	}
	return nil
}

func (s *switchCommand) confirm(ctx context.Context, c *console.Console, status api.SwitchStatus, trial api.SwitchTrial) (bool, error) {
	c.Say("Plan for minictl " + s.cfg.Version + ":")
	if status.State == api.SwitchArmed {
		c.Say("  - cancel the switch at " + status.When())
	}
	if status.Alone {
		c.Say("  - restart the daemon")
	} else {
		c.Say("  - restart this host's daemon together with those of all other hosts")
	}
	newCopies := api.DescribeNewCopies(trial.NewCopies, map[string]map[string]int64{trial.Host: trial.DataSizes})
	for _, change := range slices.Concat(trial.HostChanges, trial.ClusterChanges, newCopies) {
		c.Say("  - " + console.Printable(change))
	}
	closingports.Show(c, trial.ClosingPorts)

	if s.dryRun {
		c.Say("This was a dry run: nothing was changed.")
		return false, nil
	}
	var err error
	if s.opensPorts, err = s.openFirewall.Ask(ctx, c, trial.ClosingPorts); err != nil {
		return false, err
	}
	if !s.yes && !c.CanAsk() {
		return false, errors.New("nothing was changed: add --yes to switch without a terminal")
	}
	yes, err := c.Confirm(ctx, s.yes, "Once the switch has succeeded, there is no way back but a backup.")
	if err == nil && !yes {
		err = errors.New("nothing was changed")
	}
	return yes, err
}

// awaitOutcome returns nil once the switch has succeeded.
func (s *switchCommand) awaitOutcome(ctx context.Context, c *console.Console) error {
	giveUp := time.Now().Add(max(time.Until(s.order.At), 0) + s.order.Timeout + 2*exitLimit)
	for wait.Sleep(ctx, 200*time.Millisecond) {
		status, err := installation(s.cfg).Status()
		switch {
		case err != nil:
			return err
		case status.State == api.SwitchDone:
			c.Say("The switch to minictl " + s.cfg.Version + " has succeeded.")
			return nil
		case status.State == api.SwitchArmed && !status.At.Equal(s.order.At):
			return errors.New("another command has moved the switch to " + status.When())
		case status.State == api.SwitchWaiting && time.Now().Before(s.order.At):
			return errors.New("the switch was cancelled")
		case status.State == api.SwitchWaiting:
			return fmt.Errorf("this host went back to minictl %s: %s", status.Version, status.Reason(s.order.Unit))
		case time.Now().After(giveUp):
			return fmt.Errorf("the switch has not ended, and is in the state %q: see `journalctl -u %s`", status.State, s.order.Unit)
		}
	}

	c.Say("Interrupted. The switch goes on; before its time, `minictl daemon switch --cancel` takes it back.")
	return context.Cause(ctx)
}

func (s *switchCommand) printTrial(ctx context.Context, c *console.Console, _ []string) error {
	trial, err := installation(s.cfg).Try(ctx, s.cfg, s.order)
	if err != nil {
		return err
	}
	return json.NewEncoder(c.Out).Encode(trial)
}

func (s *switchCommand) armUnit(_ context.Context, _ *console.Console, args []string) error {
	s.order.Unit = args[0]
	return installation(s.cfg).Arm(s.order)
}

func (s *switchCommand) printStatus(_ context.Context, c *console.Console, _ []string) error {
	status, err := installation(s.cfg).Status()
	if err != nil {
		return err
	}
	return json.NewEncoder(c.Out).Encode(status)
}

// sayIfPending succeeds if the host goes on with another release than the installed one, so that a restart would be of no use.
func (s *switchCommand) sayIfPending(_ context.Context, c *console.Console, _ []string) error {
	host := installation(s.cfg)
	status, err := host.Status()
	if err != nil {
		return err
	}
	if status.State == api.SwitchDone || status.State == api.SwitchMigrating {
		return console.Exit(1, nil)
	}

	c.Say(status.Notice())
	if status.State == api.SwitchProbation {
		return nil
	}
	if _, err := host.Hold(); err != nil {
		c.Warn([]string{err.Error()})
	}
	return nil
}
