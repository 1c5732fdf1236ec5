// Package alert implements the minictl alert commands.
package alert

import (
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

const timeLayout = "2006-01-02 15:04 MST"

// NewCommand returns the minictl alert command.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "alert COMMAND",
		Short:   "Get a message when a problem begins and ends",
		Example: "  minictl alert add ops https://hooks.example.com/TOKEN\n  minictl alert silence 2h",
	}
	cmd.AddCommand(newAddCommand(c), newListCommand(c), newTestCommand(c), newRemoveCommand(c), newSilenceCommand(c))
	return cmd
}

func newTestCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:               "test ALERT",
		Short:             "Send a test message",
		Example:           "  minictl alert test ops",
		Args:              cobra.MatchAll(console.Exactly(1), checkNames),
		ValidArgsFunction: complete.First(1, complete.Alerts(c)),
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if err := clusterapi.New(cl).AlertTest(ctx, args[0]); err != nil {
				return err
			}
			c.Say("The receiver of " + args[0] + " has accepted a test.")
			return nil
		}),
	}
}

func newRemoveCommand(c *console.Console) *cobra.Command {
	return &cobra.Command{
		Use:               "rm ALERT [ALERT...]",
		Aliases:           []string{"remove"},
		Short:             "Remove one or more alerts",
		Example:           "  minictl alert rm ops",
		Args:              cobra.MatchAll(console.AtLeast(1), checkNames),
		ValidArgsFunction: complete.Alerts(c),
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, names []string) error {
			return c.EachError(names, "remove alerts", func(name string) error { return clusterapi.New(cl).AlertRemove(ctx, name) })
		}),
	}
}

// checkNames keeps a URL that was given in place of a name out of the request's path, which the daemon may log.
func checkNames(_ *cobra.Command, names []string) error {
	for _, name := range names {
		if err := api.CheckAlertName(name); err != nil {
			return err
		}
	}
	return nil
}

func newSilenceCommand(c *console.Console) *cobra.Command {
	var stack string
	cmd := &cobra.Command{
		Use:   "silence [OPTIONS] DURATION",
		Short: "Silence alerts for a time",
		Long: `Silence alerts for up to 7 days, for example during maintenance. Heartbeats
continue. Problems that remain when the silence ends are reported then. A
duration of 0 ends the silence.`,
		Example:               "  minictl alert silence 2h\n  minictl alert silence --stack staging 1d\n  minictl alert silence 0",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			return runSilence(ctx, c, clusterapi.New(cl), stack, args[0])
		}),
	}
	cmd.Flags().StringVar(&stack, "stack", "", "Silence only the messages about this stack")
	_ = cmd.RegisterFlagCompletionFunc("stack", complete.Stacks(c))
	return cmd
}

func runSilence(ctx context.Context, c *console.Console, cl *clusterapi.Client, stack, length string) error {
	d, err := duration.Parse(length)
	if err != nil {
		return fmt.Errorf("invalid silence %q: %w, or 0 to end a silence", length, err)
	}

	subject, command := "Alerts", "minictl alert silence"
	if stack == "" {
		err = cl.AlertSilence(ctx, d)
	} else {
		subject += " about " + stack
		command += " --stack " + stack
		err = cl.StackSilence(ctx, stack, d)
	}

	switch {
	case err != nil:
		return err
	case d == 0:
		c.Say(subject + " are not silenced.")
	default:
		fmt.Fprintf(c.Out, "%s are silenced until %s. To end that earlier:\n    %s 0\n", subject, time.Now().Add(d).Format(timeLayout), command)
	}
	return nil
}
