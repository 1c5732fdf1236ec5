package rebalance

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/await"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/cmd/internal/cli/volume"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

const (
	pollInterval = 100 * time.Millisecond
	// settleTimeout is how long services may take to stay up after a move, whether that has succeeded or not.
	settleTimeout = 3 * time.Minute

	repeatAdvice = "repeat the command to finish"
)

// apply makes the moves, one at a time. It goes on after one that has failed, unless that has left its project down.
func (r *rebalancing) apply(ctx context.Context, moves []api.ProjectMove) error {
	var failures []string
	verdicts := await.Source(clusterapi.NewPoller(r.docker).Verdicts)
	for _, move := range moves {
		earlier, err := verdicts.CountExits(ctx, move.Services...)
		if err != nil {
			return err
		}

		fmt.Fprintf(r.console.Out, "Moving %s to %s\n", move.Project, console.Printable(move.To))
		moveErr := r.moveProject(ctx, move)
		if moveErr != nil {
			failures = append(failures, move.Project+": "+apierror.Sentence(moveErr))
		}

		settleCtx, cancel := context.WithTimeout(ctx, settleTimeout)
		unready := await.DescribeUnready(verdicts.Await(settleCtx, move.Services, earlier, await.Monitor))
		cancel()
		if ctx.Err() != nil {
			fmt.Fprintln(r.console.Err, "Interrupted. Nothing is lost: "+repeatAdvice+".")
			return ctx.Err()
		}
		if len(unready) > 0 {
			return fmt.Errorf("stopped, because %s does not serve:\n  %s", move.Project, strings.Join(append(failures, unready...), "\n  "))
		}
		if moveErr == nil {
			fmt.Fprintf(r.console.Out, "%s serves on %s.\n", move.Project, console.Printable(move.To))
		}
	}

	if len(failures) > 0 {
		return fmt.Errorf("not all projects have moved:\n  %s", strings.Join(failures, "\n  "))
	}
	return nil
}

// moveProject moves the volumes first. Once they are on the new host, any later plan takes the services there too.
func (r *rebalancing) moveProject(ctx context.Context, move api.ProjectMove) error {
	for _, part := range move.Parts {
		if len(part.Volumes) == 0 {
			continue
		}
		progress, err := r.cluster.VolumeMove(ctx, api.VolumeMoveRequest{Volumes: part.Volumes, From: part.Host, To: move.To})
		if err != nil {
			return err
		}
		if err := volume.Follow(r.console, progress, repeatAdvice); err != nil {
			return err
		}
		xcopies.WarnOfRisks(ctx, r.cluster, r.console.Err, part.Volumes)
	}
	return MoveServices(ctx, r.console, r.cluster, move, repeatAdvice)
}

// MoveServices has the leader move those of a move's services that are not on the new host, and waits until all are ready there. It moves
// no volumes. advice says what to do after an interruption.
func MoveServices(ctx context.Context, c *console.Console, cluster *clusterapi.Client, move api.ProjectMove, advice string) error {
	dependsOn, err := cluster.StackDependencies(ctx, move.Project)
	if err != nil {
		return err
	}
	for _, dependencies := range dependsOn {
		for i := range dependencies {
			dependencies[i].Required = true // an optional service that stays behind is a failure too
		}
	}

	request := api.StackOperation{Stack: move.Project, Verb: api.VerbMove, Host: move.To, Services: move.Services, DependsOn: dependsOn}
	var response api.OperationResponse
	_, err = console.AwaitTurn(ctx, c.Err, func() (waitsFor string, err error) {
		if response, err = cluster.StackOperate(ctx, request); response.Rollout != nil {
			return "", err
		}
		return response.WaitsFor + " to end", err
	})
	if err != nil {
		return err
	}

	read := func(ctx context.Context) (api.StackRollout, error) {
		return cluster.Operation(ctx, response.Rollout.ID)
	}
	return console.Follow(ctx, c, pollInterval, advice, read, func(rollout api.StackRollout) (isDone bool, err error) {
		if !rollout.State.Ended() || rollout.State == api.ReleaseDeployed {
			return rollout.State.Ended(), nil
		}
		for _, entry := range rollout.Services {
			if f := entry.Failure; f != nil {
				fmt.Fprint(c.Err, failure.Log(f.Log))
			}
		}
		return true, errors.New(rollout.Error)
	})
}
