package lab

import (
	"os"
	"os/signal"
	"syscall"
)

// catchIgnoredSignals lets tests end their programs with SIGHUP and SIGINT, which nohup and a script's background jobs ignore.
// A child process inherits an ignored signal, but gets the default action for a caught one. This process still discards them.
func catchIgnoredSignals() {
	for _, sig := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(sig) {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
}
