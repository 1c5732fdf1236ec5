package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dial"
)

// A host on which a release of another protocol was installed goes on with the cluster's release. So that its scripts go on too, the
// installed client hands commands for the local daemon to that release's program.

// ownCommands, with their subcommands, are never handed over: they install this program, or do not use the daemon's API.
var ownCommands = []string{
	"cluster upgrade", "node add", "system dial-stdio", "completion", "context", "licenses",
}

// statusCommands say that the host waits even if nobody watches.
var statusCommands = []string{"version", "info", "cluster status", "doctor"}

// setUpHandover makes each command check, before it runs, whether it is for another release.
func setUpHandover(root *cobra.Command, c *console.Console) {
	for _, top := range root.Commands() {
		next := top.PersistentPreRunE // cobra runs only the nearest of these hooks
		top.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
			name := strings.TrimPrefix(cmd.CommandPath(), root.Name()+" ")
			isOwn := slices.ContainsFunc(ownCommands, func(own string) bool { return strings.HasPrefix(name+" ", own+" ") })
			if isPlaceholder := cmd.DisableFlagParsing; !isOwn && !isPlaceholder { // the program behind a placeholder gets here too
				handOver(c, name)
			}
			return next(cmd, args)
		}
	}
}

// handOver replaces this process with the cluster's release, if the command is for a local daemon that runs another one than this.
func handOver(c *console.Console, command string) {
	text, err := os.ReadFile(path.Join(path.Dir(strings.TrimPrefix(dial.DefaultHost, "unix://")), api.WaitingFile))
	var waiting api.SwitchStatus
	if err != nil || json.Unmarshal(text, &waiting) != nil || waiting.Installed != c.Version || c.Host() != dial.DefaultHost {
		return
	}

	if c.Err.IsTerminal() || slices.Contains(statusCommands, command) {
		fmt.Fprintln(c.Err, waiting.Notice())
	}
	// If that fails, this client goes on, and refuses changes through the other release's daemon.
	_ = syscall.Exec(waiting.Program, slices.Concat([]string{os.Args[0]}, c.Args), os.Environ())
}
