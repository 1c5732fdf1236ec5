package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"syscall"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/host/network/hostfirewall"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/runtime/wait"
)

// reloadLimit is how long the daemon may take to apply changed settings.
const reloadLimit = 30 * time.Second

// openGivenPorts is openPorts for `cluster upgrade` and `adopt`, which pass the ports that the user has agreed to as JSON.
func (s *switchCommand) openGivenPorts(ctx context.Context, c *console.Console, _ []string) error {
	var ports []api.FirewalledPort
	if err := json.NewDecoder(c.In).Decode(&ports); err != nil {
		return fmt.Errorf("read the ports to open: %w", err)
	}
	return s.openPorts(ctx, ports)
}

// openPorts opens ports in the host's firewall, in a way that lasts through a reboot.
func (s *switchCommand) openPorts(ctx context.Context, ports []api.FirewalledPort) error {
	rules := firewall.New(slog.New(slog.DiscardHandler)) // it only reads
	defer rules.Close()
	checker := hostfirewall.Checker{Firewall: rules, Obeyed: true}

	stored, kept := firewalled.Split(ports)
	if err := hostfirewall.OpenStored(ctx, stored); err != nil {
		return err
	}
	if err := checker.CheckOpen(ctx, stored); err != nil || len(kept) == 0 {
		return err
	}
	if err := hostfirewall.AddToSettings(s.cfg.File, s.cfg.Networks.OpenFirewall, kept); err != nil {
		return err
	}

	// Before a switch the ports still bypass the firewall, and the new daemon opens them before it ends that.
	if awaitsSwitch, err := installation(s.cfg).RunsClustersRelease(); err != nil || awaitsSwitch {
		return err
	}
	pid, err := strconv.Atoi(s.runningDaemon())
	if err != nil {
		return errors.New("the daemon does not run: start it, and repeat the command")
	}
	if err := syscall.Kill(pid, syscall.SIGHUP); err != nil {
		return fmt.Errorf("have the daemon reload its settings: %w", err)
	}

	reloading, cancel := context.WithTimeout(ctx, reloadLimit)
	defer cancel()
	for {
		err := checker.CheckOpen(ctx, ports)
		if err == nil {
			return nil
		}
		if !wait.Sleep(reloading, 100*time.Millisecond) {
			return fmt.Errorf("%w. If the daemon's log says that it has not reloaded %s, restart it", err, s.cfg.File)
		}
	}
}
