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

// Follow prints the logs of a project's services, or of all if none is named, until ctx ends.
type Follow func(ctx context.Context, project *composefile.Project, services []string) error

// unsupportedUpFlags returns the flags of docker compose up that cannot be had, with what to do instead.
func unsupportedUpFlags() map[string]string {
	const goesOn = "the cluster keeps services running: for a command whose exit code counts, use minictl compose run --rm SERVICE"
	return map[string]string{
		"abort-on-container-exit": goesOn, "abort-on-container-failure": goesOn, "exit-code-from": goesOn,
		"no-start":    "a service that exists runs: minictl compose build makes the images alone",
		"no-recreate": "name the services that are to be deployed, with --no-deps",
		"watch":       "run the command again after an edit",
		"timeout":     "set stop_grace_period in the file; --wait-timeout bounds the deploy",
	}
}

// NewUpCommand returns minictl compose up. files are filled in when it runs.
func NewUpCommand(c *console.Console, files *composefile.Options, follow Follow) *cobra.Command {
	var o options
	var detach, wait, withDeps bool
	var seconds int
	var attach, detached []string
	cmd := &cobra.Command{
		Use:   "up [OPTIONS] [SERVICE...]",
		Short: "Build and deploy the project, or some services with those that they depend on",
		Long: "Build and deploy the project, as minictl deploy does, and then follow its logs. Ctrl-C stops nothing.\n" +
			"With -d the command returns once all replicas are ready, and the cluster still rolls back an update that fails soon after.",
		Example: `  minictl compose up -d
  minictl compose up -d web
  minictl compose up --wait`,
		RunE: func(cmd *cobra.Command, services []string) error {
			for _, name := range slices.Sorted(maps.Keys(unsupportedUpFlags())) {
				if cmd.Flags().Changed(name) {
					return fmt.Errorf("compose up does not support --%s: %s", name, unsupportedUpFlags()[name])
				}
			}
			if seconds < 0 {
				return errors.New("--wait-timeout cannot be negative")
			}
			if progress := cmd.Parent().Flags().Lookup("progress"); progress != nil {
				o.plainProgress = slices.Contains([]string{"plain", "quiet"}, progress.Value.String())
			}

			o.services, o.returnWhenReady, o.timeout = services, !wait, time.Duration(seconds)*time.Second
			project, err := runDeploy(cmd.Context(), c, *files, o)
			if err != nil || detach || wait || o.dryRun {
				return err
			}

			if withDeps && len(services) > 0 && !o.noDeps {
				selected, err := project.Model().WithSelectedServices(services)
				if err != nil {
					return err
				}
				services = selected.ServiceNames()
			}
			if services = servicesToFollow(project.ServiceNames(), services, attach, detached); len(services) == 0 && len(detached) > 0 {
				return nil
			}
			return follow(cmd.Context(), project, services)
		},
	}

	fs := cmd.Flags()
	fs.BoolVarP(&detach, "detach", "d", false, "Return once the replicas are ready, and follow no logs")
	fs.BoolVar(&wait, "wait", false, "Stay until the release has succeeded or is rolled back, and follow no logs")
	fs.IntVar(&seconds, "wait-timeout", 0, "Roll back if the services are not ready after this many seconds")
	fs.BoolVar(&o.prune, "remove-orphans", false, "Remove the services and networks that the files no longer have")
	fs.StringArrayVar(&o.scale, "scale", nil, "Run SERVICE=NUM replicas, whatever the files say")
	fs.StringArrayVar(&attach, "attach", nil, "Follow the logs of only these services")
	fs.StringArrayVar(&detached, "no-attach", nil, "Do not follow the logs of these services")
	fs.BoolVar(&withDeps, "attach-dependencies", false, "Also follow the logs of the services that the named ones depend on")
	addProjectFlags(fs, &o)
	addSharedFlags(fs, &o)

	fs.StringP("timeout", "t", "", "")
	fs.String("exit-code-from", "", "")
	addHiddenFlags(fs, slices.Collect(maps.Keys(unsupportedUpFlags()))...)
	addHiddenFlags(fs, "quiet-pull", "quiet-build", "menu", "yes")
	_ = cmd.RegisterFlagCompletionFunc("home", complete.Hosts(c))
	return cmd
}

// servicesToFollow returns the services whose logs compose up prints. Without any of the lists it returns nil, for all.
func servicesToFollow(all, named, attach, detached []string) []string {
	if len(attach) > 0 {
		named = attach
	}
	if len(named) == 0 && len(detached) > 0 {
		named = all
	}
	return slices.DeleteFunc(slices.Clone(named), func(name string) bool { return slices.Contains(detached, name) })
}

// parseScale reads the values of --scale.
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
