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
	"github.com/minictl/minictl/cmd/internal/cli/requester"
	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

// NewCommand returns minictl deploy.
func NewCommand(c *console.Console) *cobra.Command {
	var files composefile.Options
	var opts options
	cmd := &cobra.Command{
		Use:   "deploy [OPTIONS] [SERVICE...]",
		Short: "Build and run a compose project on the cluster",
		Long: `Build and run a compose project on the cluster, as a stack. Run it in the
directory with your compose file. It needs no registry, and updates only what
has changed.

The command waits until the services are ready. If one fails, the cluster rolls
back to the previous release, if there is one.`,
		Example: `  minictl deploy
  minictl deploy -f compose.yaml -f production.yaml -p shop --dry-run
  minictl deploy -p pr-12 --expires 3d
  minictl -H ssh://root@host1 deploy`,
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, services []string) error {
			files.Stdin = c.In
			files.Proxy = c.Config().ParseProxyConfig(c.Host(), nil)
			opts.services = services
			return runDeploy(cmd.Context(), c, files, opts)
		},
	}

	fs := cmd.Flags()
	AddFileFlags(fs, &files)
	fs.BoolVar(&opts.prune, "prune", false, "Remove services and networks that are no longer in the compose files")
	addProjectFlags(fs, &opts)
	addSharedFlags(fs, &opts)
	addTimeoutFlag(fs, &opts)

	// Accept the flags that users of docker compose up type out of habit. --detach and --wait have no effect.
	fs.BoolVar(&opts.prune, "remove-orphans", false, "")
	addHiddenFlags(fs, "remove-orphans", "detach", "wait")
	requester.AddConfirmFlag(cmd)
	completeProject(c, cmd, &files)
	return cmd
}

// AddFileFlags adds docker compose's flags that choose a project.
func AddFileFlags(fs *pflag.FlagSet, files *composefile.Options) {
	fs.StringArrayVarP(&files.Files, "file", "f", nil, "Compose configuration files")
	fs.VarP(nameFlag{files}, "project-name", "p", "Project name, which is also the stack's name")
	fs.StringVar(&files.Dir, "project-directory", "", "Specify an alternate working directory (default: that of the first file)")
	fs.StringArrayVar(&files.Profiles, "profile", nil, "Specify a profile to enable")
	fs.StringArrayVar(&files.EnvFiles, "env-file", nil, "Specify an alternate environment file")
}

// nameFlag is -p. It remembers an empty value, which a script's unset variable yields.
type nameFlag struct{ files *composefile.Options }

func (f nameFlag) String() string { return f.files.Name }
func (nameFlag) Type() string     { return "string" }

func (f nameFlag) Set(name string) error {
	f.files.Name = name
	f.files.HasEmptyName = name == ""
	return nil
}

// expiresFlag is --expires. It refuses zero, which would make a lasting stack.
type expiresFlag struct{ *duration.Flag }

func (f expiresFlag) Set(text string) error {
	err := f.Flag.Set(text)
	if err == nil && *f.Flag <= 0 {
		return errors.New("use a duration above zero, such as 12h or 3d")
	}
	return err
}

// addProjectFlags adds the flags of deploy and compose up.
func addProjectFlags(fs *pflag.FlagSet, o *options) {
	fs.BoolVar(&o.forceBuild, "build", false, "Build images even if nothing has changed, or pull_policy prefers another image")
	fs.BoolVar(&o.noBuild, "no-build", false, "Use existing images instead of building")
	fs.BoolVar(&o.keepSecrets, "keep-secrets", false, "Keep the running secrets whose files are missing here")
	fs.StringVar(&o.pull, "pull", "", `Pull images and the bases of builds before running ("always", "missing", "never")`)
	fs.StringVar(&o.home, "home", "", "Host to run the project on (default: the one with the most room, or this one if it needs its paths or devices)")
	fs.BoolVar(&o.noDeps, "no-deps", false, "Leave out the services that the named ones depend on")
	fs.BoolVar(&o.recreate, "force-recreate", false, "Replace the replicas even if nothing has changed")
	fs.BoolVar(&o.recreateDeps, "always-recreate-deps", false, "Replace the replicas of the named services' dependencies")
	fs.BoolVarP(&o.renewAnonymous, "renew-anon-volumes", "V", false, "Give the services new, empty anonymous volumes")
	fs.Var(expiresFlag{&o.expires}, "expires", "Make a new stack a preview, which is removed with its data this long after its last deploy, such as 3d")
}

// addSharedFlags adds the flags of deploy, compose up and stack rollback.
func addSharedFlags(fs *pflag.FlagSet, o *options) {
	fs.BoolVar(&o.dryRun, "dry-run", false, "Print the plan, and change nothing")
	fs.BoolVar(&o.skipCopy, "skip-copy", false, "Skip the copy that is first taken of volumes with scheduled copies")
	fs.Var(consentFlag{&o.consent}, "switch-storage",
		"Allow the mount `SERVICE:PATH`, or all mounts, to leave its data for another volume or directory. In a deploy, also "+
			"let the project's files replace restored files in a relative mount, and delete files that the project lacks")
	fs.Lookup("switch-storage").NoOptDefVal = "true"
	fs.BoolVar(&o.withAuth, "with-registry-auth", false, "Send registry credentials to the hosts")
}

func addTimeoutFlag(fs *pflag.FlagSet, o *options) {
	fs.DurationVar(&o.timeout, "timeout", 0, "Fail if the services are not ready after this time, such as 5m")
}

// addHiddenFlags hides flags of docker compose from the help. A flag that fs lacks is first added as a boolean.
func addHiddenFlags(fs *pflag.FlagSet, names ...string) {
	shorthands := map[string]string{"detach": "d", "yes": "y"}
	for _, name := range names {
		if fs.Lookup(name) == nil {
			fs.BoolP(name, shorthands[name], false, "")
		}
		_ = fs.MarkHidden(name)
	}
}

// runDeploy validates the options, loads the compose files and deploys the project.
func runDeploy(ctx context.Context, c *console.Console, files composefile.Options, opts options) (err error) {
	if opts.pull == "policy" { // compose's word for the default
		opts.pull = ""
	}
	if !slices.Contains([]string{"", types.PullPolicyAlways, types.PullPolicyMissing, types.PullPolicyNever}, opts.pull) {
		return fmt.Errorf("invalid --pull option %q: use always, missing or never", opts.pull)
	}

	if opts.forceBuild && opts.noBuild {
		return errors.New("--build and --no-build are incompatible")
	}

	if what := files.EmptyName(); what != "" && opts.expires > 0 {
		return fmt.Errorf("%s is empty, so nothing was deployed: a preview needs a name of its own", what)
	}

	files.Services = opts.services
	if files.Scale, err = parseScale(opts.scale); err != nil {
		return err
	}

	d, err := newDeployer(c, opts)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	files.Stored = func(name string) (api.StackVariables, error) {
		d.prefetchStack(ctx, name)
		return d.cluster.StackVariables(ctx, name, true)
	}

	project, err := composefile.Load(ctx, files)
	if err != nil {
		return err
	}
	c.Warn(project.Warnings)
	if err := project.CheckOverridden(ctx); err != nil {
		return err
	}
	if len(project.Name) > api.MaxStackName {
		return fmt.Errorf("the project name %s has more than %d characters: choose a shorter one with -p",
			project.Name, api.MaxStackName)
	}

	if d.observer != nil {
		if err := d.observer.Loaded(ctx, project); err != nil {
			return err
		}
	}

	d.prune = d.prune || project.RemoveOrphans
	return d.withStack(ctx, project.Name, func(ctx context.Context, stack *stackState) error {
		return d.deploy(ctx, project, stack)
	})
}

// NewRollbackCommand returns minictl stack rollback.
func NewRollbackCommand(c *console.Console) *cobra.Command {
	var opts options
	var to int
	cmd := &cobra.Command{
		Use:   "rollback [OPTIONS] [STACK]",
		Short: "Roll a stack back to an earlier release",
		Long: `Roll a stack back to an earlier release, with that release's services, images,
settings, files and secrets. Data in volumes is not rolled back.

Without --to, the command undoes the last deploy. Run it again to undo the
rollback.`,
		Example: `  minictl stack rollback shop
  minictl stack rollback --to 12 shop`,
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := stackNamedBy(args)
			if err != nil {
				return err
			}
			if to < 1 && cmd.Flags().Changed("to") {
				return fmt.Errorf("invalid --to option %d: minictl stack history %s lists the releases", to, name)
			}

			d, err := newDeployer(c, opts)
			if err != nil {
				return err
			}
			return d.withStack(cmd.Context(), name, func(ctx context.Context, stack *stackState) error {
				return d.rollback(ctx, stack, to)
			})
		},
	}

	cmd.Flags().IntVar(&to, "to", 0, "Number of the release, from minictl stack history")
	_ = cmd.RegisterFlagCompletionFunc("to", complete.Releases(c))
	addSharedFlags(cmd.Flags(), &opts)
	addTimeoutFlag(cmd.Flags(), &opts)
	requester.AddConfirmFlag(cmd)
	return cmd
}

// stackNamedBy returns the argument, or else the name of the project in the working directory.
func stackNamedBy(args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	name, err := composefile.StackName(composefile.Options{})
	if err != nil {
		return "", errors.New("name the stack, because there is no readable compose file here: minictl stack ls lists the stacks")
	}
	return name, nil
}
