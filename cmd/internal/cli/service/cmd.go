// Package service has docker's own commands for services: service, stack, secret, config, and those of node that are about
// tasks and roles. They are docker's packages on our client, 8,000 lines with every flag, text and wait, kept by others.
//
// Only the program that has the daemon in it imports them; in the command line's own, package inside stands for them and
// becomes that program. Processor time on a busy machine of two cores, where docker's own "service ls" takes 46 ms:
//
//	minictl --version                              26 ms, a program of 14 MB
//	the same with docker's commands imported       46 ms, 29 MB
//	minictl service ls, where a daemon runs        26 + 76 ms
//	minictl service ls, which has to unpack first  380 ms
//
// The daemon's program grows by 10 MB of 55, and by 3 MB as minictl carries it.
package service

import (
	"errors"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command/commands"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Commands gives service, stack, secret and config, and a node that has only what ours lacks.
func Commands(c *console.Console) []*cobra.Command {
	docker, s := &cobra.Command{}, &surroundings{c: c}
	commands.AddCommands(docker, s)

	var taken []*cobra.Command
	for _, cmd := range docker.Commands() {
		switch cmd.Name() {
		case "service":
			cmd.AddCommand(rebalance(c))
		case "stack", "secret", "config":
		case "node":
			keep(cmd, "ps", "promote", "demote")
		default:
			continue
		}

		docker.RemoveCommand(cmd)
		cmd.Use = cmd.Name() + " COMMAND"
		cmd.Short = strings.Replace(cmd.Short, "Swarm ", "", 1)
		cmd.SetHelpFunc(nil) // stack's asks docker's own root for leave
		s.adapt(cmd, cmd.Name())
		taken = append(taken, cmd)
	}
	return taken
}

// keep removes all commands below cmd but these.
func keep(cmd *cobra.Command, names ...string) {
	for _, sub := range cmd.Commands() {
		if !slices.Contains(names, sub.Name()) {
			cmd.RemoveCommand(sub)
		}
	}
}

// adapt gives a command and those below it examples, and has them fail as ours do.
func (s *surroundings) adapt(cmd *cobra.Command, path string) {
	for _, sub := range cmd.Commands() {
		s.adapt(sub, path+" "+sub.Name())
	}
	cmd.Example = examples[path]

	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return plain(check(cmd, args)) }
	}

	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			if _, err := s.c.Client(); err != nil {
				return err
			}
			s.auth = cmd.Flags().Changed("with-registry-auth")
			if detach, err := cmd.Flags().GetBool("detach"); path == "service update" && err == nil && !detach {
				return s.watch(cmd.Context(), args[0], func() error { return exit(run(cmd, args)) })
			}
			return exit(run(cmd, args))
		}
	}
}

// plain takes the program's name off an error, which is printed before every one.
func plain(err error) error {
	if err == nil {
		return nil
	}
	return errors.New(strings.TrimPrefix(err.Error(), "minictl: "))
}

// exit keeps docker's exit code.
func exit(err error) error {
	var status cli.StatusError
	if errors.As(err, &status) && status.StatusCode != 0 {
		return console.Exit(status.StatusCode, err)
	}
	return err
}
