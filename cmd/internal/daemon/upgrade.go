package daemon

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/upgrade"
)

func installation(cfg config.Config) upgrade.Host {
	return upgrade.Host{DataRoot: cfg.DataRoot, ExecRoot: cfg.ExecRoot, Programs: api.ProgramsDir, Version: cfg.Version, Group: cfg.Group}
}

// orClustersRelease returns err, unless that calls for the daemon of the cluster's release. This process then becomes that daemon,
// unless it has been told to stop: the new program would know nothing of the signal.
func orClustersRelease(ctx context.Context, cfg config.Config, err error) error {
	if !errors.Is(err, upgrade.ErrNotSwitched) {
		return err
	}
	if ctx.Err() != nil {
		return nil //nolint:nilerr // a daemon that is told to stop has not failed
	}

	passSocketsOn()
	return installation(cfg).ExecClustersRelease()
}

// refuseSettings returns why the settings cannot be loaded, unless the daemon of the cluster's release should try them.
func refuseSettings(ctx context.Context, cfg config.Config, cause error) error {
	lock, err := lockFile(filepath.Join(cfg.DataRoot, lockName))
	if err != nil {
		return cause // the data root is missing, or another daemon's
	}
	defer lock.Close()
	return orClustersRelease(ctx, cfg, installation(cfg).RefuseSettings(cause))
}

// leaveToClustersRelease has the cluster's release carry out --halt or --cleanup, if the host has not switched. If that cannot be done,
// this release tries: both must work on a damaged host.
func leaveToClustersRelease(cfg config.Config, log *slog.Logger) {
	if isOther, _ := installation(cfg).RunsClustersRelease(); isOther {
		log.Warn("cannot hand the command to the cluster's release", "err", installation(cfg).ExecClustersRelease())
	}
}

// startSwitch decides whether this daemon may run. If the host goes back later, it calls stop.
func startSwitch(ctx context.Context, cfg config.Config, log *slog.Logger, stop context.CancelCauseFunc) (*upgrade.Switch, error) {
	switching, err := installation(cfg).Start(log.With("component", "upgrade"))
	if err != nil {
		return nil, err
	}

	go func() {
		if err := switching.Run(ctx); err != nil {
			stop(err)
		}
	}()
	return switching, nil
}

// endSwitch returns the error of a daemon that has ended with err.
func endSwitch(ctx context.Context, switching *upgrade.Switch, err error) error {
	switch {
	case goesBack(ctx):
		return upgrade.ErrNotSwitched
	case err != nil && ctx.Err() == nil:
		return switching.Fail(err)
	}
	return err
}

func goesBack(ctx context.Context) bool { return errors.Is(context.Cause(ctx), upgrade.ErrNotSwitched) }

func switchingCluster(cl *cluster.Cluster) upgrade.Cluster {
	return upgrade.Cluster{
		Store: cl.LocalStore.Store(), Sealer: cl.Secrets, Peers: cl.Peers, Members: cl.View.Members, HasLeader: cl.LocalStore.HasLeader,
	}
}

// leadSwitch runs the leader's part in an upgrade. It returns the runner for all other loops, which leads only after that.
func leadSwitch(
	ctx context.Context, g *errgroup.Group, runner leadership.Runner, cl *cluster.Cluster, switching *upgrade.Switch,
) leadership.Runner {
	lead := func(ctx context.Context) error { return switching.Lead(ctx, switchingCluster(cl)) }
	g.Go(func() error {
		runner.Run(ctx, leadership.Loop{Name: "migrations", Run: lead})
		return nil
	})
	return onceSettled(switching, runner)
}

// onceSettled returns a runner that does not lead during a switch.
func onceSettled(switching *upgrade.Switch, runner leadership.Runner) leadership.Runner {
	return leadership.Runner{Log: runner.Log, IsLeader: func() bool { return switching.IsSettled() && runner.IsLeader() }}
}
