package console

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/moby/term"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// AddForceFlag adds the flags that skip a Confirm: --yes, which skips any question of minictl, and docker's --force.
func AddForceFlag(fs *pflag.FlagSet, force *bool) {
	fs.BoolVarP(force, "force", "f", false, "Same as --yes")
	fs.BoolVarP(force, "yes", "y", false, "Do not prompt for confirmation")
}

// AddDryRunFlag adds --dry-run to a command that prints a plan before it acts.
func AddDryRunFlag(fs *pflag.FlagSet, dryRun *bool) {
	fs.BoolVar(dryRun, "dry-run", false, "Check and print the plan, and change nothing")
}

// PrintDryRun prints the plan of a command that has --dry-run.
func (c *Console) PrintDryRun(plan string) {
	fmt.Fprintln(c.Out, plan+"\nThis was a dry run: nothing was changed.")
}

// Confirm prompts the user unless force is set. Anything but y or yes, including EOF, means no.
func (c *Console) Confirm(ctx context.Context, force bool, warning string) (bool, error) {
	if force {
		return true, nil
	}
	line, err := c.Ask(ctx, c.Out, warning+"\nAre you sure you want to continue? [y/N] ")
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	answer := strings.ToLower(strings.TrimSpace(line))
	return answer == "y" || answer == "yes", nil
}

// CanAsk reports whether a person sees questions and can answer them.
func (c *Console) CanAsk() bool { return c.In.IsTerminal() && c.Err.IsTerminal() }

// ConfirmStacks has the user type the names of some stacks, unless --confirm has given them. It returns the context for the confirmed
// requests. reasons say what those would do.
func (c *Console) ConfirmStacks(ctx context.Context, stacks, reasons []string) (context.Context, error) {
	stacks = api.RequesterOf(ctx).Lacking(stacks)
	for _, stack := range stacks {
		var answer string
		if c.CanAsk() {
			question := fmt.Sprintf("This may be an accident:\n  %s\nTo go on, type %s: ", strings.Join(reasons, "\n  "), stack)
			answer, _ = c.Ask(ctx, c.Err, Printable(question)) // no answer is a refusal
		}
		if strings.TrimSpace(answer) != stack {
			return ctx, cmp.Or(ctx.Err(), errors.New(api.Unconfirmed(stacks, reasons)))
		}
	}
	return requester.Confirming(ctx, stacks...), nil
}

// Ask writes a question to out and returns one line of input, without its line ending. It returns early if ctx ends.
func (c *Console) Ask(ctx context.Context, out io.Writer, question string) (string, error) {
	if c.lines == nil {
		c.lines = bufio.NewReader(c.In) // shared by all questions, because it reads ahead
	}

	fmt.Fprint(out, question)
	type answer struct {
		line string
		err  error
	}

	given := make(chan answer, 1)
	go func() {
		line, err := c.lines.ReadString('\n')
		given <- answer{strings.TrimRight(line, "\r\n"), err}
	}()

	select {
	case a := <-given:
		return a.line, a.err
	case <-ctx.Done(): // the goroutine stays blocked until the program exits
		return "", ctx.Err()
	}
}

// AskSecret is like Ask, with the terminal's echo turned off.
func (c *Console) AskSecret(ctx context.Context, out io.Writer, question string) (string, error) {
	state, err := term.SaveState(c.In.FD())
	if err != nil {
		return "", err
	}
	if err := term.DisableEcho(c.In.FD(), state); err != nil {
		return "", err
	}
	defer func() {
		_ = term.RestoreTerminal(c.In.FD(), state)
		fmt.Fprintln(out)
	}()
	return c.Ask(ctx, out, question)
}
