package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// Up is the deploy with which compose up and compose create begin.
type Up struct {
	Services      []string // empty for all
	NoStart       bool
	Wait          bool // stay until the release has succeeded or is rolled back
	WaitSeconds   int
	Attached      bool // the command goes on to follow the logs
	PlainProgress bool
	Observer      Observer

	flags options
}

// Observer accompanies a deploy.
type Observer interface {
	// Loaded gets the project before anything changes. An error ends the deploy.
	Loaded(context.Context, *composefile.Project) error
	// Progressed gets the rollout each time that the deploy has polled it.
	Progressed(context.Context, *api.StackRollout)
}

// AddFlags adds the flags that compose up and compose create have in common.
func (u *Up) AddFlags(c *console.Console, cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.BoolVar(&u.flags.prune, "remove-orphans", false, "Remove services and networks that are no longer in the compose files")
	fs.StringArrayVar(&u.flags.scale, "scale", nil, "Set the number of replicas (SERVICE=NUM), overriding the compose files")
	fs.BoolVar(&u.flags.limits.NoRecreate, "no-recreate", false, "Only start and scale the services that exist, even if the files have changed")
	addProjectFlags(fs, &u.flags)
	addSharedFlags(fs, &u.flags)
	requester.AddConfirmFlag(cmd)
	addHiddenFlags(fs, "quiet-pull", "quiet-build", "yes") // accepted and ignored
	_ = cmd.RegisterFlagCompletionFunc("home", complete.Hosts(c))
}

// DryRun returns the value of --dry-run.
func (u *Up) DryRun() bool { return u.flags.dryRun }

// NoDeps returns the value of --no-deps.
func (u *Up) NoDeps() bool { return u.flags.noDeps }

// RemoveOrphans returns the value of --remove-orphans.
func (u *Up) RemoveOrphans() bool { return u.flags.prune }

// Run deploys the project.
func (u *Up) Run(ctx context.Context, c *console.Console, files composefile.Options) error {
	o := u.flags
	switch {
	case u.WaitSeconds < 0:
		return errors.New("--wait-timeout cannot be negative")
	case o.limits.NoRecreate && (o.recreate || o.recreateDeps || o.renewAnonymous):
		return errors.New("--no-recreate is incompatible with --force-recreate, --always-recreate-deps and --renew-anon-volumes")
	}

	o.services = u.Services
	o.limits.NoStart = u.NoStart
	o.returnWhenReady = !u.Wait && !u.NoStart
	o.timeout = time.Duration(u.WaitSeconds) * time.Second
	o.plainProgress = u.PlainProgress
	o.attached = u.Attached
	o.observer = u.Observer
	return runDeploy(ctx, c, files, o)
}

// servicesToRerun returns the services that have exited, and that an attached up runs again although they are unchanged.
func (a *deployAttempt) servicesToRerun() (names []string) {
	if !a.attached {
		return nil
	}
	for _, desired := range a.app.Services {
		service := a.stack.service(desired.Spec.Name)
		if service != nil && !api.Scheduled(&service.Spec) && hasExited(a.stack.tasksOf(service)) {
			names = append(names, service.Spec.Name)
		}
	}
	return names
}

// hasExited reports whether all of a service's tasks have ended, and the last task of some replica has done so by itself.
func hasExited(tasks []swarm.Task) (exited bool) {
	for _, task := range tasks {
		switch task.Status.State {
		case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected:
			isSuccessor := func(other swarm.Task) bool { return other.Slot == task.Slot && other.CreatedAt.After(task.CreatedAt) }
			exited = exited || !slices.ContainsFunc(tasks, isSuccessor)
		case swarm.TaskStateShutdown, swarm.TaskStateOrphaned:
		default:
			return false
		}
	}
	return exited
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
