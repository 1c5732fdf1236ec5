package buildkit

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/worker"
)

// errBroken marks a worker that ended before it served.
var errBroken = errdefs.ErrUnavailable.WithMessage("if the build cache is damaged, `minictl builder prune` discards it")

// child is the process of the worker, which is this program executed again to serve BuildKit's API.
type child struct {
	kill context.CancelFunc
	gone chan struct{} // closed after the process has exited and has been cleaned up
}

// startChild returns when the worker serves. ctx bounds only the start.
func startChild(ctx context.Context, cfg Config) (_ process, err error) {
	if cfg.Worker.Runtime, err = cfg.Runtime(); err != nil {
		return nil, fmt.Errorf("start the builder: %w", err)
	}

	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	c := &child{kill: kill, gone: make(chan struct{})}
	ready := make(chan struct{})

	var failure error
	go func() {
		defer close(c.gone)
		failure = runChild(life, cfg, ready)
	}()

	select {
	case <-ready:
		return c, nil
	case <-c.gone:
		kill()
		return nil, fmt.Errorf("start the builder: %w: %w", failure, errBroken)
	case <-ctx.Done():
		c.stop()
		return nil, context.Cause(ctx)
	}
}

func (c *child) dial(ctx context.Context, socket string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", socket)
}

// stop kills the worker. No graceful shutdown is needed, because the worker's databases must survive a crash anyway.
func (c *child) stop() {
	c.kill()
	<-c.gone
}

// runChild runs the worker and answers its calls, until it dies or ctx ends. It returns why it never became ready.
func runChild(ctx context.Context, cfg Config, ready chan<- struct{}) error {
	defer CleanUp()

	_ = os.Remove(cfg.Worker.HostSocket()) // a killed daemon may have left the socket
	if err := os.MkdirAll(cfg.Worker.State, 0o700); err != nil {
		return err
	}
	l, err := net.Listen("unix", cfg.Worker.HostSocket())
	if err != nil {
		return err
	}

	var served sync.WaitGroup
	served.Go(func() { worker.ServeHost(ctx, l, cfg.Host) })
	defer served.Wait()
	defer l.Close()

	log := &childLog{log: cfg.Log}
	cmd, out, err := execWorker(ctx, cfg.Worker, log)
	if err != nil {
		return err
	}

	// The worker prints one line: worker.Ready, or the reason why it cannot start.
	line, _ := bufio.NewReader(out).ReadString('\n') // empty if it has crashed
	if line = strings.TrimSpace(line); line != worker.Ready {
		exit := cmd.Wait()
		crash, _, _ := strings.Cut(log.crash, "\n")
		return errors.New(cmp.Or(line, crash, fmt.Sprint(exit)))
	}

	close(ready)
	cfg.Log.Debug("builder started", "pid", cmd.Process.Pid)
	if err := cmd.Wait(); ctx.Err() == nil {
		cfg.Log.Warn("the builder has died; the next build starts it again", "err", err, "output", log.crash)
	}
	return nil
}

// execWorker starts the worker in new PID and mount namespaces, and returns its standard output. The worker inherits
// the daemon's root directory, through which it sees the daemon's later mounts. It reads cfg from its standard input
// and exits when that pipe closes, so the pipe is left open.
func execWorker(ctx context.Context, cfg worker.Config, log io.Writer) (*exec.Cmd, io.Reader, error) {
	root, err := os.Open("/")
	if err != nil {
		return nil, nil, err
	}
	defer root.Close()

	cmd := exec.CommandContext(ctx, "/proc/self/exe") // works even if an upgrade has removed the file
	cmd.Args, cmd.Dir = []string{worker.Program}, "/"
	cmd.Stderr, cmd.ExtraFiles = log, []*os.File{root}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS}

	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}

	_ = json.NewEncoder(in).Encode(cfg) // if it has died already, the caller learns why
	return cmd, out, nil
}

// childLog takes the worker's standard error. BuildKit complains there of every cancelled build, so it is logged as debug.
type childLog struct {
	log   *slog.Logger
	crash string // the beginning of a panic or fatal error message
}

// Write implements io.Writer.
func (l *childLog) Write(b []byte) (int, error) {
	const maxCrash = 4096

	text := string(b)
	if (l.crash != "" || strings.Contains(text, "panic: ") || strings.Contains(text, "fatal error: ")) && len(l.crash) < maxCrash {
		l.crash += text
	}
	l.log.Debug("builder's output", "output", strings.TrimSpace(text))
	return len(b), nil
}

// CleanUp removes the cgroups of RUN steps, the only resources that outlast a worker. The cgroups of another daemon's
// running steps stay, because rmdir fails on a cgroup with processes.
func CleanUp() {
	for _, below := range []string{"/*/*", "/*", ""} { // children before their parents
		for _, hierarchy := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/*"} { // v2, v1
			dirs, _ := filepath.Glob(hierarchy + worker.CgroupParent + below) // the pattern is well formed
			for _, dir := range dirs {
				_ = syscall.Rmdir(dir)
			}
		}
	}
}
