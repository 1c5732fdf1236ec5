package engine

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/pkg/stdcopy"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/wait"
)

// probeOutput is how much of a probe's output is kept, in bytes: docker's number.
const probeOutput = 4096

// outputGrace is how long the output of a probe or hook may stay open after its exit.
const outputGrace = 2 * time.Second

// probeFailed is docker's exit code for a probe that could not run or took too long.
const probeFailed = -1

// HealthChecker runs containers' health checks, and records the results.
type HealthChecker struct {
	background *background.Group
	events     *eventlog.Feed
	containers *inventory.Inventory

	execs *Execs
}

func newHealthChecker(cfg Config, execs *Execs) *HealthChecker {
	return &HealthChecker{
		background: cfg.Background,
		events:     cfg.Events,
		containers: cfg.Containers,
		execs:      execs,
	}
}

// monitorHealth starts a running container's health check, if it has one.
// A fresh run begins as "starting"; a restored or unpaused container keeps its health.
func (hc *HealthChecker) monitorHealth(c *inventory.Container, task *ctrd.Task, fresh bool) {
	spec := c.Spec()
	check := container.NewCheck(spec.Config)
	if check == nil {
		return
	}

	if fresh || c.Status().Health == nil {
		c.Update(func(s *state.Status) {
			h := mobycontainer.Health{Status: mobycontainer.Starting}
			if s.Health != nil {
				h.Log = s.Health.Log
			} else {
				s.NeverHealthy = true
			}
			s.Health = &h
		})
	}

	ctx := c.Monitor.Start(hc.background.Context())
	hc.background.Go(func() {
		watchHealth(ctx, check, c.Status, earlyChecksOf(&spec), func(ctx context.Context) mobycontainer.HealthcheckResult {
			for {
				began := time.Now()
				r := hc.probe(ctx, c, task, check)
				if task.Exited() { // a container that only sends its last data has not failed its check
					<-ctx.Done()
					return r
				}
				if r.ExitCode == 0 || !c.Freeze.Since(began) { // a probe that failed during a freeze is repeated
					return r
				}
			}
		}, func(r mobycontainer.HealthcheckResult) { hc.probed(ctx, c, check, r) })
	})
}

// stopMonitor ends the check of a container that no longer runs. As with docker it counts as unhealthy from then on,
// without an event.
func stopMonitor(c *inventory.Container) {
	if !c.Monitor.Stop() {
		return
	}
	c.Update(func(s *state.Status) {
		if s.Health != nil {
			h := *s.Health
			h.Status = mobycontainer.Unhealthy
			s.Health = &h
		}
	})
}

// watchHealth probes at the check's pace until ctx ends. The wait counts from the end of one probe to the start of the
// next, so a slow one never piles up.
//
// Unless mayBeReady is nil, a starting container also gets early probes between those. Only their success counts.
func watchHealth(ctx context.Context, check *container.Check, status func() state.Status, mayBeReady func(pid int) bool,
	probe func(context.Context) mobycontainer.HealthcheckResult, done func(mobycontainer.HealthcheckResult)) {
	next := func() time.Duration {
		s := status()
		if s.Health == nil {
			return check.Interval
		}
		return check.Next(s.Health.Status, time.Since(s.StartedAt))
	}

	due := time.Now().Add(next())
	for {
		s := status()
		pause := time.Until(due)
		isEarly := mayBeReady != nil && s.Health != nil && s.Health.Status == mobycontainer.Starting && earlyPause(s) < pause
		if isEarly {
			pause = earlyPause(s)
		}
		if !wait.Sleep(ctx, pause) || ctx.Err() != nil {
			return
		}
		if isEarly && !mayBeReady(s.Pid) {
			continue
		}

		if r := probe(ctx); ctx.Err() == nil && (!isEarly || r.ExitCode == 0) {
			done(r)
			due = time.Now().Add(next())
		}
	}
}

// probed records a probe's result.
// Only a change of health is saved at once, or healthy containers would keep the disk busy. Other results are saved with the
// next change, or when the daemon stops.
func (hc *HealthChecker) probed(
	ctx context.Context, c *inventory.Container, check *container.Check, r mobycontainer.HealthcheckResult,
) {
	var before, after mobycontainer.Health
	c.Edit(func(s *state.Status) {
		if s.Health != nil && ctx.Err() == nil {
			before = *s.Health
			after = check.Apply(before, r, s.StartedAt)
			s.Health, s.NeverHealthy = &after, s.NeverHealthy && after.Status != mobycontainer.Healthy
		}
	})
	if before.Status == after.Status && before.FailingStreak == after.FailingStreak {
		return
	}

	c.Checkpoint()
	if before.Status != after.Status {
		publishEvent(hc.events, c, events.Action(fmt.Sprintf("%s: %s", events.ActionHealthStatus, after.Status)))
	}
}

// probe runs the check's command once in the container.
func (hc *HealthChecker) probe(
	ctx context.Context, c *inventory.Container, task *ctrd.Task, check *container.Check,
) mobycontainer.HealthcheckResult {
	r := mobycontainer.HealthcheckResult{Start: time.Now().UTC(), ExitCode: probeFailed}
	out := &clippedBuffer{limit: probeOutput}
	code, err := hc.execs.runInside(ctx, c, task, mobycontainer.ExecCreateRequest{Cmd: check.Args}, check.Timeout, out)
	r.End, r.Output = time.Now().UTC(), out.String()
	if err != nil {
		r.Output = strings.TrimSuffix(err.Error()+": "+r.Output, ": ")
		return r
	}
	r.ExitCode = code
	return r
}

// RunHook runs a command in a container until it exits or ctx ends. It returns the exit code and the beginning of the output.
func (e *Execs) RunHook(ctx context.Context, id string, hook api.Hook) (code int, output string, err error) {
	c, err := e.containers.Find(id)
	if err != nil {
		return 0, "", err
	}
	task := c.Task()
	if task == nil {
		return 0, "", apierror.Conflict("container %s is not running", c.ID)
	}

	const noTimeout = math.MaxInt64
	req := mobycontainer.ExecCreateRequest{Cmd: hook.Cmd, Env: hook.Env, User: hook.User, WorkingDir: hook.WorkingDir, Privileged: hook.Privileged}
	out := &clippedBuffer{limit: probeOutput}
	code, err = e.runInside(ctx, c, task, req, noTimeout, out)
	return code, out.String(), err
}

// runInside runs a probe or a hook.
func (e *Execs) runInside(
	ctx context.Context, c *inventory.Container, task *ctrd.Task, req mobycontainer.ExecCreateRequest, timeout time.Duration, out *clippedBuffer,
) (int, error) {
	x := &execution{id: state.NewID(), containerID: c.ID, req: req}
	p, err := e.process(c, x, mobycontainer.ExecStartRequest{})
	if err != nil {
		return 0, err
	}

	command := strings.Join(req.Cmd, " ")
	publishEvent(e.events, c, events.Action("exec_create: "+command), "execID", x.id)
	proc, err := task.Exec(ctx, x.id, p, ctrd.ExecOptions{Stdout: true, Stderr: true})
	if err != nil {
		return 0, execError(err)
	}
	defer func() {
		if err := proc.Delete(context.WithoutCancel(ctx)); err != nil && !errdefs.IsNotFound(err) {
			e.log.Debug("delete health probe", "container", c.ID, "err", err)
		}
	}()

	exit := proc.Wait()
	stream := proc.Stream()
	defer stream.Close()

	read := make(chan struct{})
	go func() {
		defer close(read)
		_, _ = stdcopy.StdCopy(out, out, stream)
	}()

	if err := c.Freeze.Outside(func() error { return proc.Start(ctx) }); err != nil {
		_ = stream.Close()
		<-read
		return 0, execError(err)
	}

	publishEvent(e.events, c, events.Action("exec_start: "+command), "execID", x.id)
	timer := time.NewTimer(timeout)
	defer timer.Stop()

	select {
	case st := <-exit:
		select { // a child of the command may keep its output open
		case <-read:
		case <-time.After(min(timeout, outputGrace)):
		case <-ctx.Done():
		}
		publishEvent(e.events, c, events.ActionExecDie, append(exitAttr(int(st.Code)), "execID", x.id)...)
		return int(st.Code), nil
	case <-timer.C:
		err = apierror.Unavailable("Health check exceeded timeout (%v)", timeout)
	case <-ctx.Done():
		err = ctx.Err()
	}

	e.endProbe(proc, exit)
	return 0, err
}

// endProbe kills a probe that took too long, or whose container has been stopped or paused.
func (e *Execs) endProbe(proc *ctrd.Exec, exit <-chan ctrd.ExitStatus) {
	ctx, cancel := undo.Detach(e.background.Context())
	defer cancel()
	if proc.Kill(ctx, syscall.SIGKILL) != nil {
		return // gone already, and its container may be as well
	}
	select {
	case <-exit:
	case <-time.After(time.Second): // give up on a probe that is frozen or hangs in the kernel
	case <-e.background.Context().Done():
	}
}

// clippedBuffer keeps the beginning of what is written to it. It is safe for concurrent use.
type clippedBuffer struct {
	mu    sync.Mutex
	buf   bytes.Buffer
	limit int
	more  bool
}

// Write never fails, so that a talkative probe is not ended by a broken pipe.
func (b *clippedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	room := b.limit - b.buf.Len()
	if len(p) > room {
		b.more = true
	}
	b.buf.Write(p[:min(len(p), room)])
	return len(p), nil
}

// String returns the kept output, with an ellipsis if there was more.
func (b *clippedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := b.buf.String()
	if b.more {
		out = out[:b.limit] + "..."
	}
	return out
}

// healthSummary returns the health as lists show it.
func healthSummary(s *state.Status) *mobycontainer.HealthSummary {
	if s.Health == nil {
		return &mobycontainer.HealthSummary{Status: mobycontainer.NoHealthcheck}
	}
	return &mobycontainer.HealthSummary{Status: s.Health.Status, FailingStreak: s.Health.FailingStreak}
}

// SaveHealth saves the probes' results that are only in memory. The daemon calls it when it stops.
func (hc *HealthChecker) SaveHealth() {
	for _, c := range hc.containers.All() {
		if c.Status().Health != nil {
			c.Checkpoint()
		}
	}
}
