package deploy

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// completeProject registers shell completion for --home, and for the service names in the compose files.
func completeProject(c *console.Console, cmd *cobra.Command, files *composefile.Options) {
	_ = cmd.RegisterFlagCompletionFunc("home", complete.Hosts(c))

	cmd.ValidArgsFunction = func(cmd *cobra.Command, typed []string, prefix string) ([]string, cobra.ShellCompDirective) {
		files.Stdin = strings.NewReader("") // with "-f -", completion must not read from the terminal
		project, err := composefile.Load(cmd.Context(), *files)
		if err != nil {
			return complete.None(cmd, typed, prefix)
		}

		names := slices.Sorted(maps.Keys(project.Model().AllServices()))
		names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, prefix) || slices.Contains(typed, n) })
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}
