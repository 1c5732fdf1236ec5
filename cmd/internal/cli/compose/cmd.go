// Package compose is minictl compose: docker compose's verbs, for a stack on all hosts. Package composefile reads the files, and package
// deploy makes the release for up.
package compose

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
)

// global holds what is typed before the verb.
type global struct {
	c              *console.Console
	files          composefile.Options
	ansi, progress string
	noANSI         bool
	allResources   bool
	dryRun         bool
	early          earlyAnswers
}

// NewCommand returns minictl compose.
func NewCommand(c *console.Console) *cobra.Command {
	g := &global{c: c}
	cmd := &cobra.Command{
		Use:   "compose [OPTIONS] COMMAND",
		Short: "Run an application with docker compose's commands, on all hosts",
		Long: `Run an application with docker compose's commands, on all hosts. The commands
act on the project in the current directory, or on the stack given with -p. Name
services as in the compose file: web, not shop_web.`,
		Example: `  minictl compose up -d
  minictl compose logs -f web
  minictl -H ssh://root@host1 compose -p shop ps`,
		Version:           c.Version,
		PersistentPreRunE: func(verb *cobra.Command, _ []string) error { return g.check(verb) },
	}

	fs := cmd.Flags() // not persistent: after logs, -f means --follow
	deploy.AddFileFlags(fs, &g.files)
	fs.StringVar(&g.ansi, "ansi", "auto", `When to print colours ("never", "always", "auto")`)
	fs.StringVar(&g.progress, "progress", "auto", `How to show progress ("auto", "tty", "plain", "quiet")`)
	fs.BoolVar(&g.allResources, "all-resources", false,
		"With config, include the networks, volumes and secrets that no service uses")
	fs.Int("parallel", -1, "") // it limits docker compose's own requests, which the cluster makes here
	fs.BoolVar(&g.noANSI, "no-ansi", false, "")
	fs.StringVar(&g.files.Dir, "workdir", "", "")
	for _, name := range []string{"parallel", "no-ansi", "workdir"} {
		_ = fs.MarkHidden(name)
	}
	ignoreSwitches(cmd, "compatibility", "verbose")
	cmd.SetVersionTemplate("minictl compose version {{.Version}}\n")
	g.addDryRun(cmd)
	_ = cmd.RegisterFlagCompletionFunc("project-name", complete.Stacks(c))

	cmd.AddCommand(
		g.newUpCommand(), g.newCreateCommand(), g.newDownCommand(), g.newRemoveCommand(), g.newConfigCommand(), g.newVersionCommand(),
		g.newStopCommand(), g.newStartCommand(), g.newRestartCommand(), g.newScaleCommand(),
		g.newKillCommand(), g.newPauseCommand(), g.newUnpauseCommand(),
		g.newListCommand(), g.newPsCommand(), g.newLogsCommand(), g.newStatsCommand(), g.newTopCommand(), g.newEventsCommand(),
		g.newWaitCommand(), g.newPortCommand(), g.newImagesCommand(), g.newVolumesCommand(),
		g.newRunCommand(), g.newExecCommand(), g.newAttachCommand(), g.newCopyCommand(), g.newExportCommand(),
		g.newBuildCommand(), g.newPullCommand(), g.newPushCommand(),
	)
	cmd.AddCommand(lackingVerbs()...)
	for _, verb := range cmd.Commands() {
		verb.DisableFlagsInUseLine = true
	}
	return cmd
}

// verb makes cmd work on the project. Unless it says otherwise, its arguments are services.
func (g *global) verb(cmd *cobra.Command, do func(ctx context.Context, p *project, args []string) error) *cobra.Command {
	if cmd.ValidArgsFunction == nil {
		cmd.ValidArgsFunction = g.completeServices
	}

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p, err := g.open(cmd.Context())
		if err != nil {
			return err
		}
		return do(cmd.Context(), p, args)
	}
	return cmd
}

func (g *global) addDryRun(verb *cobra.Command) {
	verb.Flags().BoolVar(&g.dryRun, "dry-run", false, "Say what would be done, and change nothing")
}

// check refuses the global flags that the verb cannot honour. A verb that can do a dry run has that flag itself.
func (g *global) check(verb *cobra.Command) error {
	g.files.Stdin, g.files.Proxy = g.c.In, g.c.Config().ParseProxyConfig(g.c.Host(), nil)
	g.files.Stored = g.storedVariables(verb.Context())

	if g.noANSI {
		g.ansi = "never"
	}

	onlyReads := slices.Contains([]string{"events", "images", "logs", "ls", "port", "ps", "stats", "top", "version", "volumes"}, verb.Name())
	switch {
	case !slices.Contains([]string{"auto", "never", "always"}, g.ansi):
		return fmt.Errorf("invalid --ansi option %q: use never, always or auto", g.ansi)
	case !slices.Contains([]string{"auto", "tty", "plain", "quiet"}, g.progress):
		return refused("compose", "--progress "+g.progress, "use auto, tty, plain or quiet")
	case !g.dryRun || onlyReads:
		return nil
	case verb.Flags().Lookup("dry-run") == nil:
		return refused(console.Name(verb), "--dry-run", "leave it out")
	}
	return verb.Flags().Set("dry-run", "true")
}

// coloured reports whether standard output gets colours.
func (g *global) coloured() bool {
	return g.ansi == "always" || g.ansi == "auto" && g.c.Out.IsTerminal() && os.Getenv("NO_COLOR") == ""
}
