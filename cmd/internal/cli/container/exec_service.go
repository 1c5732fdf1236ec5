package container

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewServiceExecCommand returns minictl service exec.
func NewServiceExecCommand(c *console.Console) *cobra.Command {
	var o execOptions
	cmd := &cobra.Command{
		Use:   "exec [OPTIONS] SERVICE[.REPLICA] COMMAND [ARG...]",
		Short: "Execute a command in a replica, on whichever host it runs",
		Long: `Execute a command in a replica of a service, on whichever host it runs. Name a
replica as minictl service ps shows it, or name the service to use its first
running replica. With --node, only the replicas on that host are considered.`,
		Example: `  minictl service exec -it shop_web sh
  minictl service exec shop_web.2 cat /etc/hostname`,
		Args:                  console.AtLeast(2),
		ValidArgsFunction:     complete.First(1, complete.Replicas(c)),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			task, err := findReplica(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}

			cl, err := c.ClientOn(task.NodeID)
			if err != nil {
				return err
			}

			o.container, o.command = task.Status.ContainerStatus.ContainerID, args[1:]
			return runExec(cmd.Context(), cl, c, &o)
		},
	}

	o.addFlags(cmd.Flags())
	return cmd
}

// findReplica returns a task with a running container. It asks the daemon itself, since --node may name a worker.
func findReplica(ctx context.Context, c *console.Console, ref string) (swarm.Task, error) {
	cl, err := c.ClientOn("")
	if err != nil {
		return swarm.Task{}, err
	}

	service, replica, named := strings.Cut(ref, ".") // a service's name has no dots
	filters, where := client.Filters{}.Add("service", service), ""
	if node := c.Daemon.Node; node != "" {
		filters, where = filters.Add("node", node), " on node "+node
	}

	list, err := cl.TaskList(ctx, client.TaskListOptions{Filters: filters})
	if err != nil {
		return swarm.Task{}, err
	}

	tasks := slices.DeleteFunc(list.Items, func(t swarm.Task) bool { return !api.TaskHasProcess(t) || named && !isReplica(t, replica) })
	if !slices.ContainsFunc(tasks, isWanted) {
		tasks = slices.DeleteFunc(tasks, func(t swarm.Task) bool { return isStranded(ctx, cl, t) })
	}

	switch {
	case len(tasks) > 0:
		return slices.MinFunc(tasks, byPreference), nil
	case named:
		return swarm.Task{}, fmt.Errorf("replica %s is not running%s: see `minictl service ps %s`", ref, where, service)
	}
	return swarm.Task{}, fmt.Errorf("no replica of service %s is running%s: see `minictl service ps %s`", service, where, service)
}

// isWanted reports whether a task is meant to go on. A job's is meant to complete.
func isWanted(t swarm.Task) bool {
	return t.DesiredState == swarm.TaskStateRunning || t.DesiredState == swarm.TaskStateComplete
}

// isStranded reports whether a task's host is down. Its state is then the last that was heard, and its replica may have moved on.
func isStranded(ctx context.Context, cl *client.Client, t swarm.Task) bool {
	res, err := cl.NodeInspect(ctx, t.NodeID, client.NodeInspectOptions{})
	return err == nil && res.Node.Status.State == swarm.NodeStateDown
}

// isReplica reports whether a name is the task's slot or, in a global service, its node's ID. The task's ID may follow, as in
// the name of its container.
func isReplica(t swarm.Task, name string) bool {
	own := t.NodeID
	if t.Slot != 0 {
		own = strconv.Itoa(t.Slot)
	}
	return name == own || name == own+"."+t.ID
}

// byPreference puts the tasks that serve first, and last those that are being replaced or whose host is down.
func byPreference(a, b swarm.Task) int {
	rank := func(t swarm.Task) int {
		switch {
		case !isWanted(t):
			return 2
		case t.Status.State != swarm.TaskStateRunning:
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.Slot, b.Slot), b.CreatedAt.Compare(a.CreatedAt))
}
