package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewCommand returns minictl deploy.
func NewCommand(c *console.Console) *cobra.Command {
	var files composefile.Options
	var o options
	cmd := &cobra.Command{
		Use:   "deploy [OPTIONS] [SERVICE...]",
		Short: "Build and run a compose project on the cluster",
		Long: "Build and run a compose project on the cluster, as a stack. The files mean what they mean to docker compose.\n" +
			"Only what has changed is touched. The command waits, and the cluster rolls the stack back if a service fails.",
		Example: `  minictl deploy
  minictl deploy -f compose.yaml -f production.yaml -p shop --dry-run
  minictl -H ssh://root@host1 deploy`,
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, services []string) error {
			files.Stdin, files.Proxy, o.services = c.In, c.Config().ParseProxyConfig(c.Host(), nil), services
			_, err := runDeploy(cmd.Context(), c, files, o)
			return err
		},
	}

	fs := cmd.Flags()
	AddFileFlags(fs, &files)
	fs.BoolVar(&o.prune, "prune", false, "Remove the services and networks that the files no longer have")
	addProjectFlags(fs, &o)
	addSharedFlags(fs, &o)
	addTimeoutFlag(fs, &o)

	// Fingers remember these from docker compose up.
	fs.BoolVar(&o.prune, "remove-orphans", false, "")
	addHiddenFlags(fs, "remove-orphans", "detach", "wait")
	completeProject(c, cmd, &files)
	return cmd
}

// AddFileFlags adds docker compose's flags that choose a project.
func AddFileFlags(fs *pflag.FlagSet, files *composefile.Options) {
	fs.StringArrayVarP(&files.Files, "file", "f", nil, "Compose configuration files")
	fs.StringVarP(&files.Name, "project-name", "p", "", "Project name, which is the stack's")
	fs.StringVar(&files.Dir, "project-directory", "", "Specify an alternate working directory (default: that of the first file)")
	fs.StringArrayVar(&files.Profiles, "profile", nil, "Specify a profile to enable")
	fs.StringArrayVar(&files.EnvFiles, "env-file", nil, "Specify an alternate environment file")
}

// addProjectFlags adds the flags of deploy and compose up.
func addProjectFlags(fs *pflag.FlagSet, o *options) {
	fs.BoolVar(&o.forceBuild, "build", false, "Run the builder even if nothing has changed, or a pull policy prefers another image")
	fs.BoolVar(&o.noBuild, "no-build", false, "Build no image, and use those that exist")
	fs.StringVar(&o.pull, "pull", "", `Pull images before running ("always", "missing", "never")`)
	fs.StringVar(&o.home, "home", "", "Host for the services that need one machine (default: that of the first deploy)")
	fs.BoolVar(&o.noDeps, "no-deps", false, "Leave out the services that the named ones depend on")
	fs.BoolVar(&o.recreate, "force-recreate", false, "Give the named services, or all, new replicas even if nothing has changed")
	fs.BoolVar(&o.recreateDeps, "always-recreate-deps", false, "Give the services that the named ones depend on new replicas")
	fs.BoolVarP(&o.renewAnonymous, "renew-anon-volumes", "V", false, "Give the services new, empty anonymous volumes")
}

// addSharedFlags adds the flags of all commands that make a release.
func addSharedFlags(fs *pflag.FlagSet, o *options) {
	fs.BoolVar(&o.dryRun, "dry-run", false, "Print the plan, and change nothing")
	fs.BoolVar(&o.switchStorage, "switch-storage", false, "Let paths that have data get other storage. Nothing is copied or removed")
	fs.BoolVar(&o.withAuth, "with-registry-auth", false, "Send registry credentials to the hosts")
}

func addTimeoutFlag(fs *pflag.FlagSet, o *options) {
	fs.DurationVar(&o.timeout, "timeout", 0, "Fail if the services are not ready after this time, such as 5m")
}

// addHiddenFlags hides some of docker compose's flags from the help, and adds those that are missing as switches.
func addHiddenFlags(fs *pflag.FlagSet, names ...string) {
	for _, name := range names {
		if fs.Lookup(name) == nil {
			fs.BoolP(name, map[string]string{"detach": "d", "watch": "w", "yes": "y"}[name], false, "")
		}
		_ = fs.MarkHidden(name)
	}
}

func runDeploy(ctx context.Context, c *console.Console, files composefile.Options, o options) (_ *composefile.Project, err error) {
	if o.pull == "policy" { // compose's word for the default
		o.pull = ""
	}
	if !slices.Contains([]string{"", types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyNever}, o.pull) {
		return nil, fmt.Errorf("invalid --pull option %q: use always, missing or never", o.pull)
	}

	if o.forceBuild && o.noBuild {
		return nil, errors.New("--build and --no-build are incompatible")
	}

	files.Services = o.services
	if files.Scale, err = parseScale(o.scale); err != nil {
		return nil, err
	}

	d, err := newDeployer(c, o)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.Local() { // a login may ask for a password, which a mistake in the files is not worth
		files.Likely = func(name string) { d.prefetchStack(ctx, name) }
	}

	project, err := composefile.Load(ctx, files)
	if err != nil {
		return nil, err
	}
	c.Warn(project.Warnings)
	if len(project.Name) > api.MaxStackName {
		return nil, fmt.Errorf("the project name %s has more than %d characters: choose a shorter one with -p", project.Name, api.MaxStackName)
	}

	d.prune = d.prune || project.RemoveOrphans
	return project, d.withStack(ctx, project.Name, func(ctx context.Context, s *stackState) error { return d.deploy(ctx, project, s) })
}

// NewRollbackCommand returns minictl stack rollback.
func NewRollbackCommand(c *console.Console) *cobra.Command {
	var o options
	var to int
	cmd := &cobra.Command{
		Use:   "rollback [OPTIONS] STACK",
		Short: "Take a stack back to an earlier release",
		Long: "Take a stack back to an earlier release: images, settings, files and secrets go back, and so does the list of services.\n" +
			"Volumes are not touched. Without --to it undoes the last deploy, and a second rollback undoes the first.",
		Example: `  minictl stack rollback shop
  minictl stack rollback --to 12 shop`,
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if to < 1 && cmd.Flags().Changed("to") {
				return fmt.Errorf("invalid --to option %d: minictl stack history %s lists the releases", to, args[0])
			}

			d, err := newDeployer(c, o)
			if err != nil {
				return err
			}
			return d.withStack(cmd.Context(), args[0], func(ctx context.Context, s *stackState) error { return d.rollback(ctx, s, to) })
		},
	}

	cmd.Flags().IntVar(&to, "to", 0, "Number of the release, from minictl stack history")
	_ = cmd.RegisterFlagCompletionFunc("to", complete.Releases(c))
	addSharedFlags(cmd.Flags(), &o)
	addTimeoutFlag(cmd.Flags(), &o)
	return cmd
}
