// Package reaper is a container's tiny pid 1: it runs one program, passes signals on to it, and reaps every process that
// loses its parent.
package reaper

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// Exit codes of a program that could not be run, as shells have them.
const (
	cannotRun = 126
	notFound  = 127
)

// CheckFlag makes Main exit at once with 0, so that the init can be the program of a container that has no image.
const CheckFlag = "--check"

// Main runs args, after an optional "--", and returns the program's exit code, or 128 plus the signal that killed it.
func Main(args []string) int {
	if len(args) == 1 && args[0] == CheckFlag {
		return 0
	}
	if len(args) > 0 && args[0] == "--" {
		args = args[1:]
	}
	if len(args) == 0 {
		return fail(errors.New("no program given"), cannotRun)
	}

	path, err := exec.LookPath(args[0])
	// ErrDot means that PATH has led to the working directory. Go objects to that, but a shell would run the program.
	if err != nil && !errors.Is(err, exec.ErrDot) {
		if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
			return fail(err, notFound)
		}
		return fail(err, cannotRun)
	}

	// Subscribe before starting the program, so that no early signal or SIGCHLD is lost.
	signals := make(chan os.Signal, 128)
	signal.Notify(signals)
	skipPIDs()
	pid, err := start(path, args)
	if err != nil {
		return fail(&fs.PathError{Op: "exec", Path: path, Err: err}, cannotRun)
	}

	for s := range signals {
		sig, ok := s.(syscall.Signal)
		switch {
		case !ok || sig == syscall.SIGURG: // the Go runtime uses SIGURG for preemption
		case sig == syscall.SIGCHLD:
			if code, ended := reap(pid); ended {
				return code
			}
		default:
			_ = syscall.Kill(pid, sig) // if it has exited, SIGCHLD follows
		}
	}
	return cannotRun // the channel is never closed
}

func fail(err error, code int) int {
	_, _ = os.Stderr.WriteString("docker-init: " + err.Error() + "\n")
	return code
}

// skippedPIDs exceeds the amount by which the Go runtime's thread IDs vary between starts.
const skippedPIDs = 16

// skipPIDs leaves a gap between the IDs of the init's threads and the program's pid. Otherwise a pid file from before a crash could name
// one of those threads, and a server such as PostgreSQL would take that for its running predecessor and refuse to start.
func skipPIDs() {
	for range skippedPIDs {
		_, _ = syscall.ForkExec("", nil, nil) // the exec fails, and ForkExec reaps the child
	}
}

// start gives the program a process group of its own, so that what a terminal sends to the foreground group reaches it
// once, and not a second time through us.
func start(path string, args []string) (int, error) {
	_, err := unix.IoctlGetTermios(0, unix.TCGETS) // succeeds only if stdin is a terminal
	return syscall.ForkExec(path, args, &syscall.ProcAttr{
		Env: os.Environ(), Files: []uintptr{0, 1, 2},
		Sys: &syscall.SysProcAttr{Setpgid: true, Foreground: err == nil, Ctty: 0},
	})
}

// reap waits for all exited children, since one SIGCHLD may stand for several.
func reap(main int) (code int, ended bool) {
	for {
		var st syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &st, syscall.WNOHANG, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		if pid <= 0 || err != nil {
			return code, ended
		}

		if pid != main {
			continue
		}

		code, ended = st.ExitStatus(), true
		if st.Signaled() {
			code = 128 + int(st.Signal())
		}
	}
}
