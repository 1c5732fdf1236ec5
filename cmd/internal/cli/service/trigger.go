package service

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/runtime/wait"
)

// trigger returns the service trigger command, a minictl extension.
func trigger(c *console.Console) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "trigger [OPTIONS] SERVICE",
		Short: "Run a scheduled job now",
		Long: "Run a scheduled job now, or after the run in progress, and wait for the result. Its schedule stays as it is.\n" +
			"Interrupting the command does not stop the run.",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.First(1, complete.Services(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			s, err := cl.ServiceInspect(ctx, args[0], client.ServiceInspectOptions{})
			if err != nil {
				return err
			}

			res, err := clusterapi.New(cl).Trigger(ctx, s.Service.ID)
			if err != nil || detach {
				return err
			}
			return awaitRun(ctx, c, cl, s.Service.Spec.Name, res.Run)
		}),
	}

	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "Exit immediately instead of waiting for the run")
	return cmd
}

// awaitRun returns when a job's run of that number has ended, and says meanwhile what holds it up.
func awaitRun(ctx context.Context, c *console.Console, cl *client.Client, name string, number uint64) error {
	cluster, told := clusterapi.NewPoller(cl), ""
	for range wait.Every(ctx, pollInterval) {
		j, err := jobCalled(ctx, cluster, name)
		switch {
		case err != nil:
			return err
		case j.Last != nil && j.Last.Number >= number:
			return reportRun(ctx, c, cl, name, j.Last)
		case j.Paused():
			return fmt.Errorf("%s has been stopped", name)
		case j.Obstacle == "" && j.Current != nil && j.Current.Number < number:
			j.Obstacle = "another run is in progress"
		}

		if j.Obstacle != "" && j.Obstacle != told {
			fmt.Fprintf(c.Err, "%s waits: %s\n", name, console.Printable(j.Obstacle))
			told = j.Obstacle
		}
	}
	return ctx.Err()
}

func reportRun(ctx context.Context, c *console.Console, cl *client.Client, name string, run *api.JobRun) error {
	if run.Error == "" {
		fmt.Fprintf(c.Out, "%s has succeeded. Its output: minictl service logs %[1]s\n", name)
		return nil
	}

	if t, err := cl.TaskInspect(ctx, run.Task, client.TaskInspectOptions{}); err == nil { // it may have had none
		failure.Report(ctx, cl, c.Err, name, t.Task)
	}
	return fmt.Errorf("%s has failed: %s", name, run.Error)
}

func jobCalled(ctx context.Context, cluster *clusterapi.Client, name string) (api.ScheduledJob, error) {
	all, err := cluster.Jobs(ctx)
	if err != nil {
		return api.ScheduledJob{}, err
	}

	i := slices.IndexFunc(all, func(j api.ScheduledJob) bool { return j.Service == name })
	if i < 0 {
		return api.ScheduledJob{}, fmt.Errorf("%s is no longer a scheduled job", name)
	}
	return all[i], nil
}
