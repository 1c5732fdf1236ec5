package service

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
)

// serviceClient makes up for what docker's commands leave out when they create and update services.
type serviceClient struct {
	client.APIClient
	cmd     *cobra.Command // the one that runs
	console *console.Console
}

// ServiceCreate prints the warnings itself, because stack deploy drops them.
func (c serviceClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (client.ServiceCreateResult, error) {
	if err := c.chooseDockerSocket(ctx, "", &o.Spec); err != nil {
		return client.ServiceCreateResult{}, err
	}

	r, err := c.APIClient.ServiceCreate(ctx, o)
	for _, w := range withoutGuess(r.Warnings) {
		fmt.Fprintln(c.console.Err, console.Printable(w))
	}
	r.Warnings = nil
	return r, err
}

// ServiceUpdate resolves --image, which version 29 of docker's command forgets.
func (c serviceClient) ServiceUpdate(ctx context.Context, id string, o client.ServiceUpdateOptions) (client.ServiceUpdateResult, error) {
	if skip, err := c.cmd.Flags().GetBool("no-resolve-image"); err == nil && c.cmd.Flags().Changed("image") {
		o.QueryRegistry = !skip
	}
	if err := applyForgotten(c.cmd.Flags(), &o.Spec); err != nil {
		return client.ServiceUpdateResult{}, err
	}

	if err := c.chooseDockerSocket(ctx, id, &o.Spec); err != nil {
		return client.ServiceUpdateResult{}, err
	}

	if o.Spec.Labels[api.LabelStopped] == "true" { // no replica will come, as the daemon's warning says
		_ = c.cmd.Flags().Set("detach", "true") // all that update have the flag
	}

	if maySwitch, _ := c.cmd.Flags().GetBool("switch-storage"); maySwitch { // not all that update have the flag
		ctx = console.WithHeader(ctx, api.SwitchStorageHeader, "true")
	}

	r, err := c.APIClient.ServiceUpdate(ctx, id, o)
	r.Warnings = withoutGuess(r.Warnings)
	for i, warning := range r.Warnings { // docker's command prints them as they are
		r.Warnings[i] = console.Printable(warning)
	}
	return r, err
}

// TaskList rewords the tasks' errors for tables and progress bars, which cut them off. Scripts with --format get the API's.
func (c serviceClient) TaskList(ctx context.Context, o client.TaskListOptions) (client.TaskListResult, error) {
	r, err := c.APIClient.TaskList(ctx, o)
	if c.cmd != nil && !c.cmd.Flags().Changed("format") {
		for i, task := range r.Items {
			if c.cmd.Name() == "ps" {
				task.Status.Err = errorWithExits(task)
			}
			r.Items[i].Status.Err = console.Printable(api.PlainTaskError(task.Status.Err))
		}
	}
	return r, err
}

// errorWithExits adds the exits that a task has run on after to its error. Under Swarm, each would have a row of its own.
func errorWithExits(task swarm.Task) string {
	exits := failure.ExitsToShow(task)
	hasEndedByItself := task.Status.State == swarm.TaskStateFailed || task.Status.State == swarm.TaskStateComplete
	switch {
	case exits.Count == 0, exits.Count == 1 && hasEndedByItself:
		return task.Status.Err
	case task.Status.Err == "" && exits.OutOfMemory: // the column has room only for the reason
		if exits.Count == 1 {
			return exits.Err
		}
		return exits.Err + "; " + failure.Exits(exits)
	case task.Status.Err == "":
		return failure.Exits(exits)
	}
	return task.Status.Err + "; " + failure.Exits(exits)
}

// NetworkRemove words its error as ours are, because stack rm prints that itself. As in compose down, a network stays for a container.
func (c serviceClient) NetworkRemove(ctx context.Context, id string, o client.NetworkRemoveOptions) (client.NetworkRemoveResult, error) {
	result, err := worded(c.APIClient.NetworkRemove(ctx, id, o))
	if c.console.IsNetworkInUse(err) {
		c.console.Warn([]string{"the network stays: " + err.Error()})
		return result, nil
	}
	return result, err
}

// SecretRemove does as NetworkRemove.
func (c serviceClient) SecretRemove(ctx context.Context, id string, o client.SecretRemoveOptions) (client.SecretRemoveResult, error) {
	return worded(c.APIClient.SecretRemove(ctx, id, o))
}

// ConfigRemove does as NetworkRemove.
func (c serviceClient) ConfigRemove(ctx context.Context, id string, o client.ConfigRemoveOptions) (client.ConfigRemoveResult, error) {
	return worded(c.APIClient.ConfigRemove(ctx, id, o))
}

func worded[T any](result T, err error) (T, error) {
	if err != nil {
		err = apierror.New(err, "%s", console.Plain(err.Error()))
	}
	return result, err
}

// withoutGuess drops the client library's warning that hosts will resolve a tag on their own. The daemon resolves it, and
// warns if it cannot.
func withoutGuess(warnings []string) []string {
	return slices.DeleteFunc(warnings, func(w string) bool { return strings.Contains(w, "could not be accessed on a registry") })
}
