package engine

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/wait"
)

// Restorer takes over the containers of an earlier daemon, and removes the leftovers of a crash.
type Restorer struct {
	log        *slog.Logger
	root       string
	execRoot   string
	background *background.Group
	containers *inventory.Inventory
	endpoints  *endpoints.Endpoints
	runtime    Runtime

	mounter   *mounter
	health    *HealthChecker
	lifecycle *Lifecycle
}

func newRestorer(cfg Config, mounter *mounter, health *HealthChecker, lifecycle *Lifecycle) *Restorer {
	return &Restorer{
		log:        cfg.Log,
		root:       cfg.Root,
		execRoot:   cfg.ExecRoot,
		background: cfg.Background,
		containers: cfg.Containers,
		endpoints:  cfg.Endpoints,
		runtime:    cfg.Runtime,
		mounter:    mounter,
		health:     health,
		lifecycle:  lifecycle,
	}
}

// Restore takes over the containers that an earlier daemon left. Running ones go on; exited ones are cleaned up.
func (rs *Restorer) Restore(ctx context.Context) {
	var g errgroup.Group
	g.SetLimit(parallelRestores)

	for _, c := range rs.containers.All() {
		g.Go(func() error {
			rs.restore(ctx, c)
			return nil
		})
	}
	_ = g.Wait()
}

// parallelRestores is how many containers are taken over at once. Half of the time goes to waiting for shims and the kernel.
const parallelRestores = 4

// restore takes over one container.
func (rs *Restorer) restore(ctx context.Context, c *inventory.Container) {
	spec, st := c.Spec(), c.Status()
	switch {
	case st.State == mobycontainer.StateRemoving || spent(&spec, &st):
		c.Op.Lock()
		defer c.Op.Unlock()
		if err := rs.lifecycle.remove(ctx, c); err != nil {
			rs.log.Error("finish the removal of a container", "container", c.ID, "err", err)
		}
	case st.Running():
		if err := rs.restoreRunning(ctx, c); err != nil {
			rs.log.Error("restore a running container", "container", c.ID, "err", err)
		}
	default: // the earlier daemon may have left a start unfinished
		c.Op.Lock()
		defer c.Op.Unlock()
		if task, err := rs.runtime.LoadTask(ctx, c.ID); err == nil {
			if err := task.Destroy(ctx); err != nil {
				rs.log.Error("delete the task of an unfinished start", "container", c.ID, "err", err)
			}
		}
		if len(st.Endpoints) > 0 || st.SandboxPath != "" {
			left := rs.lifecycle.teardown(ctx, c)
			c.Update(func(s *state.Status) { s.SandboxPath, s.Endpoints, s.Serves = "", nil, nil })
			rs.endpoints.Release(ctx, left)
		}
	}
}

func (rs *Restorer) restoreRunning(ctx context.Context, c *inventory.Container) error {
	task, err := rs.loadTask(ctx, c)
	if errdefs.IsNotFound(err) {
		// The machine was rebooted, or the shim is gone: the exit code is lost.
		c.Op.Lock()
		defer c.Op.Unlock()
		left := rs.lifecycle.teardown(ctx, c)
		c.Edit(func(s *state.Status) { s.Interrupted = true })
		rs.lifecycle.finished(ctx, c, ctrd.ExitStatus{Code: 255, At: time.Now()}, left)
		if c.Spec().HostConfig.AutoRemove {
			return rs.lifecycle.remove(ctx, c)
		}
		return nil
	}
	// The network is restored even if the task does not answer or has just exited: other containers and hosts rely on
	// it.
	if err != nil {
		rs.log.Warn("cannot restore a container's task yet, will retry", "container", c.ID, "err", err)
		rs.background.Go(func() { rs.restoreLater(c) })
		return rs.endpoints.Restore(ctx, c, nil)
	}

	if err := rs.endpoints.Restore(ctx, c, task); err != nil {
		rs.log.Error("repair a container's network", "container", c.ID, "err", err)
	}

	gone := c.SetTask(task)

	if err := rs.endpoints.FinishChange(ctx, c); err != nil {
		rs.log.Error("finish a change of a container's networks", "container", c.ID, "err", err)
	}
	if c.Status().State == mobycontainer.StateRunning {
		if dir := task.Freezer(); dir != "" {
			cgroup.Thaw(dir) // in case the freezer was killed together with the daemon
		}
		rs.health.monitorHealth(c, task, false)
	}

	exit := task.Wait()
	if st, err := task.Status(ctx); err == nil && st == "stopped" {
		if rs.endpoints.IsSending(c) { // its peers must not delay the daemon's start
			rs.background.Go(func() { rs.lifecycle.watch(c, task, exit, gone) })
			return nil
		}
		rs.lifecycle.watch(c, task, exit, gone) // it exited while no daemon ran: record that before the API is served
		return nil
	}

	rs.mounter.renewSockets(c.Spec(), c.Status().Pid)
	rs.background.Go(func() { rs.lifecycle.watch(c, task, exit, gone) })
	return nil
}

func (rs *Restorer) loadTask(ctx context.Context, c *inventory.Container) (*ctrd.Task, error) {
	if err := failpoint.Hit("load-task"); err != nil {
		return nil, err
	}
	return rs.runtime.LoadTask(ctx, c.ID)
}

// restoreLater keeps trying to take over a container whose shim did not answer when the daemon started.
func (rs *Restorer) restoreLater(c *inventory.Container) {
	for range wait.Every(rs.background.Context(), time.Second) {
		if _, err := rs.loadTask(rs.background.Context(), c); err != nil && !errdefs.IsNotFound(err) {
			continue
		}
		if err := rs.restoreRunning(rs.background.Context(), c); err != nil {
			rs.log.Error("restore a running container", "container", c.ID, "err", err)
		}
		return
	}
}

// sweepDirs removes the directories of unknown containers, what an interrupted start has pinned, and the shared memory of stopped ones.
func (rs *Restorer) sweepDirs() {
	for _, id := range rs.dirsIn(filepath.Join(rs.root, "containers")) {
		if rs.containers.Exists(id) {
			continue
		}
		if err := os.RemoveAll(rs.containers.Dir(id)); err != nil {
			rs.log.Error("remove an unknown container's directory", "container", id, "err", err)
		}
	}

	for _, id := range rs.dirsIn(filepath.Join(rs.execRoot, "subpaths")) {
		rs.mounter.unpinSubpaths(id)
	}

	running := map[string]bool{}
	for _, c := range rs.containers.All() {
		running[rs.mounter.shmDir(c.ID)] = c.Status().Running()
	}

	shm := filepath.Join(rs.execRoot, "shm")
	for _, id := range rs.dirsIn(shm) {
		if !running[filepath.Join(shm, id)] {
			rs.mounter.removeShm(id)
		}
	}
}

func (rs *Restorer) dirsIn(dir string) []string {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		rs.log.Error("list directory", "dir", dir, "err", err)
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
func (rs *Restorer) Sweep(ctx context.Context) {
	ids, err := rs.runtime.Containers(ctx)
	if err != nil {
		rs.log.Error("list containers", "err", err)
	}

	for _, id := range slices.DeleteFunc(ids, rs.containers.Exists) {
		rs.log.Info("remove an unknown container", "container", id)
		if err := rs.runtime.Remove(ctx, id); err != nil {
			rs.log.Error("remove an unknown container", "container", id, "err", err)
		}
	}

	rs.sweepDirs()

	// A power cut may have kept a new container's record and lost its directory. A start fills that again.
	for _, c := range rs.containers.All() {
		if err := os.MkdirAll(rs.containers.Dir(c.ID), 0o710); err != nil {
			rs.log.Error("make a container's directory", "container", c.ID, "err", err)
		}
	}
}
