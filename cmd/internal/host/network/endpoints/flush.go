package endpoints

import (
	"context"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/runtime/wait"
)

// Sockets finds the data that an exited container's kernel is still sending. tcpabort.Kernel implements it.
type Sockets interface {
	Unsent(sandbox string) ([]nl.TCPSocket, error)
	ResetUnsent(sandbox string) error
}

const (
	// minFlushPause and maxFlushPause bound the interval at which Flush lists the sockets.
	minFlushPause, maxFlushPause = 2 * time.Millisecond, 100 * time.Millisecond
	// flushWithdrawTimeout bounds Flush's wait for other hosts to take a replica out of its service.
	flushWithdrawTimeout = time.Second
	// stallTimeout is how long a connection must have made no progress to count as stalled.
	stallTimeout = 3 * time.Second
)

// FlushLimits says how long Flush waits.
type FlushLimits struct {
	Deadline time.Time
	// SkipStalled is set if the wait delays a start, or the host's shutdown. A peer that takes no data is then not waited for.
	SkipStalled bool
}

// IsSending reports whether a container that has exited has data that its peers have not acknowledged.
func (e *Endpoints) IsSending(c *inventory.Container) bool { return len(e.unsent(c)) > 0 }

// Flush waits until the peers of a container that has exited have acknowledged its last data. It must precede Teardown, because
// the data needs the container's interfaces, its ports' NAT, and its records on other hosts. At the limits, Flush resets the
// remaining connections. If ctx ends first, it leaves them as they are and returns ctx's error. c.Op must not be held.
//
// Flush calls currentLimits repeatedly, because a stop, a kill or a restart changes them.
func (e *Endpoints) Flush(ctx context.Context, c *inventory.Container, currentLimits func() FlushLimits) error {
	pauses := wait.Backoff{Min: minFlushPause, Max: maxFlushPause}

	for unsent := e.unsent(c); len(unsent) > 0; unsent = e.unsent(c) {
		limits := currentLimits()
		isAwaited := func(s nl.TCPSocket) bool { return !isHopeless(s, limits.SkipStalled) }
		if !slices.ContainsFunc(unsent, isAwaited) || !time.Now().Before(limits.Deadline) {
			e.resetUnsent(c, len(unsent))
			return nil
		}

		e.withdraw(ctx, c)
		if !wait.Sleep(ctx, pauses.Next()) {
			return ctx.Err()
		}
	}
	return nil
}

// isHopeless reports whether a connection's data is not worth waiting for.
func isHopeless(s nl.TCPSocket, skipStalled bool) bool {
	// SinceAcked alone would also match an idle connection that has just sent its last data.
	isSilent := s.SinceAcked >= stallTimeout && s.Retries > 1
	isNotReading := s.SinceSent >= stallTimeout
	peerHasClosed := s.State != nl.FinWait1

	if skipStalled {
		return isSilent || isNotReading
	}
	return isSilent && peerHasClosed // as when a client says goodbye to a server that was stopped before it
}

func (e *Endpoints) unsent(c *inventory.Container) []nl.TCPSocket {
	sandbox := c.Status().SandboxPath
	if sandbox == "" || c.Spec().HostConfig.NetworkMode.IsContainer() { // the namespace outlasts this container
		return nil
	}

	unsent, err := e.cfg.Sockets.Unsent(sandbox)
	if err != nil && !errdefs.IsNotFound(err) {
		e.cfg.Log.Warn("cannot tell whether a container's last data has arrived", "container", c.ID, "err", err)
	}
	return unsent
}

func (e *Endpoints) resetUnsent(c *inventory.Container, count int) {
	e.cfg.Log.Info("a container has exited, and some peers have not taken its last data", "container", c.ID, "count", count)
	if err := e.cfg.Sockets.ResetUnsent(c.Status().SandboxPath); err != nil {
		e.cfg.Log.Warn("cannot reset the connections of a container that has exited", "container", c.ID, "err", err)
	}
}

// withdraw takes a replica that has exited by itself out of its service, since it would refuse new connections.
func (e *Endpoints) withdraw(ctx context.Context, c *inventory.Container) {
	if status := c.Status(); status.Serves == nil && status.Listed == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, flushWithdrawTimeout)
	defer cancel()
	if _, err := e.cfg.Backends.Withdraw(ctx, c.ID); err != nil {
		e.cfg.Log.Error("remove an exited container from its service", "container", c.ID, "err", err)
	}
}
