package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
)

// upOptions are the flags of compose up.
type upOptions struct {
	deploy.Up
	abort   abortRule
	logs    logsOptions
	timeout *int // --timeout; may be nil

	detach             bool
	attach, noAttach   []string
	attachDependencies bool
}

// upScope has the services that an attached up deals with, by their short names.
type upScope struct {
	started []string // the named services and their dependencies, or all
	shown   []string // whose logs are printed
	watched []string // whose exits end the command
	stopped []string // by an abort
}

func (g *global) newUpCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "up [OPTIONS] [SERVICE...]",
		Short: "Build and deploy the project, or the named services and their dependencies",
		Long: `Build and deploy the project, as minictl deploy does, and follow its logs until
all services have exited. Ctrl-C leaves the services running.

With -d, the command returns once all replicas are ready. The cluster still
rolls back an update that fails soon after.

With --exit-code-from or --abort-on-container-*, nothing is rolled back, and the
services stop when the command ends.`,
		Example: `  minictl compose up -d
  minictl compose up --wait
  minictl compose -p ci up --exit-code-from tests`,
		ValidArgsFunction: g.completeServices,
	}

	o := upOptions{logs: logsOptions{follow: true, tail: "all"}}
	fs := cmd.Flags()
	o.AddFlags(g.c, cmd)
	o.logs.addLayoutFlags(fs, "")
	timeout := addTimeout(cmd)
	fs.BoolVarP(&o.detach, "detach", "d", false, "Return once the replicas are ready, without following logs")
	fs.BoolVar(&o.Wait, "wait", false, "Wait until the release has succeeded or is rolled back, without following logs")
	fs.IntVar(&o.WaitSeconds, "wait-timeout", 0, "Roll back if the services are not ready after this many seconds")
	fs.BoolVar(&o.NoStart, "no-start", false, "Leave new and changed services stopped")
	fs.StringArrayVar(&o.attach, "attach", nil, "Follow the logs of only these services")
	fs.StringArrayVar(&o.noAttach, "no-attach", nil, "Do not follow the logs of these services")
	fs.BoolVar(&o.attachDependencies, "attach-dependencies", false, "Also follow the logs of the services that the named ones depend on")
	fs.BoolVar(&o.abort.onExit, "abort-on-container-exit", false, "Stop the services when a replica exits, and exit with its code")
	fs.BoolVar(&o.abort.onFailure, "abort-on-container-failure", false, "Stop the services when a replica fails, and exit with its code")
	fs.StringVar(&o.abort.codeFrom, "exit-code-from", "", "Exit with this service's code. Implies --abort-on-container-exit")
	ignoreSwitches(cmd, "menu")
	fs.BoolP("watch", "w", false, "")
	refuseFlag(cmd, "watch", "run the command again after an edit")

	cmd.RunE = func(cmd *cobra.Command, names []string) error {
		o.timeout = timeout()
		return g.up(cmd.Context(), names, o)
	}
	return cmd
}

func (g *global) newCreateCommand() *cobra.Command {
	o := upOptions{Up: deploy.Up{NoStart: true}}
	cmd := &cobra.Command{
		Use:               "create [OPTIONS] [SERVICE...]",
		Short:             "Build and deploy the project, but leave new and changed services stopped",
		Example:           "  minictl compose create",
		ValidArgsFunction: g.completeServices,
		RunE:              func(cmd *cobra.Command, names []string) error { return g.up(cmd.Context(), names, o) },
	}
	o.AddFlags(g.c, cmd)
	return cmd
}

// check refuses the flags that contradict each other.
func (o upOptions) check() error {
	switch {
	case o.abort.onExit && o.abort.onFailure:
		return errors.New("--abort-on-container-exit and --abort-on-container-failure are incompatible")
	case o.abort.isSet() && (o.detach || o.Wait):
		return errors.New("--exit-code-from and --abort-on-container-* stay with the services: leave out --detach and --wait")
	}
	return nil
}

func (g *global) up(ctx context.Context, names []string, o upOptions) error {
	if err := o.check(); err != nil {
		return err
	}

	run := &upRun{global: g, upOptions: o, began: time.Now(), stopper: newContainerStopper(g.c)}
	defer run.stopper.requests.Wait()

	request := o.Up
	request.Services = names
	request.Attached = !o.detach && !o.Wait && !o.NoStart
	request.PlainProgress = g.progress == "plain" || g.progress == "quiet"
	// To a rollout, a test that fails is a broken release. So under an abort rule the client starts the services itself.
	request.NoStart = o.NoStart || o.abort.isSet()
	request.Observer = run
	if err := request.Run(ctx, g.c, g.files); err != nil || o.DryRun() {
		return err
	}
	return run.afterDeploy(ctx, request.Attached)
}

// upRun is one run of compose up.
type upRun struct {
	*global
	upOptions
	began   time.Time
	stopper *containerStopper

	project   *project
	scope     upScope
	rolloutID string // empty if the deploy had nothing to do
}

// Loaded implements deploy.Observer.
func (r *upRun) Loaded(ctx context.Context, files *composefile.Project) (err error) {
	r.scope, err = r.scopeOf(files.Model(), files.Options().Services)
	if err != nil {
		return err
	}
	r.project, err = r.newProject(files.Name, files)
	if err != nil || r.timeout == nil {
		return err
	}

	// The deploy may replace what runs, and a host would kill that sooner than --timeout promises.
	if err := r.project.refresh(ctx); err != nil {
		return err
	}
	return checkTimeout(slices.DeleteFunc(r.project.deployed(r.scope.started), service.hasEnded), r.timeout)
}

// Progressed implements deploy.Observer. It applies --timeout to the replicas that the rollout replaces.
func (r *upRun) Progressed(ctx context.Context, rollout *api.StackRollout) {
	r.rolloutID = rollout.ID
	if r.timeout != nil {
		r.stopper.stopEndingReplicas(ctx, r.project, *r.timeout, func(swarm.Task) bool { return true })
	}
}

// scopeOf applies the arguments and the flags to the files, by docker compose's rules.
func (o upOptions) scopeOf(model *types.Project, names []string) (upScope, error) {
	policy := types.IncludeDependencies
	if o.NoDeps() {
		policy = types.IgnoreDependencies
	}
	var scope upScope
	err := model.ForEachService(names, func(name string, s *types.ServiceConfig) error {
		scope.started = append(scope.started, name)
		isShown := slices.Contains(o.attach, name)
		if len(o.attach) == 0 {
			wantsAttach := s.Attach == nil || *s.Attach
			isShown = slices.Contains(names, name) || wantsAttach && (len(names) == 0 || o.attachDependencies)
		}
		if isShown && !slices.Contains(o.noAttach, name) {
			scope.shown = append(scope.shown, name)
		}
		return nil
	}, policy)
	if err != nil {
		return scope, err
	}
	slices.Sort(scope.shown)

	for _, name := range append([]string{o.abort.codeFrom}, o.attach...) {
		if name != "" && !slices.Contains(scope.started, name) {
			return scope, fmt.Errorf("no such service: %s: it is not among those that this command starts", name)
		}
	}

	scope.watched = scope.started
	scope.stopped = scope.started
	if len(names) > 0 {
		scope.watched = names
		scope.stopped = names
	} else if len(scope.shown) > 0 {
		scope.watched = scope.shown
	}
	if o.abort.codeFrom != "" {
		scope.watched = append(slices.Clip(scope.watched), o.abort.codeFrom)
		scope.stopped = append(slices.Clip(scope.stopped), o.abort.codeFrom)
	}
	return scope, nil
}

func (r *upRun) afterDeploy(ctx context.Context, attached bool) error {
	p := r.project
	if r.RemoveOrphans() || p.model.RemoveOrphans {
		p.removeExitedOneOffs(ctx)
	}
	if r.NoStart {
		fmt.Fprintf(p.c.Err, "To start the services:\n  %s start\n", p.command())
	}
	if !attached {
		return nil
	}

	if err := p.refresh(ctx); err != nil {
		return err
	}
	if err := checkTimeout(p.deployed(r.scope.started), r.timeout); err != nil && r.abort.isSet() {
		p.c.Warn([]string{err.Error()})
	}

	since, err := p.daemonTime(ctx, r.began)
	if err != nil {
		return err
	}
	r.logs.since = formatTime(since)
	if r.abort.isSet() {
		return r.runUntilAbort(ctx)
	}
	return r.followUntilExit(ctx)
}

// showLogsDuring calls work, and meanwhile prints the logs of the attached services.
func (r *upRun) showLogsDuring(ctx context.Context, work func(context.Context) error) error {
	if len(r.scope.shown) == 0 {
		return work(ctx)
	}
	reader, err := r.project.newLogReader(ctx, r.scope.shown, r.logs)
	if err != nil {
		return err
	}
	reader.isOptional = r.abort.isSet()
	return reader.followDuring(ctx, work)
}

// followUntilExit is an attached up without an abort rule. It fails only if the release does.
func (r *upRun) followUntilExit(ctx context.Context) error {
	p := r.project
	fmt.Fprintln(p.c.Err, "Following the logs. Ctrl-C stops nothing.")
	err := r.showLogsDuring(ctx, func(ctx context.Context) error { return p.awaitExit(ctx, r.scope.watched, service.hasEnded) })
	if ctx.Err() != nil {
		fmt.Fprintf(p.c.Err, "\n%s runs on. To stop it: %s stop\n", p.name, p.command())
	}
	if err != nil {
		return err
	}

	stack, err := p.cluster.Stack(ctx, p.name)
	if err != nil || stack.Rollout == nil || stack.Rollout.ID != r.rolloutID {
		return err
	}
	return deploy.RolloutError(p.name, stack.Rollout)
}
