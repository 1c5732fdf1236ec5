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

// readContent reads the new content. It stops at the size limit, which is enough for the daemon to refuse a larger file.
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
	if err := r.watcher.ignorePastFailures(ctx); err != nil {
		return err
	}

	begun, err := r.watcher.cluster.Replace(ctx, r.noun, r.name, data)
	r.c.Warn(begun.Warnings)
	switch {
	case errdefs.IsNotFound(err):
		return fmt.Errorf("%w: see `minictl %[2]s ls`, or make it with `minictl %[2]s create`", err, r.noun)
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
		r.watcher.watch(name, name)
	}
	end, err := r.await(ctx, begun)
	if err != nil {
		return err
	}
	return r.reportResult(end)
}

const replacePollInterval = 200 * time.Millisecond

// await polls the replacement, which the leader carries out, until it has completed or been rolled back.
func (r *replacer) await(ctx context.Context, last api.Replacement) (api.Replacement, error) {
	if last.Ended() {
		return last, nil
	}
	resumeHint := fmt.Sprintf("The cluster goes on with the update of %s. Repeat the command to wait for it.", r.name)
	read := func(ctx context.Context) (api.Replacement, error) {
		return r.watcher.cluster.Replacement(ctx, r.noun, r.name)
	}
	err := console.Follow(ctx, r.c, replacePollInterval, resumeHint, read, func(current api.Replacement) (bool, error) {
		if current.ID != last.ID {
			return false, fmt.Errorf("another update of %s has taken over", r.name)
		}
		r.printProgress(ctx, last, current)
		last = current
		return last.Ended(), nil
	})
	if ctx.Err() != nil {
		fmt.Fprintln(r.c.Err, resumeHint)
	}
	return last, err
}

// printProgress prints what has happened between two answers of the daemon.
func (r *replacer) printProgress(ctx context.Context, previous, current api.Replacement) {
	isRollback := current.Error != "" && current.State != swarm.UpdateStatePaused && current.State != swarm.UpdateStateUpdating
	rollbackBegins := isRollback && previous.State == swarm.UpdateStateUpdating
	r.watcher.reportProgress(ctx, rollbackBegins) // the cause belongs above "Rolling back"
	if rollbackBegins {
		fmt.Fprintln(r.c.Out, "Rolling back")
	}

	for _, name := range previous.Pending {
		if !isRollback && !slices.Contains(current.Pending, name) {
			fmt.Fprintf(r.c.Out, "%s: done\n", name)
		}
	}
}

// reportResult prints the success of a replacement that has ended, or returns its failure.
func (r *replacer) reportResult(end api.Replacement) error {
	failed := "the update of " + r.noun + " " + r.name + " has failed in " + end.Error
	switch end.State {
	case swarm.UpdateStateCompleted:
		fmt.Fprintf(r.c.Out, "%s is updated.\n", r.name)
		return nil
	case swarm.UpdateStatePaused:
		return fmt.Errorf("%s %s has its new content, but its update waits in %s\nThat service gets it as soon as it can: see `minictl service ps`",
			r.noun, r.name, end.Error)
	case swarm.UpdateStateRollbackCompleted:
		return errors.New(failed + "\nThe " + r.noun + " and its services have the old content again" + r.describeKept(end.Kept))
	}
	return fmt.Errorf("%s\nThe %s has its old content again, but going back has failed in %s\nSee `minictl service ps`%s",
		failed, r.noun, end.UndoError, r.describeKept(end.Kept))
}

// describeKept returns the last lines about the services that a rollback has left with the new content.
func (r *replacer) describeKept(services []string) string {
	var text strings.Builder
	for _, name := range services {
		fmt.Fprintf(&text, "\nWARNING: %s keeps the new content, because it is still starting, and may be importing or migrating its data.\n"+
			"To follow it:\n  minictl service logs -f %[1]s\n"+
			"To interrupt it, or once it is ready, give all services the same content:\n  minictl %s update %s FILE", name, r.noun, r.name)
	}
	return text.String()
}
