package lab

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// Socket is the daemon's default socket path inside each host.
const Socket = "/run/minictl/minictl.sock"

// Use makes the lab run bin instead of [Binary]. Call it before adding hosts.
func (l *Lab) Use(bin string) { l.bin = bin }

func (l *Lab) binary() string {
	l.tb.Helper()
	if l.bin == "" {
		b, err := Binary()
		if err != nil {
			l.tb.Fatalf("lab: %v", err)
		}
		l.bin = b
	}
	return l.bin
}

// UseDaemon is like Use, but leaves the clients as they are.
func (l *Lab) UseDaemon(bin string) { l.daemonBin = bin }

// Use makes this host run bin from now on. A running daemon is unaffected until it restarts.
func (h *Host) Use(bin string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bin = bin
}

func (h *Host) binary() string {
	h.lab.tb.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bin != "" {
		return h.bin
	}
	return h.lab.binary()
}

// daemonBinary prefers the unpacked daemon that the build leaves next to the binary under test. Unpacking it would take
// half a second per host.
func (h *Host) daemonBinary() string {
	h.lab.tb.Helper()
	if h.lab.daemonBin != "" {
		return h.lab.daemonBin
	}

	b := h.binary()
	if whole := b + "-daemon"; os.Getenv(binEnv) == "" {
		if _, err := os.Stat(whole); err == nil {
			return whole
		}
	}
	return b
}

// Daemon starts "minictl daemon" with the given flags and waits until its socket answers. Its log goes to daemon.log in
// the host's directory and survives restarts.
func (h *Host) Daemon(flags ...string) *Process {
	h.lab.tb.Helper()
	h.copyShim()
	return h.serve("daemon", flags)
}

// Witness is like Daemon, but starts "minictl witness". The host's daemon methods then apply to the witness.
func (h *Host) Witness(flags ...string) *Process {
	h.lab.tb.Helper()
	return h.serve("witness", flags)
}

func (h *Host) serve(verb string, flags []string) *Process {
	h.lab.tb.Helper()
	h.linkUnpacked()
	bin := h.daemonBinary()
	p, err := h.start("daemon", slices.Concat([]string{bin, verb}, h.diskFlags(verb), flags))
	if err != nil {
		h.lab.tb.Fatalf("lab: %s: start daemon: %v", h.name, err)
	}

	h.mu.Lock()
	h.daemon, h.verb, h.flags = p, verb, flags
	h.mu.Unlock()

	ping := h.HTTP()
	defer ping.CloseIdleConnections()

	err = poll(waitLimit, func() error {
		select {
		case <-p.Done():
			return nil // reported below
		default:
		}
		resp, err := ping.Get("http://minictl/_ping")
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			return errors.New(resp.Status)
		}
		return nil
	})

	select {
	case <-p.Done():
		code, _ := p.Wait(0)
		h.lab.tb.Fatalf("lab: %s: daemon ended with code %d at start:\n%s", h.name, code, tail(p.Output(), 40))
	default:
	}
	if err != nil {
		h.lab.tb.Fatalf("lab: %s: daemon does not answer on %s: %v\n%s", h.name, Socket, err, tail(p.Output(), 40))
	}
	if err := h.checkClock(); err != nil {
		h.lab.tb.Fatalf("lab: %s: %v", h.name, err)
	}
	return p
}

// Running returns the daemon's process, or nil if it is stopped or was never started.
func (h *Host) Running() *Process {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.daemon
}

// StopDaemon sends the daemon SIGTERM and waits for it to exit. Containers keep running.
func (h *Host) StopDaemon() {
	h.lab.tb.Helper()
	h.endDaemon(syscall.SIGTERM)
}

// KillDaemon simulates a crash of the daemon with SIGKILL. Shims and containers keep running.
func (h *Host) KillDaemon() {
	h.lab.tb.Helper()
	h.endDaemon(syscall.SIGKILL)
}

// RestartDaemon starts the daemon again with the flags it had last. It stops one that still runs, which would keep the new one
// out and answer in its place.
func (h *Host) RestartDaemon() *Process {
	h.lab.tb.Helper()
	if h.Running() != nil {
		h.StopDaemon()
	}
	return h.serve(h.verb, h.flags)
}

func (h *Host) endDaemon(s syscall.Signal) {
	h.lab.tb.Helper()
	h.mu.Lock()
	p := h.daemon
	h.daemon = nil
	h.mu.Unlock()
	if p == nil {
		h.lab.tb.Fatalf("lab: %s: no daemon to stop", h.name)
	}

	if err := p.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		h.lab.tb.Fatalf("lab: %s: stop daemon: %v", h.name, err)
	}

	if _, err := p.Wait(waitLimit); err != nil {
		_ = p.Signal(syscall.SIGQUIT) // dump the goroutines to show why it hangs
		_, _ = p.Wait(waitLimit / 4)
		h.lab.tb.Fatalf("lab: %s: stop daemon: %v\n%s", h.name, err, tail(p.Output(), 200))
	}
}

// Minictl runs the binary under test in the host, as a user at its terminal would.
func (h *Host) Minictl(args ...string) (stdout, stderr string, code int) {
	h.lab.tb.Helper()
	return h.client(append([]string{h.binary()}, args...))
}

// MustMinictl is like Minictl, but fails the test on error. It returns the standard output.
func (h *Host) MustMinictl(args ...string) string {
	h.lab.tb.Helper()
	return h.MustRun(append([]string{h.binary()}, args...)...)
}

// dockerArgs returns a docker command line for the host's daemon that ignores the caller's configuration.
func (h *Host) dockerArgs(args []string) ([]string, error) {
	empty := filepath.Join(h.dir, "docker-config")
	if err := os.MkdirAll(empty, 0o755); err != nil {
		return nil, err
	}
	return append([]string{"docker", "--config", empty, "-H", "unix://" + Socket}, args...), nil
}

// Docker runs the stock docker CLI against the host's daemon.
func (h *Host) Docker(args ...string) (stdout, stderr string, code int) {
	h.lab.tb.Helper()
	full, err := h.dockerArgs(args)
	if err != nil {
		h.lab.tb.Fatalf("lab: %v", err)
	}
	return h.client(full)
}

// MustDocker is like Docker, but fails the test on error. It returns the standard output.
func (h *Host) MustDocker(args ...string) string {
	h.lab.tb.Helper()
	full, err := h.dockerArgs(args)
	if err != nil {
		h.lab.tb.Fatalf("lab: %v", err)
	}
	return h.MustRun(full...)
}

func (h *Host) client(args []string) (stdout, stderr string, code int) {
	ctx, cancel := context.WithTimeout(context.Background(), runTime)
	defer cancel()
	return h.Run(ctx, args...)
}

// HTTP returns a client for the daemon's socket. It ignores the host part of URLs.
func (h *Host) HTTP() *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", h.SocketPath())
		},
	}}
}

// SocketPath returns the path of the daemon's socket as seen from outside the host.
func (h *Host) SocketPath() string { return h.Path(Socket) }

// tail returns the last n lines of text.
func tail(text string, n int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	if len(lines) > n {
		lines = append([]string{"…"}, lines[len(lines)-n:]...)
	}
	return strings.Join(lines, "\n")
}
