// Package userspace runs wireguard-go for kernels without WireGuard, in a process that outlives the daemon.
//
// The process is the daemon's own program under another name. It is configured through a Unix socket in WireGuard's
// cross-platform protocol, so any later daemon can take it over. It ends when its link is deleted.
package userspace

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Program is the name under which the running program is executed again. It must then call Main.
const Program = "minictl-wireguard"

// The files in Process.Dir.
const (
	socketFile = "control.sock"
	lockFile   = "lock" // the process holds a POSIX lock on it, which tells its pid
	logFile    = "log"  // its standard error
)

// The descriptors that the process inherits.
const (
	fdTun      = 3 + iota
	fdInside   // a socket in the link's namespace, to ask for the MTU
	fdListener // socketFile
	fdLock     // lockFile
)

// longWait is how long a busy host may take to start, change or end the process.
const longWait = 30 * time.Second

// Process is a handle on the process, whether or not it runs.
type Process struct {
	Dir      string        // holds the process's files; accessible only to root
	Patience time.Duration // a process that takes longer to report its state counts as hung
}

// Start creates a TUN link in namespace, and starts the process in the calling thread's namespace. An earlier process
// must have been stopped.
func (p Process) Start(ctx context.Context, link, namespace string) error {
	if err := p.start(ctx, link, namespace); err != nil {
		return errors.Join(fmt.Errorf("start %s: %w", Program, err), p.Stop(context.WithoutCancel(ctx)))
	}
	return nil
}

func (p Process) start(ctx context.Context, link, namespace string) error {
	cmd := &exec.Cmd{
		Path: "/proc/self/exe", // works even if an upgrade has removed the file
		// A program that forgets to call Main fails on the unknown flag, rather than doing its usual work.
		Args:        []string{Program, "--link=" + link},
		Env:         []string{"GOTRACEBACK=none"}, // a trace shows arguments, and so perhaps a key
		Dir:         "/",
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if err := p.spawn(cmd, link, namespace); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // only reaps it

	// Wait until the process answers a request for its state. p is a copy, so the longer timeout applies only here.
	p.Patience = longWait
	if _, err := p.Device(ctx); err != nil {
		_ = cmd.Process.Kill() // it may have ended
		if words := p.LastWords(); words != "" {
			return errors.New(words)
		}
		return err
	}
	return nil
}

// spawn starts cmd with the file descriptors that Main expects, and closes the daemon's copies.
func (p Process) spawn(cmd *exec.Cmd, link, namespace string) error {
	var tun, inside, listener, lock, log *os.File
	defer func() {
		for _, f := range []*os.File{tun, inside, listener, lock, log} {
			f.Close()
		}
	}()

	err := nl.Enter(namespace, func() (err error) {
		if tun, err = createTun(tunPath, link); err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		inside = os.NewFile(uintptr(fd), "socket")
		return err
	})
	if err != nil {
		return err
	}

	if listener, err = p.listen(); err != nil {
		return err
	}
	if lock, err = os.OpenFile(filepath.Join(p.Dir, lockFile), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	if log, err = os.OpenFile(filepath.Join(p.Dir, logFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return err
	}

	cmd.ExtraFiles, cmd.Stderr = []*os.File{tun, inside, listener, lock}, log
	return cmd.Start()
}

func (p Process) listen() (f *os.File, err error) {
	err = p.atSocket(func(path string) error {
		l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
		if err != nil {
			return err
		}
		l.SetUnlinkOnClose(false)
		defer l.Close()

		if err := os.Chmod(path, 0o600); err != nil {
			return err
		}
		f, err = l.File()
		return err
	})
	return f, err
}

// atSocket calls fn with a short path to the control socket. A path below Dir could be too long for sockaddr_un.
func (p Process) atSocket(fn func(path string) error) error {
	dir, err := os.Open(p.Dir)
	if err != nil {
		return err
	}
	defer dir.Close()
	return fn(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), socketFile))
}

// LastWords returns the first line that the process wrote to standard error, or "".
func (p Process) LastWords() string {
	text, _ := os.ReadFile(filepath.Join(p.Dir, logFile))
	line, _, _ := strings.Cut(string(text), "\n")
	return line
}

// Stop ends the process if it runs, waits until its port is free, and removes its files.
func (p Process) Stop(ctx context.Context) error {
	if err := p.kill(ctx); err != nil {
		return fmt.Errorf("end %s: %w", Program, err)
	}

	for _, name := range []string{socketFile, logFile, lockFile} {
		if err := os.Remove(filepath.Join(p.Dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// kill sends SIGKILL to the process, if it runs, and waits for its exit.
func (p Process) kill(ctx context.Context) error {
	pid, err := p.PID()
	if pid == 0 {
		return err
	}

	handle, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	if err != nil {
		return err
	}
	defer unix.Close(handle)

	if still, err := p.PID(); still != pid { // the process has exited, and its PID may have been reused
		return err
	}
	if err := unix.PidfdSendSignal(handle, unix.SIGKILL, nil, 0); err != nil && !errors.Is(err, unix.ESRCH) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, longWait)
	defer cancel()
	for ctx.Err() == nil {
		// A pidfd becomes readable when its process exits. The timeout of 100 ms lets the loop check ctx.
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(handle), Events: unix.POLLIN}}, 100); n > 0 {
			return nil
		}
	}
	return fmt.Errorf("pid %d: %w", pid, ctx.Err())
}

// PID returns the process's ID, or 0 if it does not run.
func (p Process) PID() (int, error) {
	f, err := os.Open(filepath.Join(p.Dir, lockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	defer f.Close()

	lock := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_GETLK, &lock); err != nil || lock.Type == unix.F_UNLCK {
		return 0, err
	}
	return max(int(lock.Pid), 0), nil
}
