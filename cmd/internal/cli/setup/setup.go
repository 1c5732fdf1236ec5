// Package setup implements minictl node add and minictl cluster upgrade, which install minictl on other hosts over ssh, and
// minictl node reboot.
//
// Package login reaches a host, survey describes it, source supplies the program, and plan decides. This package shows the plan
// and carries it out: host.sh changes the host's files, and its daemon's API does the rest.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/setup/source"
)

// Commands returns a node and a cluster command, to be merged with the others of those names.
func Commands(c *console.Console) []*cobra.Command {
	node, cluster := &cobra.Command{Use: "node COMMAND"}, &cobra.Command{Use: "cluster COMMAND"}
	node.AddCommand(newAddCommand(c), newRebootCommand(c))
	cluster.AddCommand(newUpgradeCommand(c))
	return []*cobra.Command{node, cluster}
}

// options are the flags that the commands share.
type options struct {
	from        string
	yes, dryRun bool
}

func (o *options) addFlags(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringVar(&o.from, "from", "", "Install the release in this `folder` or at this URL (default: the programs built with this client)")
	_ = cmd.MarkFlagDirname("from")
	o.addConfirmFlags(cmd)
}

func (o *options) addConfirmFlags(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.BoolVarP(&o.yes, "yes", "y", false, "Answer yes to every question")
	fs.BoolVar(&o.dryRun, "dry-run", false, "Check and print the plan, and change nothing")
}

// source returns what is to be installed.
func (o *options) source(ctx context.Context, c *console.Console) (*source.Source, error) {
	if o.from == "" {
		return source.Client(c.Version)
	}

	if strings.HasPrefix(o.from, "http://") {
		c.Warn([]string{"the checksums come over plain HTTP too: whoever is on the way can replace the release"})
	}
	return source.Release(ctx, o.from)
}

// agree asks a question, if there is somebody to ask. Otherwise the answer is unasked.
func (o *options) agree(ctx context.Context, c *console.Console, question string, unasked bool) (bool, error) {
	if o.yes || !c.In.IsTerminal() {
		return o.yes || unasked, nil
	}

	line, err := c.Ask(ctx, c.Err, question+" [y/N] ")
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}

	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes", nil
}

// confirm prints a plan, and reports whether to carry it out.
func (o *options) confirm(ctx context.Context, c *console.Console, title string, steps, warnings []string) (bool, error) {
	printList(c, title, steps)
	return o.askToGoOn(ctx, c, warnings)
}

func printList(c *console.Console, title string, items []string) {
	fmt.Fprintf(c.Out, "\n%s\n", console.Printable(title))
	for _, item := range items {
		fmt.Fprintf(c.Out, "  - %s\n", console.Printable(item))
	}
}

// askToGoOn ends a printed plan with its warnings, and reports whether to carry it out.
func (o *options) askToGoOn(ctx context.Context, c *console.Console, warnings []string) (bool, error) {
	fmt.Fprintln(c.Out)
	c.Warn(warnings)
	if o.dryRun {
		fmt.Fprintln(c.Out, "This was a dry run: nothing was changed.")
		return false, nil
	}

	yes, err := o.agree(ctx, c, "Go on?", true)
	if err == nil && !yes {
		err = errors.New("nothing was changed")
	}
	return yes, err
}

// say prints a line of progress, which may quote a host.
func say(c *console.Console, format string, args ...any) {
	c.Say(strings.TrimRight(console.Printable(fmt.Sprintf(format, args...)), " "))
}

func refuseNode(c *console.Console, command string) error {
	if c.Daemon.Node == "" {
		return nil
	}
	return fmt.Errorf("%s logs in to the hosts itself: leave out --node", command)
}
