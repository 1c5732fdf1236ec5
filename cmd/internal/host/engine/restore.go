package engine

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/ctrd"
)

// Restore takes over the containers that an earlier daemon left. Running ones go on; exited ones are cleaned up.
func (e *Engine) Restore(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(parallelRestores)

	for _, c := range e.cfg.Containers.All() {
		g.Go(func() error {
			e.restore(ctx, c)
			return nil
		})
	}
	_ = g.Wait()
}

// parallelRestores is how many containers are taken over at once. Half of the time goes to waiting for shims and the kernel.
const parallelRestores = 4

// restore takes over one container.
func (e *Engine) restore(ctx context.Context, c *inventory.Container) {
	spec, st := c.Spec(), c.Status()
	switch {
	case st.State == mobycontainer.StateRemoving || spent(&spec, &st):
		c.Op.Lock()
		defer c.Op.Unlock()
		if err := e.remove(ctx, c); err != nil {
			e.cfg.Log.Error("finish the removal of a container", "container", c.ID, "err", err)
		}
	case st.Running():
		if err := e.restoreRunning(ctx, c); err != nil {
			e.cfg.Log.Error("restore a running container", "container", c.ID, "err", err)
		}
	default: // the earlier daemon may have left a start unfinished
		c.Op.Lock()
		defer c.Op.Unlock()
		if task, err := e.cfg.Runtime.LoadTask(ctx, c.ID); err == nil {
			if err := task.Destroy(ctx); err != nil {
				e.cfg.Log.Error("delete the task of an unfinished start", "container", c.ID, "err", err)
			}
		}
		if len(st.Endpoints) > 0 || st.SandboxPath != "" {
			left := e.teardown(ctx, c)
			c.Update(func(s *state.Status) { s.SandboxPath, s.Endpoints, s.Serves = "", nil, nil })
			e.cfg.Endpoints.Release(ctx, left)
		}
	}
}

func (e *Engine) restoreRunning(ctx context.Context, c *inventory.Container) error {
	task, err := e.loadTask(ctx, c)
	if errdefs.IsNotFound(err) {
		// The machine was rebooted, or the shim is gone: the exit code is lost.
		c.Op.Lock()
		defer c.Op.Unlock()
		left := e.teardown(ctx, c)
		c.Edit(func(s *state.Status) { s.Interrupted = true })
		e.finished(ctx, c, ctrd.ExitStatus{Code: 255, At: time.Now()}, left)
		if c.Spec().HostConfig.AutoRemove {
			return e.remove(ctx, c)
		}
		return nil
	}
	// The network is restored even if the task does not answer or has just exited: other containers and hosts rely on
	// it.
	if err != nil {
		e.cfg.Log.Warn("cannot restore a container's task yet, will retry", "container", c.ID, "err", err)
		e.cfg.Background.Go(func() { e.restoreLater(c) })
		return e.cfg.Endpoints.Restore(ctx, c, nil)
	}

	if err := e.cfg.Endpoints.Restore(ctx, c, task); err != nil {
		e.cfg.Log.Error("repair a container's network", "container", c.ID, "err", err)
	}

	gone := c.SetTask(task)

	if err := e.cfg.Endpoints.FinishChange(ctx, c); err != nil {
		e.cfg.Log.Error("finish a change of a container's networks", "container", c.ID, "err", err)
	}
	if c.Status().State == mobycontainer.StateRunning {
		if dir := task.Freezer(); dir != "" {
			cgroup.Thaw(dir) // in case the freezer was killed together with the daemon
		}
		e.monitorHealth(c, task, false)
	}

	exit := task.Wait()
	if st, err := task.Status(ctx); err == nil && st == "stopped" {
		e.watch(c, task, exit, gone) // it exited while no daemon ran: record that before the API is served
		return nil
	}

	e.renewSockets(c.Spec(), c.Status().Pid)
	e.cfg.Background.Go(func() { e.watch(c, task, exit, gone) })
	return nil
}

func (e *Engine) loadTask(ctx context.Context, c *inventory.Container) (*ctrd.Task, error) {
	if err := failpoint.Hit("load-task"); err != nil {
		return nil, err
	}
	return e.cfg.Runtime.LoadTask(ctx, c.ID)
}

// restoreLater keeps trying to take over a container whose shim did not answer when the daemon started.
func (e *Engine) restoreLater(c *inventory.Container) {
	for range wait.Every(e.cfg.Background.Context(), time.Second) {
		if _, err := e.loadTask(e.cfg.Background.Context(), c); err != nil && !errdefs.IsNotFound(err) {
			continue
		}
		if err := e.restoreRunning(e.cfg.Background.Context(), c); err != nil {
			e.cfg.Log.Error("restore a running container", "container", c.ID, "err", err)
		}
		return
	}
}

// sweepDirs removes the directories of unknown containers, what an interrupted start has pinned, and the shared memory of stopped ones.
func (e *Engine) sweepDirs() {
	for _, id := range e.dirsIn(filepath.Join(e.cfg.Root, "containers")) {
		if e.cfg.Containers.Exists(id) {
			continue
		}
		if err := os.RemoveAll(e.cfg.Containers.Dir(id)); err != nil {
			e.cfg.Log.Error("remove an unknown container's directory", "container", id, "err", err)
		}
	}

	for _, id := range e.dirsIn(filepath.Join(e.cfg.ExecRoot, "subpaths")) {
		e.unpinSubpaths(id)
	}

	running := map[string]bool{}
	for _, c := range e.cfg.Containers.All() {
		running[e.shmDir(c.ID)] = c.Status().Running()
	}

	shm := filepath.Join(e.cfg.ExecRoot, "shm")
	for _, id := range e.dirsIn(shm) {
		if !running[filepath.Join(shm, id)] {
			e.removeShm(id)
		}
	}
}

func (e *Engine) dirsIn(dir string) []string {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.cfg.Log.Error("list directory", "dir", dir, "err", err)
	}
	var names []string
	for _, f := range entries {
		if f.IsDir() {
			names = append(names, f.Name())
		}
	}
	return names
}

// Sweep removes the snapshots and directories that belong to no container. A crash during a create leaves such.
func (e *Engine) Sweep(ctx context.Context) {
	ids, err := e.cfg.Runtime.Containers(ctx)
	if err != nil {
		e.cfg.Log.Error("list containers", "err", err)
	}

	for _, id := range slices.DeleteFunc(ids, e.cfg.Containers.Exists) {
		e.cfg.Log.Info("remove an unknown container", "container", id)
		if err := e.cfg.Runtime.Remove(ctx, id); err != nil {
			e.cfg.Log.Error("remove an unknown container", "container", id, "err", err)
		}
	}

	e.sweepDirs()

	// A power cut may have kept a new container's record and lost its directory. A start fills that again.
	for _, c := range e.cfg.Containers.All() {
		if err := os.MkdirAll(e.cfg.Containers.Dir(c.ID), 0o710); err != nil {
			e.cfg.Log.Error("make a container's directory", "container", c.ID, "err", err)
		}
	}
}
