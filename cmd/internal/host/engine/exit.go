package engine

import (
	"cmp"
	"context"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
)

// watch waits for a container's exit, and cleans up after it.
func (lc *Lifecycle) watch(c *inventory.Container, task *ctrd.Task, exit <-chan ctrd.ExitStatus, gone chan struct{}) {
	var st ctrd.ExitStatus
	select {
	case st = <-exit:
	case <-lc.background.Context().Done():
		return // the next daemon resumes the watch
	}

	// The container counts as running meanwhile, and its task stays. So a stop or a kill can end the wait, and the next
	// daemon finds the exit code.
	if err := lc.endpoints.Flush(lc.background.Context(), c, flushLimits(c, st)); err != nil {
		return // the next daemon resumes the watch
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	ctx, cancel := undo.Detach(lc.background.Context())
	defer cancel()

	// The network is torn down while runc and the shim clean up: both take about equally long.
	left := make(chan []state.Endpoint, 1)
	go func() { left <- lc.teardown(ctx, c) }()
	if d, err := task.Delete(context.WithoutCancel(ctx)); err != nil { // it has a longer limit of its own
		if !errdefs.IsNotFound(err) {
			lc.log.Error("delete task", "container", c.ID, "err", err)
		}
	} else if st.Err != nil {
		st = d
	}

	endpoints := <-left
	failpoint.Reach("left")

	// A slow shim may have used up the time, and the addresses must still be given back.
	ctx, cancel = undo.Detach(ctx)
	defer cancel()
	lc.finished(ctx, c, st, endpoints)
	close(gone)

	if c.Spec().HostConfig.AutoRemove && !c.Restarting() {
		if err := lc.remove(context.WithoutCancel(ctx), c); err != nil {
			lc.log.Error("remove container after its exit", "container", c.ID, "err", err)
		}
	}
}

// flushLimits returns how long a container that has exited may go on sending: for its stop timeout, which counts from the stop
// signal if there was one. A later stop can only shorten that.
func flushLimits(c *inventory.Container, st ctrd.ExitStatus) func() endpoints.FlushLimits {
	deadline := cmp.Or(c.Deadline(), time.Now().Add(haltWait(c)))

	return func() endpoints.FlushLimits {
		if requested := c.Deadline(); !requested.IsZero() && requested.Before(deadline) {
			deadline = requested
		}

		end := c.Status()
		end.ExitCode = int(st.Code)
		isRestarted := c.Restarting() || container.ShouldRestart(c.Spec().HostConfig.RestartPolicy, &end.Status)
		mayHaveSuccessor := isReplica(c) && (end.ExitCode != 0 || end.ManuallyStopped)
		delaysShutdown := end.Interrupted // the peers' hosts may have shut down already
		return endpoints.FlushLimits{Deadline: deadline, SkipStalled: isRestarted || mayHaveSuccessor || delaysShutdown}
	}
}

// finished records the exit of a container whose network is already torn down, and notifies waiting clients. c.Op must be held.
func (lc *Lifecycle) finished(ctx context.Context, c *inventory.Container, st ctrd.ExitStatus, left []state.Endpoint) {
	stopMonitor(c)
	lc.execs.dropExecs(c.ID)
	spec := c.Spec()
	lc.volumes.Mounter.Unmount(&spec)

	at := st.At
	if at.IsZero() {
		at = time.Now()
	}

	end := c.Status()
	end.ExitCode, end.FinishedAt = int(st.Code), at.UTC()
	again := lc.shouldRestart(c, &end)
	happened := exitEvents(&spec, &end, st.OOM, c.TakeStopping())

	exited := func(s *state.Status) {
		s.State, s.Pid, s.ExitCode, s.OOMKilled, s.FinishedAt = mobycontainer.StateExited, 0, int(st.Code), st.OOM, at.UTC()
		s.StackLimit = st.StackLimit
		s.SandboxPath, s.Endpoints, s.Serves = "", nil, nil
		if again {
			s.State, s.RestartCount = mobycontainer.StateRestarting, s.RestartCount+1
		}
	}

	c.CheckpointAhead(exited)
	lc.endpoints.Release(ctx, left) // first: a client that sees the exit may reuse the address or remove the network

	c.Update(func(s *state.Status) {
		exited(s)
		for _, m := range happened { // under the lock, so that status and events appear together
			lc.events.Publish(m)
		}
	})

	failpoint.Reach("finished")
	c.Exited()

	if again {
		lc.restartLater(c)
	}
}

// exitEvents returns the events of an exit in docker's order.
func exitEvents(spec *container.Spec, end *state.Status, oom, stopped bool) (out []events.Message) {
	if oom {
		out = append(out, containerEvent(spec, events.ActionOOM))
	}

	attrs := append(exitAttr(end.ExitCode), "execDuration", ranFor(end.StartedAt, end.FinishedAt))
	out = append(out, containerEvent(spec, events.ActionDie, attrs...))

	if stopped {
		out = append(out, containerEvent(spec, events.ActionStop))
	}
	return out
}

// teardown removes a stopped container's network and shared memory. The result is for endpoints.Release.
func (lc *Lifecycle) teardown(ctx context.Context, c *inventory.Container) []state.Endpoint {
	left := lc.endpoints.Teardown(ctx, c)
	if c.Spec().HostConfig.IpcMode.IsShareable() {
		lc.mounter.removeShm(c.ID)
	}
	return left
}
