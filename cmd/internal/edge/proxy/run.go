package proxy

import (
	"errors"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/pires/go-proxyproto"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// Run is the main function of the proxy process. It listens for the daemon on the control socket at socketPath, and
// returns after a graceful shutdown, which the daemon or a signal starts.
func Run(socketPath string) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	signal.Ignore(syscall.SIGPIPE) // keep serving if the reader of the logs exits

	proxyproto.V1AcceptIPv4InTCP6 = true // nginx mixes the address families in one PROXY header

	p := New(os.Stdout, os.Stderr)
	defer p.Close()

	go p.checkRoutes() // ends with p
	applyFileLimit(p.limiter)
	startMemoryLimiter(p.limiter, newRateLimitedLogger(p.errorWriter))

	if err := os.Remove(socketPath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	control, err := net.ListenUnix("unix", &net.UnixAddr{Name: socketPath})
	if err != nil {
		return err
	}
	control.SetUnlinkOnClose(false) // when this proxy exits, the path may already belong to its successor

	serveErr := make(chan error, 1)
	go func() { serveErr <- wire.Serve(control, p) }()
	for {
		select {
		case <-signals:
			p.retire(stopSilence, stopTimeout)
		case err := <-serveErr:
			return err
		case <-p.Done():
			control.Close()
			<-serveErr
			return nil
		}
	}
}

// applyFileLimit lowers the limits on connections and requests to fit the process's limit on open files.
func applyFileLimit(limiter *connLimiter) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return
	}

	// A request needs a client connection and an upstream connection. Each kind gets two fifths of the descriptors,
	// which leaves some for idle upstream connections.
	limit := int(min(files.Cur, 1<<30) * 2 / 5)
	limiter.maxConns = min(maxConns, limit)
	limiter.maxRequests = min(maxRequests, limit)
}
