package e2e

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/tcpabort"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// A container with largeSendBuffer hands lastBytes to its kernel at once. They are more than a peer's kernel takes while
// the peer does not read.
const lastBytes, largeSendBuffer = 1_000_000, "net.ipv4.tcp_wmem=4096 4194304 4194304"

// sender is a container that sends lastBytes to its first client, and exits with 7.
type sender struct {
	t    *testing.T
	l    *lab.Lab
	h    *lab.Host
	name string
	pid  string
}

func runSender(t *testing.T, l *lab.Lab, h *lab.Host, name, flags string) sender {
	t.Helper()
	args := append([]string{"run", "-d", "--name", name, "--sysctl", largeSendBuffer}, strings.Fields(flags)...)
	h.MustMinictl(append(args, "busybox", "nc", "-l", "-p", "80", "-e", "sh", "-c", "head -c "+itoa(lastBytes)+" /dev/zero; exit 7")...)
	awaitListener(t, l, h, name, 80)
	return sender{t, l, h, name, strings.TrimSpace(h.MustMinictl("inspect", "-f", "{{.State.Pid}}", name))}
}

// awaitExit waits until the sender's process is gone.
func (s sender) awaitExit() {
	s.l.Eventually(soon, func() error {
		if _, err := os.Stat(s.h.Path("/proc/" + s.pid)); err == nil {
			return errf("the process of %s still runs", s.name)
		}
		return nil
	})
}

// dial connects to the sender, and returns when that has exited.
func (s sender) dial(from *lab.Host, address string) net.Conn {
	s.t.Helper()
	conn := dialPatiently(s.t, from, address)
	s.awaitExit()
	s.h.MustMinictl("ps") // a teardown that does not wait is faster than this
	return conn
}

func (s sender) wantExitCode() {
	s.t.Helper()
	awaitPrinted(s.l, s.h, "inspect -f {{.State.Status}},{{.State.ExitCode}} "+s.name, "exited,7")
}

func dialPatiently(t *testing.T, from *lab.Host, address string) net.Conn {
	t.Helper()
	conn, err := from.Dial(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(patient)); err != nil {
		t.Fatal(err)
	}
	return conn
}

func wantLastBytes(t *testing.T, what string, conn net.Conn) {
	t.Helper()
	if n, err := io.Copy(io.Discard, conn); n != lastBytes || err != nil {
		t.Errorf("%s: %d of %d bytes have arrived: %v", what, n, lastBytes, err)
	}
}

func portOn(h *lab.Host, port uint16) string { return netip.AddrPortFrom(h.Addr(), port).String() }

func TestLastBytesArrive(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	visitor := l.Client("visitor")
	h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "shop")

	s := runSender(t, l, h1, "by-name", "--stop-timeout 600 --network shop")
	h2.MustMinictl("run", "-d", "--init", "--name", "reader", "--network", "shop", "busybox",
		"nc", "by-name", "80", "-e", "sh", "-c", "until [ -e /read ]; do usleep 50000; done; wc -c >/count; sleep inf")
	s.awaitExit()
	h2.MustMinictl("exec", "reader", "touch", "/read")
	awaitPrinted(l, h2, "exec reader cat /count", `\d`)
	wantMatch(t, "by name", h2.MustMinictl("exec", "reader", "cat", "/count"), "^"+itoa(lastBytes)+"\n")
	s.wantExitCode()

	s = runSender(t, l, h1, "proxied", "--stop-timeout 600 -p 8001:80")
	wantLastBytes(t, "through the proxy for IPv6", s.dial(h1, "[::1]:8001"))

	s = runSender(t, l, h1, "on-bridge", "--stop-timeout 600 -p 8002:80")
	wantLastBytes(t, "through a port of a bridge", s.dial(visitor, portOn(h1, 8002)))
	s.wantExitCode()

	s = runSender(t, l, h1, "on-overlay", "--stop-timeout 600 -p 8003:80 --network shop")
	conn := s.dial(visitor, portOn(h1, 8003))
	h1.StopDaemon()
	h1.RestartDaemon()
	wantLastBytes(t, "through a port of an overlay, while the daemon restarts", conn)
	s.wantExitCode()
}

// TestPeerThatNeverReads: the wait for such a peer ends, and the peer learns that its data is incomplete.
func TestPeerThatNeverReads(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	visitor := l.Client("visitor")

	for _, c := range []struct{ name, flags, command, state string }{
		{"timed-out", "--stop-timeout 1", "", "exited,7,0"},
		{"killed", "--stop-timeout 600", "kill killed", "exited,7,0"},
		{"stopped", "--stop-timeout 600", "stop -t 1 stopped", "exited,7,0"},
		{"removed", "--stop-timeout 600", "rm -f removed", `^\s*$`},
		{"restarted", "--stop-timeout 600 --restart on-failure", "", `running,\d,1`},
	} {
		conn := runSender(t, l, h, c.name, "-p 8000:80 "+c.flags).dial(visitor, portOn(h, 8000))
		if c.command != "" {
			h.MustMinictl(strings.Fields(c.command)...)
		}
		awaitPrinted(l, h, "inspect -f {{.State.Status}},{{.State.ExitCode}},{{.RestartCount}} "+c.name, c.state)

		if !tcpabort.CanResetUnsent() {
			continue
		}
		if n, err := io.Copy(io.Discard, conn); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("%s: after %d bytes, the peer gets %v", c.name, n, err)
		}
	}

	// A shutdown that waited for the stop timeout would outlast the lab's limit for a command.
	h.MustMinictl("rm", "-f", "restarted") // it ignores SIGTERM
	runSender(t, l, h, "halted", "-p 8001:80 --stop-timeout 600").dial(visitor, portOn(h, 8001))
	h.MustMinictl("daemon", "--halt")
}

// TestDownloadOutlastsAnUpdate reads slowly from a server that has closed the connection long before.
func TestDownloadOutlastsAnUpdate(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	for _, order := range []string{"start-first", "stop-first"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			l := lab.New(t)
			h1, _ := pair(t, l)
			p := newAppFolder(t, "p")
			p.write("compose.yaml", `
services:
  web:
    image: busybox
    init: true
    command: nc -ll -p 80 -e head -c `+itoa(lastBytes)+` /dev/zero
    environment: [V]
    ports: ["8000:80"]
    sysctls: ["`+largeSendBuffer+`"]
    stop_grace_period: 2m
    deploy: {update_config: {monitor: 100ms, order: `+order+`}, placement: {constraints: [node.hostname==host2]}}
`)
			p.run(h1, 0, "V=1 minictl deploy")

			conn := dialPatiently(t, l.Client("visitor"), portOn(h1, 8000))
			done := make(chan struct{})
			go func() {
				defer close(done)
				pace := time.NewTicker(100 * time.Millisecond)
				defer pace.Stop()
				wantLastBytes(t, "the download", slowConn{conn, pace.C})
			}()
			defer func() { <-done }()
			p.run(h1, 0, "V=2 minictl deploy")
		})
	}
}

// slowConn reads at most 10 kB at each tick.
type slowConn struct {
	net.Conn
	ticks <-chan time.Time
}

func (c slowConn) Read(b []byte) (int, error) {
	<-c.ticks
	return c.Conn.Read(b[:min(len(b), 10_000)])
}
