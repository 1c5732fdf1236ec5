package service

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// replace returns minictl secret update or minictl config update. rm is the sibling whose completion it borrows.
func replace(c *console.Console, noun string, rm *cobra.Command) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "update [OPTIONS] " + strings.ToUpper(noun) + " file|-",
		Short: "Replace a " + noun + "'s content in the services that use it",
		Long: "Replace a " + noun + "'s content with that of a file or STDIN. The services that use it get a rolling update, and if one\n" +
			"fails, all go back to the old content. The cluster finishes that even if the command is interrupted.",
		Args: console.Exactly(2),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveDefault
			}
			return rm.ValidArgsFunction(cmd, args, prefix)
		},
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			data, err := readContent(c.In, args[1])
			if err != nil {
				return err
			}

			r := &replacer{c: c, noun: noun, name: args[0], watcher: newWatcher(cl, c.Err, false)}
			return r.run(ctx, data, detach)
		}),
	}

	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "Exit immediately instead of waiting for the services")
	return cmd
}

// readContent reads no more than the daemon needs to see that it is too much.
func readContent(stdin io.Reader, file string) ([]byte, error) {
	if file == "-" {
		return io.ReadAll(io.LimitReader(stdin, api.MaxConfig))
	}

	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, api.MaxConfig))
}

// replacer is one run of the command.
type replacer struct {
	c          *console.Console
	noun, name string
	watcher    *watcher
}

func (r *replacer) run(ctx context.Context, data []byte, detach bool) error {
	before, err := r.watcher.TaskList(ctx, client.TaskListOptions{})
	if err != nil {
		return err
	}

	begun, err := r.watcher.cluster.Replace(ctx, r.noun, r.name, data)
	switch r.c.Warn(begun.Warnings); {
	case errdefs.IsNotFound(err):
		return r.explainMissing(ctx, err)
	case err != nil:
		return err
	case begun.ID == "":
		fmt.Fprintf(r.c.Out, "%s is unchanged.\n", r.name)
		return nil
	case len(begun.Services) > 0:
		fmt.Fprintf(r.c.Out, "Updating %s\n", strings.Join(begun.Services, ", "))
	}
	if detach {
		return nil
	}

	for _, name := range begun.Services {
		r.watcher.watch(name, name, before.Items)
	}
	end, err := r.await(ctx, begun)
	if err != nil {
		return err
	}
	return r.conclude(end)
}

// explainMissing tells a name that is not found from a route that is not.
func (r *replacer) explainMissing(ctx context.Context, cause error) (err error) {
	if r.noun == "secret" {
		_, err = r.watcher.SecretInspect(ctx, r.name, client.SecretInspectOptions{})
	} else {
		_, err = r.watcher.ConfigInspect(ctx, r.name, client.ConfigInspectOptions{})
	}

	if err == nil {
		return fmt.Errorf("this daemon cannot update a %s: upgrade minictl on all hosts", r.noun)
	}
	return fmt.Errorf("%w: see `minictl %[2]s ls`, or make it with `minictl %[2]s create`", cause, r.noun)
}

const (
	askEvery = 200 * time.Millisecond
	// outage is how long the command outlasts a daemon that does not answer.
	outage = time.Minute
)

// await follows a replacement to its end.
func (r *replacer) await(ctx context.Context, last api.Replacement) (api.Replacement, error) {
	goesOn := fmt.Sprintf("The cluster goes on with the update of %s. Repeat the command to wait for it.", r.name)
	for heard := time.Now(); !last.Ended(); {
		if !wait.Sleep(ctx, askEvery) {
			fmt.Fprintln(r.c.Err, goesOn)
			return last, ctx.Err()
		}

		now, err := r.watcher.cluster.Replacement(ctx, r.noun, r.name)
		switch {
		case errdefs.IsNotFound(err):
			return last, err
		case err != nil && time.Since(heard) > outage:
			return last, fmt.Errorf("%s\n%s", r.c.Explain(err), goesOn)
		case err != nil:
			continue
		case now.ID != last.ID:
			return last, fmt.Errorf("another update of %s has taken over", r.name)
		}

		r.show(ctx, last, now)
		last, heard = now, time.Now()
	}
	return last, nil
}

func (r *replacer) show(ctx context.Context, was, now api.Replacement) {
	forward := now.State == swarm.UpdateStateUpdating || now.State == swarm.UpdateStateCompleted
	turned := was.State == swarm.UpdateStateUpdating && !forward
	if w := r.watcher; turned || time.Since(w.looked) >= lookEvery {
		w.mu.Lock()
		w.look(ctx, turned)
		w.mu.Unlock()
	}
	if turned {
		fmt.Fprintln(r.c.Out, "Rolling back")
	}

	for _, name := range was.Pending {
		if forward && !slices.Contains(now.Pending, name) {
			fmt.Fprintf(r.c.Out, "%s: done\n", name)
		}
	}
}

func (r *replacer) conclude(end api.Replacement) error {
	failed := "the update of " + r.noun + " " + r.name + " has failed in " + end.Error
	switch end.State {
	case swarm.UpdateStateCompleted:
		fmt.Fprintf(r.c.Out, "%s is updated.\n", r.name)
		return nil
	case swarm.UpdateStateRollbackCompleted:
		return errors.New(failed + "\nThe " + r.noun + " and its services have the old content again")
	}
	return fmt.Errorf("%s\nThe %s has its old content again, but going back has failed in %s\nSee `minictl service ps`",
		failed, r.noun, end.UndoError)
}
