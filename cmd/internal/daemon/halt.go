package daemon

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/host/config"
	"github.com/minictl/minictl/runtime/ctrd"
)

// errHalt is the cause of a shutdown that also stops the containers.
var errHalt = errors.New("asked to halt")

// withdrawLimit is how long a halt waits for the requests that this host's replicas are serving.
const withdrawLimit = 5 * time.Second

// untilHalt returns a context that SIGPWR cancels, with errHalt as its cause. prepare runs first, for up to withdrawLimit.
func untilHalt(ctx context.Context, prepare func(context.Context)) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	power := make(chan os.Signal, 1)
	signal.Notify(power, syscall.SIGPWR)

	go func() {
		select {
		case <-power:
			limit := time.AfterFunc(withdrawLimit, func() { end(errHalt) }) // prepare may block on a container that hangs
			defer limit.Stop()
			prepare(ctx)
			end(errHalt)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { signal.Stop(power); end(nil) }
}

// withdrawReplicas sends new connections to other hosts' replicas, while this daemon can still tell those hosts.
func (d *daemon) withdrawReplicas(ctx context.Context) {
	if agent := d.agent.Load(); agent != nil {
		agent.PrepareHalt(ctx)
	}
}

func halting(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errHalt) }

// halt implements `minictl daemon --halt`: it asks the running daemon to stop its containers and exit.
// If containers run without a daemon, it becomes their daemon to stop them. Load balancers first get time to give the host up.
func halt(ctx context.Context, cfg config.Config, log *slog.Logger) error {
	if _, err := os.Stat(cfg.ExecRoot); errors.Is(err, fs.ErrNotExist) {
		return nil // no daemon since boot
	}

	end := &deadline{log: log, exit: os.Exit}
	defer end.lift()
	allow := func(limit time.Duration) { // a little longer than the daemon, whose own end leaves the rest to this process
		end.allow(limit + stepLimit)
		notify(log, fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (limit+2*stepLimit).Microseconds()))
	}

	allow(exitLimit)
	drain := supervisor.StartDrain(ctx, cfg.ExecRoot)
	defer drain.Close()
	allow(drain.Remaining() + exitLimit)
	if err := drain.Wait(ctx, log); err != nil {
		return err
	}

	lock, tried, err := takeOver(ctx, cfg, allow)
	if err != nil {
		return err
	}
	defer func() { _ = lock.release() }()

	if len(ctrd.Running(runtimeConfig(cfg))) == 0 {
		return nil
	}

	allow(exitLimit)
	d := &daemon{cfg: cfg, log: log, halting: true}
	d.live.Store(new(live(cfg)))
	if err = d.build(ctx); err == nil {
		if tried { // they have had their time
			allow(haltMargin)
		} else {
			allow(d.host.Engine.Lifecycle.HaltTime() + haltMargin)
		}
		err = d.host.Engine.Lifecycle.Halt(ctx, tried)
	}
	return errors.Join(err, d.close())
}

// takeOver asks the daemon that owns the directories to halt, and returns its lock once it has. It passes on the time that the daemon
// asks for, and reports whether that has got as far as its containers.
func takeOver(ctx context.Context, cfg config.Config, allow func(time.Duration)) (lock *dirLock, tried bool, err error) {
	for asked := 0; ; {
		f, err := lockFile(filepath.Join(cfg.ExecRoot, lockName)) // first, because the data root may hang
		if err == nil {
			_ = f.Close()
			lock, err = acquire(cfg)
		}
		other, owned := errors.AsType[*ownedError](err)
		if !owned {
			return lock, tried, err
		}

		if other.pid > 0 && other.pid != asked {
			if err := syscall.Kill(other.pid, syscall.SIGPWR); err != nil && !errors.Is(err, syscall.ESRCH) {
				return nil, tried, fmt.Errorf("ask the daemon, pid %d, to end its containers: %w", other.pid, err)
			}
			asked = other.pid
		}
		if limit, noted := notedHalt(cfg.ExecRoot, other.pid); noted && !tried {
			allow(limit)
			tried = true
		}

		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return nil, tried, ctx.Err()
		}
	}
}

// haltNote is the file in the exec root in which a halting daemon has its pid, and how long it may take.
const haltNote = "halt"

func noteHalt(execRoot string, limit time.Duration) error {
	return os.WriteFile(filepath.Join(execRoot, haltNote), fmt.Appendf(nil, "%d %d\n", os.Getpid(), limit/time.Second), 0o600)
}

func notedHalt(execRoot string, daemon int) (limit time.Duration, noted bool) {
	text, _ := os.ReadFile(filepath.Join(execRoot, haltNote)) // there is none until the daemon gets to its containers
	var pid, seconds int
	_, err := fmt.Sscanf(string(text), "%d %d\n", &pid, &seconds)
	return time.Duration(seconds) * time.Second, err == nil && pid == daemon
}

func forgetHalt(execRoot string) { _ = os.Remove(filepath.Join(execRoot, haltNote)) }
