package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Follow prints the logs of the named services, or of all the project's services if none is named, until ctx ends.
type Follow func(ctx context.Context, project *composefile.Project, services []string) error

// upOptions are the options of compose up: the options of deploy, and options for waiting and following logs.
type upOptions struct {
	options
	detach             bool
	wait               bool
	waitSeconds        int
	attach             []string
	noAttach           []string
	attachDependencies bool
}

// unsupportedUpFlags maps each unsupported flag of docker compose up to advice for the user.
func unsupportedUpFlags() map[string]string {
	const useRun = "the cluster keeps services running: for a command whose exit code counts, use minictl compose run --rm SERVICE"
	return map[string]string{
		"abort-on-container-exit": useRun, "abort-on-container-failure": useRun, "exit-code-from": useRun,
		"no-start":    "a service that exists runs: minictl compose build makes the images alone",
		"no-recreate": "name the services that are to be deployed, with --no-deps",
		"watch":       "run the command again after an edit",
		"timeout":     "set stop_grace_period in the file; --wait-timeout bounds the deploy",
	}
}

// NewUpCommand returns minictl compose up. The parent command fills in files before this command runs.
func NewUpCommand(c *console.Console, files *composefile.Options, follow Follow) *cobra.Command {
	var opts upOptions
	cmd := &cobra.Command{
		Use:   "up [OPTIONS] [SERVICE...]",
		Short: "Build and deploy the project, or some services with those that they depend on",
		Long: "Build and deploy the project, as minictl deploy does, and then follow its logs. Ctrl-C stops nothing.\n" +
			"With -d the command returns once all replicas are ready, and the cluster still rolls back an update that fails soon after.",
		Example: `  minictl compose up -d
  minictl compose up -d web
  minictl compose up --wait`,
		RunE: func(cmd *cobra.Command, services []string) error {
			if err := opts.parse(cmd, services); err != nil {
				return err
			}
			project, err := runDeploy(cmd.Context(), c, *files, opts.options)
			if err != nil {
				return err
			}
			if opts.detach || opts.wait || opts.dryRun {
				return nil
			}
			return opts.followLogs(cmd.Context(), project, follow)
		},
	}

	fs := cmd.Flags()
	fs.BoolVarP(&opts.detach, "detach", "d", false, "Return once the replicas are ready, and follow no logs")
	fs.BoolVar(&opts.wait, "wait", false, "Stay until the release has succeeded or is rolled back, and follow no logs")
	fs.IntVar(&opts.waitSeconds, "wait-timeout", 0, "Roll back if the services are not ready after this many seconds")
	fs.BoolVar(&opts.prune, "remove-orphans", false, "Remove the services and networks that the files no longer have")
	fs.StringArrayVar(&opts.scale, "scale", nil, "Run SERVICE=NUM replicas, whatever the files say")
	fs.StringArrayVar(&opts.attach, "attach", nil, "Follow the logs of only these services")
	fs.StringArrayVar(&opts.noAttach, "no-attach", nil, "Do not follow the logs of these services")
	fs.BoolVar(&opts.attachDependencies, "attach-dependencies", false, "Also follow the logs of the services that the named ones depend on")
	addProjectFlags(fs, &opts.options)
	addSharedFlags(fs, &opts.options)

	// The unsupported flags are declared so that the error can give advice. Two of them take a value.
	fs.StringP("timeout", "t", "", "")
	fs.String("exit-code-from", "", "")
	addHiddenFlags(fs, slices.Collect(maps.Keys(unsupportedUpFlags()))...)
	// These flags are accepted and ignored.
	addHiddenFlags(fs, "quiet-pull", "quiet-build", "menu", "yes")
	_ = cmd.RegisterFlagCompletionFunc("home", complete.Hosts(c))
	return cmd
}

// parse validates the command line, and derives the options of the deploy from it.
func (o *upOptions) parse(cmd *cobra.Command, services []string) error {
	unsupported := unsupportedUpFlags()
	for _, name := range slices.Sorted(maps.Keys(unsupported)) {
		if cmd.Flags().Changed(name) {
			return fmt.Errorf("compose up does not support --%s: %s", name, unsupported[name])
		}
	}
	if o.waitSeconds < 0 {
		return errors.New("--wait-timeout cannot be negative")
	}

	if flag := cmd.Parent().Flags().Lookup("progress"); flag != nil {
		o.plainProgress = slices.Contains([]string{"plain", "quiet"}, flag.Value.String())
	}
	o.services = services
	o.returnWhenReady = !o.wait
	o.timeout = time.Duration(o.waitSeconds) * time.Second
	return nil
}

// followLogs follows the logs of the services that the arguments and the attach flags select.
func (o *upOptions) followLogs(ctx context.Context, project *composefile.Project, follow Follow) error {
	services := o.services // empty means all services
	if o.attachDependencies && len(services) > 0 && !o.noDeps {
		withDependencies, err := project.Model().WithSelectedServices(services)
		if err != nil {
			return err
		}
		services = withDependencies.ServiceNames()
	}
	if len(o.attach) > 0 {
		services = o.attach
	}

	if len(o.noAttach) > 0 {
		if len(services) == 0 {
			services = project.ServiceNames()
		}
		services = slices.DeleteFunc(slices.Clone(services), func(name string) bool { return slices.Contains(o.noAttach, name) })
		if len(services) == 0 {
			return nil // follow would take the empty list for all services
		}
	}
	return follow(ctx, project, services)
}

// parseScale parses the SERVICE=NUM values of --scale.
func parseScale(values []string) (map[string]int, error) {
	scale := map[string]int{}
	for _, v := range values {
		name, text, _ := strings.Cut(v, "=")
		n, err := strconv.Atoi(text)
		if err != nil || n < 0 || name == "" {
			return nil, fmt.Errorf("invalid --scale option %q: want SERVICE=NUM", v)
		}
		scale[name] = n
	}
	return scale, nil
}
