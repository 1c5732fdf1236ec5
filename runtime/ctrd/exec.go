package ctrd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/cio"
	"github.com/containerd/errdefs"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/wait"
)

// ExecOptions choose an exec's streams.
type ExecOptions struct{ TTY, Stdin, Stdout, Stderr bool }

// Exec is an additional process of a container.
type Exec struct {
	id      string
	task    *Task
	process containerd.Process
	stdio   *execStdio
	exit    exit

	isAbandoned atomic.Bool // Start has returned before the shim, and deletes the process itself
}

// Exec prepares a process; it runs with Start.
func (t *Task) Exec(ctx context.Context, execID string, p *specs.Process, o ExecOptions) (*Exec, error) {
	stdio, err := newExecStdio(t.rt.execDir(), o)
	if err != nil {
		return nil, fmt.Errorf("exec: %w", err)
	}

	streams := stdio.config()
	// Without this, an older crun would make the process's user the owner of the host's /dev/null.
	if !o.Stdin && !o.TTY && t.runsOnCrun() {
		streams.Stdin = emptyStdinForCrun(p.User)
	}

	proc := *p
	proc.Terminal = o.TTY
	process, err := t.task.Exec(t.rt.ctx(ctx), execID, &proc, func(string) (cio.IO, error) {
		return fixedIO{streams}, nil
	})
	if err != nil {
		stdio.close()
		return nil, err
	}
	return &Exec{id: execID, task: t, process: process, stdio: stdio, exit: newExit()}, nil
}

// Start runs the process. Errors use runc's text, also under crun. If ctx ends first, the process is killed once it runs.
func (e *Exec) Start(ctx context.Context) error {
	// The shim goes on with a start whose caller has left. If it then finds a FIFO without a reader, it waits for one for 30 seconds,
	// and holds back the container's own exit for as long. So the start is always followed to its end.
	r := e.task.rt
	started := make(chan error, 1)
	r.waits.Go(func() { started <- e.start() })

	select {
	case err := <-started:
		return err
	case <-ctx.Done():
	}

	e.isAbandoned.Store(true)
	r.waits.Go(func() {
		if <-started == nil {
			_ = e.Kill(r.life, syscall.SIGKILL) // it may have exited
			<-e.exit.done
		}
		_ = e.delete(r.life) // what is left goes with the container
	})
	return ctx.Err()
}

func (e *Exec) start() error {
	r := e.task.rt
	e.stdio.start() // starts copying the output
	err := asRuncError(e.process.Start(r.ctx(r.life)))
	e.stdio.opened() // closes our write ends of the output FIFOs, so that the readers can see EOF
	if err != nil {
		close(e.stdio.ready) // unblocks those who wait to write to stdin
		e.exit.set(ExitStatus{Code: containerd.UnknownExitStatus, At: time.Now(), Err: err})
		e.stdio.close()
		return err
	}

	if err := e.stdio.openStdin(); err != nil {
		r.log.Warn("exec without input", "container", e.task.id, "err", err)
	}

	r.waits.Go(func() { e.await(r.ctx(r.life)) })
	return nil
}

// await waits for the process to exit, publishes the exit status, and then waits for the end of the output.
func (e *Exec) await(ctx context.Context) {
	e.exit.set(e.task.awaitExit(ctx, e.process.ID()))

	// drain closes output that has gone idle. It first calls this function to check that the shim responds, and so has
	// had the chance to flush. The status itself is not needed.
	e.stdio.drain(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, stdinTimeout)
		defer cancel()
		_, err := e.process.Status(ctx)
		return err
	})
}

// Wait returns a new channel that receives the exit status once.
func (e *Exec) Wait() <-chan ExitStatus { return e.exit.wait() }

// Stream returns the process's stdio. Call it only once.
func (e *Exec) Stream() Stream { return &execStream{e.stdio, e.closeStdin} }

// closeStdin makes the shim close its own write end of the stdin FIFO. Until then the process sees no EOF.
// An external containerd may be restarting, so this goes on in the background until it answers.
func (e *Exec) closeStdin() {
	r := e.task.rt
	go func() {
		for errdefs.IsUnavailable(e.process.CloseIO(r.ctx(r.life), containerd.WithStdinCloser)) {
			if !wait.Sleep(r.life, retryInterval) {
				return
			}
		}
	}()
}

// Resize sets the terminal's size in characters.
func (e *Exec) Resize(ctx context.Context, h, w uint32) error {
	return e.process.Resize(e.task.rt.ctx(ctx), w, h)
}

// Pid returns the process ID in the daemon's pid namespace, or 0 before Start.
func (e *Exec) Pid() int { return int(e.process.Pid()) }

// Kill sends a signal. It returns ErrNotFound if the process has exited.
func (e *Exec) Kill(ctx context.Context, sig syscall.Signal) error {
	return e.process.Kill(e.task.rt.ctx(ctx), sig)
}

// Delete removes an exited or never started process. Its output remains readable from its stream.
func (e *Exec) Delete(ctx context.Context) error {
	if e.isAbandoned.Load() {
		return nil // without its FIFOs, the shim would lose track of a process that it is just starting
	}
	return e.delete(ctx)
}

func (e *Exec) delete(ctx context.Context) error {
	done := make(chan error, 1)
	// The shim waits up to 10 s for children that keep the output open. Do not block the caller that long.
	go func() {
		_, err := e.process.Delete(e.task.rt.ctx(context.WithoutCancel(ctx)))
		done <- err
	}()

	timer := time.NewTimer(time.Second)
	defer timer.Stop()

	select {
	case err := <-done:
		if err != nil && !errdefs.IsNotFound(err) {
			return fmt.Errorf("delete exec: %w", err)
		}
	case <-timer.C:
	}

	e.stdio.removeFIFOs()
	return nil
}

// execStdioDir makes the directory of one exec's FIFOs.
func execStdioDir(parent string) (string, error) {
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return "", err
	}
	return os.MkdirTemp(parent, "")
}

// makeFIFO creates a FIFO and opens both ends. The read end comes first, because a non-blocking open for writing fails
// without a reader. The write end keeps the reader from seeing EOF before the shim has opened the FIFO.
func makeFIFO(dir, name string) (path string, rd, wr *os.File, err error) {
	path = filepath.Join(dir, name)
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		return "", nil, nil, fmt.Errorf("make fifo %s: %w", path, err)
	}
	if rd, err = os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0); err != nil {
		return "", nil, nil, err
	}
	if wr, err = os.OpenFile(path, os.O_WRONLY|syscall.O_NONBLOCK, 0); err != nil {
		rd.Close()
		return "", nil, nil, err
	}
	return path, rd, wr, nil
}
