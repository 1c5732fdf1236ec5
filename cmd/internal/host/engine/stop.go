package engine

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/container"
)

// stopTimeout is how long stop waits before it kills: docker's.
const stopTimeout = 10 * time.Second

// killTimeout is how long a SIGKILL may take to show before it is an error.
const killTimeout = 10 * time.Second

// clearTimeout is how much longer the cleanup may take: unmounting an overlay waits for all pending writes to the disk.
const clearTimeout = time.Minute

// stepTimeout is how long stop, kill and rm wait for another command on the same container.
const stepTimeout = time.Minute

// ContainerStop sends the stop signal, and kills the container if it does not exit in time.
func (lc *Lifecycle) ContainerStop(ctx context.Context, ref, sig string, timeout *int) error {
	c, err := lc.containers.Find(ref)
	if err != nil {
		return err
	}
	if cancelled, err := lc.cancelRestart(c); cancelled || err != nil {
		return err
	}
	if !c.Status().Running() {
		return errdefs.ErrNotModified.WithMessage("Container already stopped")
	}
	return lc.stop(ctx, c, sig, timeout)
}

func (lc *Lifecycle) stop(ctx context.Context, c *inventory.Container, sig string, timeout *int) error {
	spec := c.Spec()
	if sig == "" {
		sig = spec.Config.StopSignal
	}

	s := syscall.SIGTERM
	if sig != "" {
		var err error
		if s, err = container.ParseSignal(sig); err != nil {
			return err
		}
	}

	wait := stopWait(c)
	if timeout != nil {
		wait = time.Duration(*timeout) * time.Second
	}

	c.MarkStopping()
	if wait >= 0 {
		clearDeadline := c.EndBy(time.Now().Add(wait))
		defer clearDeadline()
	}

	lc.disableRestart(c)
	if err := errors.Join(failpoint.Step("stop"), lc.signal(ctx, c, s)); err != nil {
		return err
	}
	defer lc.stayDown(c)

	var limit <-chan time.Time
	if wait >= 0 { // negative: for ever
		limit = time.After(wait)
	}

	if ended, err := c.WaitGone(ctx, limit); ended || err != nil {
		return err
	}
	return lc.kill(ctx, c)
}

// stopWait returns the time that a container gets between its stop signal and SIGKILL. A negative one is for ever.
func stopWait(c *inventory.Container) time.Duration {
	if seconds := c.Spec().Config.StopTimeout; seconds != nil {
		return time.Duration(*seconds) * time.Second
	}
	return stopTimeout
}

// stayDown cancels the restart of a container that exited by itself just before it was signalled. It also waits for the removal that
// follows the exit of a --rm container, so that its name is free when stop returns.
func (lc *Lifecycle) stayDown(c *inventory.Container) {
	if c.Status().Running() {
		return
	}
	if _, err := lc.cancelRestart(c); err != nil {
		lc.log.Error("cancel a restart", "container", c.ID, "err", err)
	}
}

// kill ends the process and waits until that is cleaned up.
func (lc *Lifecycle) kill(ctx context.Context, c *inventory.Container) error {
	clearDeadline := c.EndBy(time.Now())
	defer clearDeadline()

	lc.disableRestart(c)
	if err := errors.Join(failpoint.Step("kill"), lc.signal(ctx, c, syscall.SIGKILL)); err != nil {
		return err
	}
	defer lc.stayDown(c)

	task := c.Task()
	ended, err := c.WaitGone(ctx, time.After(killTimeout))
	if ended || err != nil {
		return err
	}

	if task == nil || !task.Exited() {
		return fmt.Errorf("container %s did not end within %s of SIGKILL: its process hangs in the kernel, and ends when its disk or "+
			"file server answers; minictl info names those that do not", c.ID[:12], killTimeout)
	}
	if ended, err = c.WaitGone(ctx, time.After(clearTimeout)); ended || err != nil {
		return err
	}
	return fmt.Errorf("container %s has ended, and what it used is not given back after %s: "+
		"its disk or a plugin of its networks hangs; the daemon's log says more", c.ID[:12], clearTimeout)
}

// signal signals a container's process. A process that has already exited is not an error.
func (lc *Lifecycle) signal(ctx context.Context, c *inventory.Container, s syscall.Signal) error {
	task, err := c.TaskToSignal()
	if task == nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, killTimeout) // the shim may hang
	defer cancel()
	if err := task.Kill(ctx, s, false); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("cannot kill container: %s: %w", c.ID[:12], err)
	}
	publishEvent(lc.events, c, events.ActionKill, "signal", strconv.Itoa(int(s)))
	if s == syscall.SIGKILL || s == stopSignal(c.Spec().Config) {
		lc.thaw(ctx, c, task)
	}
	return nil
}

// stopSignal returns the signal that asks a container to exit.
func stopSignal(c *mobycontainer.Config) syscall.Signal {
	if s, err := container.ParseSignal(c.StopSignal); err == nil {
		return s
	}
	return syscall.SIGTERM
}

// ContainerKill sends a signal, SIGKILL unless told otherwise.
func (lc *Lifecycle) ContainerKill(ctx context.Context, ref, sig string) error {
	c, err := lc.containers.Find(ref)
	if err != nil {
		return err
	}

	s := syscall.SIGKILL
	if sig != "" {
		if s, err = container.ParseSignal(sig); err != nil {
			return err
		}
	}

	if cancelled, err := lc.cancelRestart(c); cancelled || err != nil {
		return err
	}
	if !c.Status().Running() {
		return apierror.Conflict("cannot kill container: %s: container %s is not running", ref, c.ID)
	}
	if s == syscall.SIGKILL {
		return lc.kill(ctx, c)
	}

	// Docker treats every signal as a stop, so a reload by SIGHUP would switch the restart policy off.
	if s == stopSignal(c.Spec().Config) {
		lc.disableRestart(c)
	}
	return lc.signal(ctx, c, s)
}
