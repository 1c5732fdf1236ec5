//go:build linux && !packed

package main

import (
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/embedded/startgc"
	"github.com/minictl/minictl/cmd/internal/cli/service"
	"github.com/minictl/minictl/cmd/internal/daemon"
	"github.com/minictl/minictl/cmd/internal/edge/proxy"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
	"github.com/minictl/minictl/netdriver/wireguard/userspace"
	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/worker"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/reaper"
	"github.com/minictl/minictl/runtime/shim"
	"github.com/minictl/minictl/runtime/shim/embedded"
)

// daemonCommands returns the real daemon commands. A plain go build embeds no shim, init or proxy, so the daemon runs copies
// of this binary instead, as it always does for WireGuard, the builder and the freezer. Such a copy recognizes its role by its
// name, and never returns from here.
func daemonCommands() []*cobra.Command {
	failpoint.UseClock()

	switch name := filepath.Base(os.Args[0]); {
	case strings.HasPrefix(name, "minictl-shim-"):
		shim.Main()
		os.Exit(0)
	case name == userspace.Program:
		os.Exit(userspace.Main())
	case name == worker.Program:
		os.Exit(worker.Main())
	case name == cgroup.FreezerProgram:
		os.Exit(cgroup.FreezerMain())
	case name == fstimeout.ProbeProgram:
		fstimeout.ProbeMain()
		os.Exit(0)
	case name == embedded.EdgeProgram && len(os.Args) == 2:
		if err := proxy.Run(os.Args[1]); err != nil {
			log.Fatal(err)
		}
		os.Exit(0)
	case name == "docker-init":
		os.Exit(reaper.Main(os.Args[1:]))
	}

	return []*cobra.Command{daemon.Command(version.String()), daemon.WitnessCommand(version.String())}
}

// serviceCommands returns docker's service commands.
func serviceCommands(c *console.Console) []*cobra.Command {
	startgc.RestoreEnv()
	return service.Commands(c)
}
