package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/containerd/errdefs"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/protocolguard"
)

// signalled is the cause of a context that a signal ended.
type signalled struct{ syscall.Signal }

func (s signalled) Error() string { return "stopped by signal " + s.Signal.String() }

// Unwrap tells an interrupt from a failure to connect: net/http returns the cause in place of the context's error.
func (signalled) Unwrap() error { return context.Canceled }

// Main runs the CLI with args, which exclude the program name, and the daemon commands described at New. It returns the
// exit code: 0, 1 for an error, docker's codes for run, exec and start, or 128 plus a signal number.
//
// The first signal cancels the context, so that commands can restore the terminal and clean up. A second one kills the
// process.
func Main(ctx context.Context, args []string, s Streams, daemon ...*cobra.Command) int {
	c := newConsole(s)
	c.Args = slices.Clone(args)
	root := newRoot(c, s.Services, daemon...)
	root.SetArgs(args)
	c.Daemon.Batch = len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd)
	ctx = protocolguard.WithGuard(ctx, c.Guard)
	if !ownsSignals(root, args) {
		var stop func()
		ctx, stop = withSignals(ctx)
		defer stop()
	}

	cmd, err := root.ExecuteContextC(ctx)
	if errdefs.IsNotFound(err) { // a daemon of another protocol may lack the route
		c.WarnOfOtherProtocol(ctx)
	}
	if err == nil && c.Guard.LacksQuorum() && !c.Daemon.Batch {
		c.Warn([]string{"this manager has no quorum, so its answer may be outdated: see minictl cluster status"})
	}
	explain := func(err error) string { return c.Explain(err) + c.Misnamed(ctx, cmd, err) }
	if slices.Contains(daemon, topCommand(cmd)) { // its connection errors are not about the API socket
		explain = apierror.Sentence
	}
	return exitCode(ctx, c, explain, err)
}

// ownsSignals reports whether args name a command with the annotation [console.OwnsSignals].
func ownsSignals(root *cobra.Command, args []string) bool {
	cmd, _, _ := root.Find(args) // executing the command reports the error
	_, owns := cmd.Annotations[console.OwnsSignals]
	return owns
}

// topCommand returns the child of the root that cmd is, or is below.
func topCommand(cmd *cobra.Command) *cobra.Command {
	for cmd.HasParent() && cmd.Parent().HasParent() {
		cmd = cmd.Parent()
	}
	return cmd
}

// exitCode prints err and returns its exit code. Nothing is printed for a container's own exit code.
func exitCode(ctx context.Context, c *console.Console, explain func(error) string, err error) int {
	if err == nil {
		return 0
	}

	var exit *console.ExitError
	if errors.As(err, &exit) && exit.Err == nil {
		return exit.Code
	}

	var sig signalled
	if errors.Is(err, context.Canceled) && errors.As(context.Cause(ctx), &sig) {
		return 128 + int(sig.Signal)
	}

	fmt.Fprintln(c.Err, "minictl: "+explain(err))
	if exit != nil {
		return exit.Code
	}
	return 1
}

// withSignals is signal.NotifyContext that remembers which signal it was.
func withSignals(parent context.Context) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(parent)
	caught := make(chan os.Signal, 1)
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		if !signal.Ignored(s) { // Notify would undo nohup
			signal.Notify(caught, s)
		}
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		select {
		case s := <-caught:
			signal.Stop(caught)
			if n, ok := s.(syscall.Signal); ok {
				cancel(signalled{n})
			}
		case <-ctx.Done():
		}
	}()

	return ctx, func() {
		signal.Stop(caught)
		cancel(nil)
		<-done
	}
}
