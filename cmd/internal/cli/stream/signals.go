package stream

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"

	msignal "github.com/moby/sys/signal"
)

// ForwardSignals passes received signals to send, by docker's names ("TERM"), until stop is called. It skips SIGCHLD,
// SIGPIPE, SIGURG and SIGWINCH, which concern only this process.
func ForwardSignals(ctx context.Context, send func(ctx context.Context, signal string) error) (stop func()) {
	caught := make(chan os.Signal, 16)
	ignored := map[os.Signal]bool{}
	for _, s := range []os.Signal{syscall.SIGINT, syscall.SIGHUP} {
		ignored[s] = signal.Ignored(s) // nohup protects the container too
	}

	signal.Notify(caught)
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case s := <-caught:
				if name := signalName(s); name != "" && !ignored[s] {
					_ = send(ctx, name) // the container may have exited
				}
			case <-ctx.Done():
				return
			}
		}
	}()

	return func() {
		signal.Stop(caught)
		cancel()
		<-done
	}
}

func signalName(s os.Signal) string {
	for name, n := range msignal.SignalMap {
		if n == s && !slices.Contains([]string{"CHLD", "CLD", "PIPE", "URG", "WINCH"}, name) {
			return name
		}
	}
	return ""
}
