package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/compose"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewCommand returns minictl deploy.
func NewCommand(c *console.Console) *cobra.Command {
	var files compose.Options
	var o options
	cmd := &cobra.Command{
		Use:   "deploy [OPTIONS]",
		Short: "Build and run a compose project on the cluster",
		Long: "Build and run a compose project on the cluster, as a stack. The files mean what they mean to docker compose.\n" +
			"Only what has changed is touched. The command waits, and rolls the stack back if a service fails.",
		Example: `  minictl deploy
  minictl deploy -f compose.yaml -f production.yaml -p shop --dry-run
  minictl -H ssh://root@host1 deploy`,
		Args:                  console.NoArgs,
		ValidArgsFunction:     cobra.NoFileCompletions,
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, _ []string) error {
			files.Stdin, files.Proxy = c.In, c.Config().ParseProxyConfig(c.Host(), nil)
			return runDeploy(cmd.Context(), c, files, o)
		},
	}

	fs := cmd.Flags()
	fs.StringArrayVarP(&files.Files, "file", "f", nil, "Compose configuration files")
	fs.StringVarP(&files.Name, "project-name", "p", "", "Project name, which is the stack's")
	fs.StringVar(&files.Dir, "project-directory", "", "Specify an alternate working directory (default: that of the first file)")
	fs.StringArrayVar(&files.Profiles, "profile", nil, "Specify a profile to enable")
	fs.StringArrayVar(&files.EnvFiles, "env-file", nil, "Specify an alternate environment file")
	fs.BoolVar(&o.prune, "prune", false, "Remove the services and networks that the files no longer have")
	fs.BoolVar(&o.noBuild, "no-build", false, "Build no image, and use those that exist")
	fs.StringVar(&o.pull, "pull", "", `Pull images before running ("always", "missing", "never")`)
	fs.StringVar(&o.home, "home", "", "Host for the services that need one machine (default: that of the first deploy)")
	addSharedFlags(fs, &o)
	acceptComposeFlags(fs, &o)
	return cmd
}

func addSharedFlags(fs *pflag.FlagSet, o *options) {
	fs.BoolVar(&o.dryRun, "dry-run", false, "Print the plan, and change nothing")
	fs.BoolVar(&o.withAuth, "with-registry-auth", false, "Send registry credentials to the hosts")
	fs.DurationVar(&o.timeout, "timeout", 0, "Fail if the services are not ready after this time, such as 5m")
}

// acceptComposeFlags adds the flags of docker compose up that fingers remember, and that ask for what deploy does anyway.
func acceptComposeFlags(fs *pflag.FlagSet, o *options) {
	fs.BoolVar(&o.prune, "remove-orphans", false, "")
	fs.BoolP("detach", "d", false, "") // as with compose's -d --wait, the logs are not followed
	fs.Bool("build", false, "")
	fs.Bool("wait", false, "")
	for _, name := range []string{"remove-orphans", "detach", "build", "wait"} {
		_ = fs.MarkHidden(name)
	}
}

func runDeploy(ctx context.Context, c *console.Console, files compose.Options, o options) error {
	if !slices.Contains([]string{"", types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyNever}, o.pull) {
		return fmt.Errorf("invalid --pull option %q: use always, missing or never", o.pull)
	}

	project, err := compose.Load(ctx, files)
	if err != nil {
		return err
	}
	c.Warn(project.Warnings)
	if len(project.Name) > maxStackName {
		return fmt.Errorf("the project name %s has more than %d characters: choose a shorter one with -p", project.Name, maxStackName)
	}

	o.prune = o.prune || project.RemoveOrphans
	d, err := newDeployer(ctx, c, o)
	if err != nil {
		return err
	}
	return d.locked(ctx, project.Name, func(ctx context.Context, s *stack, h history) error { return d.deploy(ctx, project, s, h) })
}

// NewRollbackCommand returns minictl stack rollback.
func NewRollbackCommand(c *console.Console) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "rollback [OPTIONS] STACK",
		Short: "Undo a stack's last minictl deploy",
		Long: "Undo a stack's last minictl deploy: images, settings, files and secrets go back, and so does the list of services.\n" +
			"Volumes are not touched. A second rollback undoes the first.",
		Example:               "  minictl stack rollback shop",
		Args:                  console.Exactly(1),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := newDeployer(cmd.Context(), c, o)
			if err != nil {
				return err
			}
			return d.locked(cmd.Context(), args[0], d.rollback)
		},
	}

	addSharedFlags(cmd.Flags(), &o)
	return cmd
}
