// Package handback implements minictl stack files, which writes the project of a stack's running release into a directory.
//
// A deploy stores an api.ProjectSource with its release. project.go turns that source and the release's configs into a tree of files
// and a list of what the cluster lacks, write.go puts the tree on the disk, and report.go says what to do next.
package handback

import (
	"context"
	"errors"
	"fmt"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewCommand returns minictl stack files.
func NewCommand(c *console.Console) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use:   "files [OPTIONS] STACK",
		Short: "Write the compose files and small mounts of a stack into a directory",
		Long: `Write the compose files and small mounts of a stack's running release into a
new or empty directory, as they were deployed and with their variables unfilled.

Secrets, .env, env files, a build's sources and large mounts are not written.
The command lists what is missing, and prints the deploy that changes nothing.`,
		Example:               `  minictl stack files shop -o shop`,
		Args:                  console.Between(1, 1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if dir == "" {
				return errors.New("name a new or empty directory for the files with -o")
			}
			return run(ctx, c, cl, args[0], dir)
		}),
	}
	cmd.Flags().StringVarP(&dir, "output", "o", "", "Directory to write to, which must be new or empty")
	_ = cmd.MarkFlagDirname("output")
	return cmd
}

func run(ctx context.Context, c *console.Console, cl *client.Client, stack, dir string) error {
	cluster := clusterapi.New(cl)
	files, err := cluster.StackFiles(ctx, stack)
	if err != nil {
		return err
	}
	variables, err := cluster.StackVariables(ctx, stack, true)
	if err != nil {
		return err
	}

	p, err := assemble(stack, files, variables, func(name string) (swarm.ConfigSpec, error) {
		found, err := cl.ConfigInspect(ctx, name, client.ConfigInspectOptions{})
		return found.Config.Spec, err
	})
	if err != nil {
		return err
	}
	failedLinks, err := write(ctx, dir, p.tree)
	if err != nil {
		return fmt.Errorf("%w\nNothing was written", err)
	}
	for _, name := range failedLinks {
		p.require(name, "a symbolic link to "+string(p.tree[name].data)+", which cannot be made here: create it")
		delete(p.tree, name)
	}

	var globalFlags []string
	if c.Daemon.Context != "" {
		globalFlags = []string{"-c", c.Daemon.Context}
	} else if c.Daemon.Host != "" {
		globalFlags = []string{"-H", c.Daemon.Host}
	}
	fmt.Fprint(c.Out, console.Printable(p.report(dir, globalFlags)))
	return nil
}
