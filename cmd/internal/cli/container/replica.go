package container

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Scripts for docker compose pass a replica to the commands for containers: by the ID that compose ps -q prints, by a name such
// as shop-db-1, or by its container_name. The commands that look into a container, or stop, start or remove it, follow such a
// reference to its host.

// idPrefix matches the references that are taken for IDs. A worker reports its own IDs, and must not pass one off as a name.
var idPrefix = regexp.MustCompile(`^[0-9a-f]{12,64}$`)

// onContainerHost calls do for a container of the daemon's own host. If there is no such container and ref stands for a replica,
// it calls do again, with the client of the replica's host and the container's ID.
func onContainerHost(ctx context.Context, c *console.Console, ref string, do func(cl *client.Client, ref string) error) error {
	return onCheckedHost(ctx, c, ref, func(swarm.Task) error { return nil }, do)
}

// onLastingContainerHost is onContainerHost for the commands that stop or start a container. It refuses a replica for which the
// cluster would undo that. verb is the command's name, which compose has too.
func onLastingContainerHost(ctx context.Context, c *console.Console, verb, ref string, do func(cl *client.Client, ref string) error) error {
	return onCheckedHost(ctx, c, ref, func(task swarm.Task) error { return requireLasting(task, verb, ref) }, do)
}

// requireLasting returns an error unless a user may stop and start the task's container.
func requireLasting(task swarm.Task, verb, ref string) error {
	labels := task.Spec.ContainerSpec.Labels
	switch {
	case task.Labels[api.LabelLasting] == "true":
		return nil
	case labels[api.LabelOwnNames] != "true":
		id := untrusted.Word(task.Status.ContainerStatus.ContainerID) // a worker may have reported it
		command := fmt.Sprintf("minictl --node %s %s %.12s", task.NodeID, verb, id)
		return fmt.Errorf("%s is a replica of a Swarm service, which replaces a stopped container. To %s it anyway, run `%s`", ref, verb, command)
	}

	why := "the cluster would replace it"
	if task.JobIteration != nil {
		why = "it is a run of a job"
	}
	return fmt.Errorf("cannot %s %s: %s: run `minictl compose -p %s %s %s`",
		verb, ref, why, labels[api.LabelComposeProject], verb, labels[api.LabelComposeService])
}

// onCheckedHost is onContainerHost with a check of the replica's task before the second call.
func onCheckedHost(
	ctx context.Context, c *console.Console, ref string, check func(swarm.Task) error, do func(cl *client.Client, ref string) error,
) error {
	cl, err := c.Client()
	if err != nil {
		return err
	}

	err = do(cl, ref)
	if !c.IsMissingContainer(ctx, err) || c.Daemon.Node != "" { // if anything else is missing, an exec may have run already
		return err
	}
	tasks := findTasks(ctx, cl, ref)
	if len(tasks) == 0 {
		return err
	}

	task := slices.MinFunc(tasks, byPreference)
	if slices.ContainsFunc(tasks, func(other swarm.Task) bool { return other.ServiceID != task.ServiceID || other.Slot != task.Slot }) {
		return fmt.Errorf("%s stands for several replicas: use the ID that minictl compose ps -q shows", ref)
	}
	if err := check(task); err != nil {
		return err
	}

	cl, err = c.ClientOn(task.NodeID)
	if err != nil {
		return err
	}
	err = do(cl, task.Status.ContainerStatus.ContainerID)
	labels := task.Spec.ContainerSpec.Labels
	if c.IsMissingContainer(ctx, err) && task.Labels[api.LabelLasting] == "true" { // as after a prune
		return apierror.New(console.ErrContainerRemoved, "the container of %s has been removed: for a new one, run `minictl compose -p %s start %s`",
			ref, labels[api.LabelComposeProject], labels[api.LabelComposeService])
	}
	return err
}

// findTasks returns the tasks whose containers ref stands for. A worker finds none, nor does a host outside a cluster.
func findTasks(ctx context.Context, cl *client.Client, ref string) (found []swarm.Task) {
	tasks, _ := cl.TaskList(ctx, client.TaskListOptions{Filters: client.Filters{}.Add("label", api.LabelStack)})
	if len(tasks.Items) == 0 {
		return nil
	}
	nodes, _ := cl.NodeList(ctx, client.NodeListOptions{}) // only global services need them
	hostnames := map[string]string{}
	for _, node := range nodes.Items {
		hostnames[node.ID] = node.Description.Hostname
	}

	for _, task := range tasks.Items {
		status := task.Status.ContainerStatus
		switch {
		case status == nil || status.ContainerID == "" || task.Spec.ContainerSpec == nil:
		case idPrefix.MatchString(ref) && strings.HasPrefix(status.ContainerID, ref),
			strings.HasSuffix(ref, "."+task.ID), // the container's own name, such as shop_db.1.TASK
			slices.Contains(replicaNames(task, tasks.Items, hostnames), ref):
			found = append(found, task)
		}
	}
	return found
}

// replicaNames returns a replica's container_name, and its names in compose.
func replicaNames(task swarm.Task, all []swarm.Task, hostnames map[string]string) []string {
	place := api.ReplicaPlace{Slot: task.Slot, IsJob: task.JobIteration != nil, Host: hostnames[task.NodeID]}
	if place.IsGlobal() {
		for _, other := range all {
			if other.ServiceID == task.ServiceID {
				place.ServiceHosts = append(place.ServiceHosts, cmp.Or(hostnames[other.NodeID], other.NodeID))
			}
		}
	}

	labels := task.Spec.ContainerSpec.Labels
	names := place.Names(labels[api.LabelComposeProject], labels[api.LabelComposeService])
	if options, err := api.RunOptionsOf(task.Spec); err == nil && options.Name != "" {
		names = append(names, options.Name)
	}
	return names
}

// withLocated is Console.WithClient for a command whose first argument is a container or a replica.
func withLocated(c *console.Console, do func(context.Context, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		return onContainerHost(cmd.Context(), c, args[0], func(cl *client.Client, ref string) error {
			return do(cmd.Context(), cl, append([]string{ref}, args[1:]...))
		})
	}
}

// containerFunc acts on one container.
type containerFunc func(ctx context.Context, cl *client.Client, ref string) error

// withEachLocated calls do for containers and replicas, all at once.
func withEachLocated(cmd *cobra.Command, c *console.Console, refs []string, do containerFunc) error {
	return c.EachAtOnce(cmd.Context(), refs, cmd.Name()+" containers", func(ctx context.Context, ref string) error {
		return onContainerHost(ctx, c, ref, func(cl *client.Client, ref string) error { return do(ctx, cl, ref) })
	})
}

// stopEach is withEachLocated for the commands that stop a container.
func stopEach(cmd *cobra.Command, c *console.Console, refs []string, do containerFunc) error {
	return c.EachAtOnce(cmd.Context(), refs, cmd.Name()+" containers", func(ctx context.Context, ref string) error {
		return onLastingContainerHost(ctx, c, cmd.Name(), ref, func(cl *client.Client, ref string) error { return do(ctx, cl, ref) })
	})
}

// startEach is stopEach for the commands that start a container. Like docker it takes one after the other, since a container may need
// an earlier one.
func startEach(cmd *cobra.Command, c *console.Console, refs []string, do containerFunc) error {
	return withEach(cmd, c, refs, cmd.Name()+" containers", func(ctx context.Context, _ *client.Client, ref string) error {
		return onLastingContainerHost(ctx, c, cmd.Name(), ref, func(cl *client.Client, ref string) error { return do(ctx, cl, ref) })
	})
}
