// Package service adapts docker's own service, stack, secret and config commands, and node ps, to minictl's client.
// Reusing these 8,000 lines keeps every flag and message the same as docker's.
//
// Only the daemon binary imports this package, because it slows down start-up. The CLI binary has placeholders (package
// embedded) that execute the daemon binary. CPU time on a busy two-core machine, where docker's "service ls" takes 46 ms:
//
//	minictl --version                              26 ms, a program of 14 MB
//	the same with docker's commands imported       46 ms, 29 MB
//	minictl service ls, where a daemon runs        26 + 76 ms
//	minictl service ls, which has to unpack first  380 ms
//
// The package accounts for 10 MB of the daemon binary's 55 MB, or 3 MB compressed.
package service

import (
	"errors"
	"slices"
	"strings"

	"github.com/docker/cli/cli"
	"github.com/docker/cli/cli/command/commands"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/adopt"
	"github.com/minictl/minictl/cmd/internal/cli/build"
	"github.com/minictl/minictl/cmd/internal/cli/compose"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
	"github.com/minictl/minictl/cmd/internal/cli/env"
	"github.com/minictl/minictl/cmd/internal/cli/handback"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// Commands returns deploy, compose, env, service, stack, secret and config, and a node command with the subcommands that package node lacks.
// The commands of package build follow, since they too are linked into the daemon binary alone.
func Commands(c *console.Console) []*cobra.Command {
	docker, s := &cobra.Command{}, &dockerCLI{c: c}
	commands.AddCommands(docker, s)

	var taken []*cobra.Command
	for _, cmd := range docker.Commands() {
		switch cmd.Name() {
		case "service":
			cmd.AddCommand(rebalance(c), trigger(c), bind(c), volumes(c))
		case "secret", "config":
			rm, _, _ := cmd.Find([]string{"rm"})
			cmd.AddCommand(replace(c, cmd.Name(), rm))
		case "stack":
		case "node":
			keep(cmd, "ps")
		default:
			continue
		}

		docker.RemoveCommand(cmd)
		cmd.Use = cmd.Name() + " COMMAND"
		cmd.Short = strings.Replace(cmd.Short, "Swarm ", "", 1)
		cmd.SetHelpFunc(nil) // stack's help function needs docker's root command
		s.adapt(cmd, cmd.Name())
		if cmd.Name() == "stack" {
			cmd.AddCommand(deploy.NewRollbackCommand(c), deploy.NewHistoryCommand(c), compose.NewStackLogsCommand(c))
			cmd.AddCommand(deploy.NewProtectCommands(c)...)
			cmd.AddCommand(deploy.NewLimitCommand(c), deploy.NewOutdatedCommand(c), handback.NewCommand(c))
			rm, _, _ := cmd.Find([]string{"rm"})
			compose.ExtendStackRemove(c, rm)
			ls, _, _ := cmd.Find([]string{"ls"})
			ls.RunE = func(ls *cobra.Command, _ []string) error { return listStacks(ls, c) }
		}
		if cmd.Name() == "service" {
			cmd.AddCommand(compose.NewServiceRestartCommand(c))
		}
		taken = append(taken, cmd)
	}
	taken = append(taken, deploy.NewCommand(c), compose.NewCommand(c), env.NewCommand(c), adopt.NewCommand(c))
	return append(taken, build.Commands(c)...)
}

// keep removes all subcommands of cmd except those named.
func keep(cmd *cobra.Command, names ...string) {
	for _, sub := range cmd.Commands() {
		if !slices.Contains(names, sub.Name()) {
			cmd.RemoveCommand(sub)
		}
	}
}

// guarded are docker's commands that the daemon may refuse until the user confirms.
var guarded = []string{"stack rm", "stack deploy", "service create", "service rm", "service update", "service rollback", "secret rm", "config rm"}

// adapt adds examples and minictl's error handling to cmd and its subcommands.
func (s *dockerCLI) adapt(cmd *cobra.Command, path string) {
	for _, sub := range cmd.Commands() {
		s.adapt(sub, path+" "+sub.Name())
	}
	cmd.Example = examples[path]
	addScheduleFlag(cmd, path)
	s.addRouteFlags(cmd, path)
	s.extendPublishFlag(cmd, path)
	if path == "service update" || path == "stack deploy" {
		cmd.Flags().Bool("switch-storage", false, "Start without the data that a new image or constraint leaves behind")
	}
	if slices.Contains(guarded, path) {
		requester.AddConfirmFlag(cmd)
	}

	if check := cmd.Args; check != nil {
		cmd.Args = func(cmd *cobra.Command, args []string) error { return plain(check(cmd, args)) }
	}

	if run := cmd.RunE; run != nil {
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			if _, err := s.c.Client(); err != nil {
				return err
			}
			s.cmd = cmd
			if err := s.checkManager(cmd.Context(), path); err != nil {
				return err
			}
			if err := s.checkStack(cmd, args); err != nil {
				return err
			}
			if path == "stack rm" {
				if err := s.checkNoRouteOpens(cmd.Context(), args); err != nil {
					return err
				}
			}
			s.c.Warn(droppedFlags(cmd.Flags()))

			if detach, err := cmd.Flags().GetBool("detach"); err == nil && !detach {
				quiet, _ := cmd.Flags().GetBool("quiet")
				s.watcher = newWatcher(s.Client(), s.c.Err, s.c.Out.IsTerminal() && !quiet)
				defer s.watcher.finish(cmd.Context())
			}

			err := run(cmd, args)
			if err == nil && path == "stack rm" {
				return s.endCopies(cmd.Context(), args)
			}
			if err == nil {
				err = errors.Join(s.changeCopies(cmd.Context(), s.copies), s.showJobs(cmd.Context()))
			}
			if err == nil && s.watcher != nil && cmd.Context().Err() == nil {
				err = s.watcher.awaitScaleDown(cmd.Context())
			}
			if err == nil {
				s.warnOfClosedPorts(cmd.Context())
				err = s.showRoutes(cmd.Context(), path)
			}
			return exit(nameForbidden(err))
		}
	}
}

// plain strips the program name from an error, because Main adds it.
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
