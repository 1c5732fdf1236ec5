package proxy

import (
	"errors"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// Run is the whole program: it makes the control socket at path, and serves until it has retired.
func Run(path string) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	signal.Ignore(syscall.SIGPIPE) // the site does not end with the reader of its log

	p := New(os.Stdout, os.Stderr)
	defer p.Close()

	// A request takes a client's connection and a replica's, and others are kept.
	var files syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files) == nil {
		room := int(min(files.Cur, 1<<30) * 2 / 5)
		p.limiter.maxConns, p.limiter.maxRequests = min(maxConns, room), min(maxRequests, room)
	}
	startMemoryLimiter(p.limiter, newRateLimitedLogger(p.errorWriter))

	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	control, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		return err
	}
	control.SetUnlinkOnClose(false) // the path may be a successor's by then

	served := make(chan error, 1)
	go func() { served <- wire.Serve(control, p) }()
	for {
		select {
		case <-signals:
			p.retire(stopSilence, stopTimeout)
		case err := <-served:
			return err
		case <-p.Done():
			control.Close()
			<-served
			return nil
		}
	}
}
