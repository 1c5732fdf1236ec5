package restic

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/minictl/minictl/runtime/subprocess"
)

const (
	program = "restic"
	// stallTimeout is how long a transfer may move no byte.
	stallTimeout = 30 * time.Minute
	// interruptTimeout is how long an interrupted restic has to remove its lock.
	interruptTimeout = 5 * time.Second
)

// command is one run of restic.
type command struct {
	args    []string
	dir     string                                 // the working directory; optional
	env     []string                               // further variables
	stdin   func(context.Context, io.Writer) error // optional
	stdout  io.Writer                              // optional
	stderr  io.Writer                              // optional
	timeout time.Duration                          // starts over with each write to stdin or stdout
}

// run runs restic until it exits, ctx ends, or cmd.timeout passes without progress.
func (c Client) run(ctx context.Context, cmd command) error {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(cmd.timeout, func() { cancel(errStalled) })
	defer watchdog.Stop()
	noteProgress := func(int) { watchdog.Reset(cmd.timeout) }

	var stderr tail
	process := c.newProcess(ctx, cmd)
	process.Stderr = Observe(io.MultiWriter(&stderr, cmp.Or(cmd.stderr, io.Discard)), func(int) {
		if c.NoRetries && retryLine.Match(stderr) {
			cancel(errWouldRetry)
		}
	})
	process.Stdout = Observe(cmp.Or(cmd.stdout, io.Discard), noteProgress)
	stdin, err := process.StdinPipe()
	if err != nil {
		return err
	}

	// The kernel sends Pdeathsig when the thread that started the process exits, so keep that thread alive.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	running, err := subprocess.Start(process, func() error { return startAs(c.Hostname, process) })
	if err != nil {
		return fmt.Errorf("start restic: %w", err)
	}
	// Make the OOM killer choose restic rather than a database. restic would inherit the daemon's negative score.
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", process.Process.Pid), []byte("1000"), 0)

	var feeding sync.WaitGroup
	feeding.Go(func() {
		if err := feed(ctx, stdin, cmd.stdin, noteProgress); err != nil {
			cancel(err)
		}
	})
	exitErr := running.Wait()
	cause := context.Cause(ctx)
	cancel(nil)
	feeding.Wait()

	switch {
	case errors.Is(cause, errStalled):
		return fmt.Errorf("%w for %s. %s", errStalled, cmd.timeout, c.summarize(string(stderr)))
	case errors.Is(cause, errWouldRetry):
		return c.explainRetry(string(stderr))
	case cause != nil:
		return cause
	case errors.As(exitErr, new(*exec.ExitError)):
		return c.explainExit(process.ProcessState, string(stderr))
	case exitErr != nil:
		return fmt.Errorf("copy restic's output: %w", exitErr)
	}
	return nil
}

// feed copies source to restic's stdin, and returns source's error. It closes stdin only on success, because restic
// treats any EOF as the end of a complete file.
func feed(ctx context.Context, stdin io.WriteCloser, source func(context.Context, io.Writer) error, noteProgress func(int)) error {
	if source != nil {
		w := &observer{w: stdin, note: noteProgress}
		err := source(ctx, w)
		if w.hasFailed {
			return nil // restic has exited, and its own error says more than the broken pipe
		}
		if err != nil {
			return err
		}
	}
	_ = stdin.Close() // fails only if restic has ended
	return nil
}

func (c Client) newProcess(ctx context.Context, cmd command) *exec.Cmd {
	process := exec.CommandContext(ctx, program, cmd.args...)
	for _, option := range c.Options {
		process.Args = append(process.Args, "--option="+option)
	}
	process.Env = append(c.environment(), cmd.env...)
	process.Dir = cmp.Or(cmd.dir, "/")
	// Setsid keeps ssh from prompting on a terminal. Pdeathsig kills restic with the daemon, because restic would
	// otherwise see EOF on stdin and save a truncated file.
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	process.Cancel = func() error { return process.Process.Signal(os.Interrupt) }
	process.WaitDelay = interruptTimeout
	return process
}

// environment returns restic's environment variables. If a name occurs twice, the later value wins.
func (c Client) environment() []string {
	// Limit restic's memory: its buffers grow with the number of processors, and its heap to twice the live data.
	env := []string{"GOMAXPROCS=2", "GOGC=25", "HOME=/root", "TMPDIR=" + c.Dir, "RESTIC_CACHE_DIR=" + filepath.Join(c.Dir, "cache")}
	inherited := []string{"PATH", "HOME", "SSL_CERT_FILE", "SSL_CERT_DIR", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"}
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); slices.Contains(inherited, strings.ToUpper(name)) {
			env = append(env, variable)
		}
	}
	for name, value := range c.Env {
		env = append(env, name+"="+value)
	}
	return append(env, "RESTIC_REPOSITORY="+c.Location, "RESTIC_PASSWORD="+c.Password)
}

// Observe returns a writer that tells note the size of each write to w.
func Observe(w io.Writer, note func(n int)) io.Writer { return &observer{w: w, note: note} }

type observer struct {
	w         io.Writer
	note      func(n int)
	hasFailed bool
}

// Write implements io.Writer.
func (o *observer) Write(p []byte) (int, error) {
	n, err := o.w.Write(p)
	o.hasFailed = o.hasFailed || err != nil
	o.note(n)
	return n, err
}

// tail keeps the last lines that are written to it.
type tail []byte

// Write implements io.Writer.
func (t *tail) Write(p []byte) (int, error) {
	const limit = 64 << 10
	*t = append(*t, p...)
	if len(*t) > limit {
		// Drop the partial first line. It could hold part of a credential, which redact would not recognize.
		_, *t, _ = bytes.Cut((*t)[len(*t)-limit:], []byte("\n"))
	}
	return len(p), nil
}
