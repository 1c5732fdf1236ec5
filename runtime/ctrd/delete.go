package ctrd

import (
	"context"
	"fmt"
	"syscall"
	"time"

	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
)

// killTimeout bounds the wait for a killed container: one in an uninterruptible
// system call can take arbitrarily long.
const killTimeout = 10 * time.Second

// deleteTimeout bounds a deletion. Unmounting an overlay waits for all pending writes to the disk, and the shim answers nothing else
// meanwhile.
const deleteTimeout = 45 * time.Second

// Delete removes a stopped or never started task. When it returns, all output is in the log. It returns the exit status
// even if the shim was killed.
func (t *Task) Delete(ctx context.Context) (ExitStatus, error) {
	ctx, cancel := context.WithTimeout(t.rt.ctx(ctx), deleteTimeout)
	defer cancel()

	req := &tasksapi.DeleteTaskRequest{ContainerID: t.id}
	resp, err := t.rt.client.TaskService().Delete(ctx, req)
	err = errgrpc.ToNative(err)
	if err != nil && !errdefs.IsNotFound(err) {
		// A task that was created but never started still has a waiting process. Only for such a task is a failed
		// deletion tried again, after killing the process.
		status, serr := t.Status(ctx)
		if serr != nil || status != "created" {
			return ExitStatus{}, fmt.Errorf("delete task: %w", err)
		}
		// The task was never started, so killing it loses nothing.
		if err := t.kill(ctx); err != nil {
			return ExitStatus{}, fmt.Errorf("delete task: %w", err)
		}
		resp, err = t.rt.client.TaskService().Delete(ctx, req)
		if err = errgrpc.ToNative(err); err != nil && !errdefs.IsNotFound(err) {
			return ExitStatus{}, fmt.Errorf("delete task: %w", err)
		}
	}

	// In the usual order, wait before delete, the status is known already.
	if err == nil {
		t.exit.set(ExitStatus{Code: resp.ExitStatus, At: resp.ExitedAt.AsTime()})
	}

	t.forget()
	select {
	case <-t.exit.done:
		return *t.exit.status, nil
	case <-ctx.Done():
		return ExitStatus{}, fmt.Errorf("delete task: %w", ctx.Err())
	}
}

// forget drops the task from Runtime.tasks and removes its sockets and empty parent cgroups.
func (t *Task) forget() {
	t.rt.mu.Lock()
	if t.rt.tasks[t.id] == t {
		delete(t.rt.tasks, t.id)
	}
	t.rt.mu.Unlock()

	if err := t.rt.removeSockets(t.rt.life, t.id); err != nil {
		t.rt.log.Warn("cannot remove the socket of a deleted task", "container", t.id, "err", err)
	}
	t.rt.pruneCgroups(t.cgroup)
}

// kill ends the process and waits for it.
func (t *Task) kill(ctx context.Context) error {
	if err := t.Kill(ctx, syscall.SIGKILL, true); err != nil && !errdefs.IsNotFound(err) {
		return err
	}

	// A frozen process cannot die in cgroup v1.
	if status, err := t.Status(ctx); err == nil && status == "paused" {
		if err := t.Resume(ctx); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}

	timer := time.NewTimer(killTimeout)
	defer timer.Stop()

	select {
	case <-t.exit.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timer.C:
		return fmt.Errorf("process %d did not end within %s of SIGKILL: %w", t.Pid(), killTimeout, errdefs.ErrUnavailable)
	}
}

// Destroy kills the task if it runs, and deletes it.
func (t *Task) Destroy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, deleteTimeout)
	defer cancel()

	select {
	case <-t.exit.done:
	default:
		if err := t.kill(ctx); err != nil {
			return err
		}
	}
	_, err := t.Delete(ctx)
	return err
}

// clearLastRun removes the leftovers of a container's previous task. containerd keeps a task if its deletion timed out.
func (r *Runtime) clearLastRun(ctx context.Context, id string) error {
	r.mu.Lock()
	last := r.tasks[id]
	r.mu.Unlock()

	if last == nil {
		return r.purgeInherited(ctx, id) // kills what an earlier daemon left if it died while creating a task
	}
	return last.Destroy(ctx)
}
