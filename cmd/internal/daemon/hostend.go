package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/coreos/go-systemd/v22/unit"

	"github.com/minictl/minictl/cmd/internal/host/config"
)

// neededToTheEnd are the units that containers need until they have stopped. Network managers and firewalls stop after
// these.
const neededToTheEnd = "network.target network-online.target nss-lookup.target remote-fs.target firewalld.service"

// endWithHost has systemd run `minictl daemon --halt` at shutdown, before the network goes down.
//
// That takes a separate unit, because containers outlive their daemon and systemd would wait for each and then kill it.
// The unit is transient, so that a daemon started by hand has it too.
func endWithHost(ctx context.Context, cfg config.Config, log *slog.Logger) {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return // another init (sd_booted(3))
	}

	name := haltUnit(cfg.ExecRoot)
	if exec.CommandContext(ctx, "systemctl", "is-active", "--quiet", name).Run() == nil {
		return // created by an earlier daemon
	}

	err := startHaltUnit(ctx, name, cfg.DataRoot)
	if err != nil && ctx.Err() == nil {
		log.Warn("containers will not be stopped in good order when the host goes down: end them before by `minictl daemon --halt`", "err", err)
	}
}

// defaultExecRoot is --exec-root's default.
const defaultExecRoot = "/run/minictl"

// haltUnit returns the unit's name for the daemon with that exec root.
func haltUnit(execRoot string) string {
	if execRoot == defaultExecRoot {
		return "minictl-containers.service"
	}
	return "minictl-containers-" + unit.UnitNamePathEscape(execRoot) + ".service"
}

func startHaltUnit(ctx context.Context, name, dataRoot string) error {
	stop, err := haltCommand(os.Args)
	if err != nil {
		return err
	}

	cgroups, _ := os.ReadFile("/proc/self/cgroup") // without it the daemon may end first, which does no harm
	// --no-block, because the new unit waits for the daemon's own, which waits for this process.
	cmd := exec.CommandContext(ctx, "systemd-run", "--quiet", "--no-block", "--collect", "--remain-after-exit", "--unit="+name,
		"--description=containers of minictl, which end before the host's network does",
		"--property=After="+neededToTheEnd+" "+ownUnit(string(cgroups)), "--property=RequiresMountsFor="+dataRoot,
		"--property=TimeoutStopSec=90", "--property=NotifyAccess=exec", // --halt asks for more time if containers need it
		"--property=ExecStop="+stop, "true")
	if text, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("systemd-run: %w: %s", err, strings.TrimSpace(string(text)))
	}
	return nil
}

// forgetHost stops the unit after a cleanup, if it exists.
func forgetHost(ctx context.Context, execRoot string) {
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		_ = exec.CommandContext(ctx, "systemctl", "stop", haltUnit(execRoot)).Run()
	}
}

// haltCommand returns this daemon's command line with --halt, quoted for systemd (systemd.service(5), "Command lines").
func haltCommand(args []string) (string, error) {
	program, err := exec.LookPath(args[0])
	if errors.Is(err, exec.ErrDot) {
		err = nil
	}
	if err == nil {
		program, err = filepath.Abs(program)
	}
	if err != nil {
		return "", err
	}

	words := []string{strconv.Quote(program)}
	for _, a := range args[1:] {
		words = append(words, strings.ReplaceAll(strconv.Quote(a), "$", "$$"))
	}
	return strings.Join(append(words, "--halt"), " "), nil
}

// ownUnit returns the service or login scope named in a /proc/PID/cgroup file. That unit must stop after the
// containers.
func ownUnit(lines string) string {
	for line := range strings.Lines(lines) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3)
		if len(f) != 3 || f[1] != "" && f[1] != "name=systemd" {
			continue
		}

		for part := range strings.SplitSeq(f[2], "/") {
			if strings.HasSuffix(part, ".service") || strings.HasSuffix(part, ".scope") {
				return part
			}
		}
	}
	return ""
}
