package supervisor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

// healthCheckInterval is how often a running proxy is checked when nothing else has happened.
const healthCheckInterval = 5 * time.Second

var errNoNetwork = errors.New("the leader has not created the network " + api.EdgeNetwork + " yet")

// reconcileLoop calls reconcile after each change, and again after each failure, until ctx ends.
func (s *Supervisor) reconcileLoop(ctx context.Context) {
	backoff := wait.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	for {
		err := s.reconcile(ctx)
		if ctx.Err() != nil {
			return
		}

		s.drainWhileRemoved(ctx)
		s.recordResult(err)
		if err != nil {
			// Ignore wake-ups during the backoff: a failed start emits container events, which would cause a busy loop.
			backoff.Sleep(ctx)
			continue
		}
		backoff.Reset()

		var healthCheck <-chan time.Time
		if len(s.connectedProxies()) > 0 {
			healthCheck = time.After(healthCheckInterval)
		}

		select {
		case <-s.wakeReconcile:
		case <-healthCheck:
			// Pushing the routing table again shows whether the proxies still respond.
			s.wakePush.Send()
		case <-ctx.Done():
			return
		}
	}
}

// recordResult saves the result of reconcile for State and Warnings. It logs an error only once while it repeats.
func (s *Supervisor) recordResult(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err == nil {
		s.lastError = ""
		s.lastErrorIsTransient = false
		return
	}

	previous := s.lastError
	s.lastError = err.Error()
	s.lastErrorIsTransient = errors.Is(err, errNoNetwork) || errors.Is(err, errJustFreed)

	// It is normal for the network to be missing just after the cluster's first route was created.
	if s.lastError != previous && !errors.Is(err, errNoNetwork) {
		s.cfg.Log.Warn("the proxy for routes is not as it should be, will retry", "err", err)
	}
}

// clearTransientError keeps State from blaming the network or the ports during a first start, which is long on a slow host.
func (s *Supervisor) clearTransientError() {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.lastErrorIsTransient {
		s.lastError = ""
	}
}

// reconcile starts and removes containers so that exactly one proxy of the desired version accepts connections, or
// none if this host should not run a proxy.
func (s *Supervisor) reconcile(ctx context.Context) error {
	s.reconcileMu.Lock()
	defer s.reconcileMu.Unlock()

	s.mu.Lock()
	state := s.clusterState
	s.mu.Unlock()

	desired, err := s.desiredVersion(state)
	if err != nil {
		return err
	}
	containers, err := s.listContainers(ctx)
	if err != nil {
		return err
	}
	plan := planContainers(desired, containers)

	killErr := s.removeContainers(ctx, plan.kill...)
	if plan.start {
		if startErr := s.startReplacement(ctx, state, *desired, plan.reuse); startErr != nil {
			// An outdated proxy keeps serving until its replacement works.
			s.retireIfUnsafe(ctx, plan.retire)
			if s.activeProxy() == nil {
				s.ports.markNotAccepting()
			}
			removeErr := s.removeContainers(ctx, plan.remove...)
			return errors.Join(startErr, killErr, removeErr)
		}
	}

	s.retireAll(ctx, plan.retire)
	if desired == nil {
		s.ports.release()
	}
	removeErr := s.removeContainers(ctx, plan.remove...)
	imageErr := s.removeUnusedImages(ctx, desired)
	return errors.Join(killErr, removeErr, imageErr)
}

// desiredVersion returns the version of the proxy that this host should run, or nil if it should run none.
func (s *Supervisor) desiredVersion(state *clusterState) (*proxyVersion, error) {
	if !state.proxyWanted || s.suspensions.Load() != 0 {
		return nil, nil
	}

	tag, err := s.cfg.Program.Version()
	if err != nil {
		return nil, err
	}
	return &proxyVersion{image: imageName + ":" + tag, network: state.networkID}, nil
}

// startReplacement acquires ports 80 and 443 and starts a proxy on them. It restarts the exited container c, or
// creates a container if c is nil.
func (s *Supervisor) startReplacement(ctx context.Context, state *clusterState, version proxyVersion, c *proxyContainer) error {
	if err := s.ports.acquire(ctx, state); err != nil {
		return err
	}
	if version.network == "" {
		return errNoNetwork
	}
	s.clearTransientError()

	if c == nil {
		created, err := s.createContainer(ctx, version)
		if err != nil {
			return fmt.Errorf("create the proxy: %w", err)
		}
		c = &created
	}

	if err := s.startProxy(ctx, *c); err != nil {
		// If the daemon is shutting down, keep the container. The proxy may already have received the listening
		// sockets, which the next daemon will find out.
		if ctx.Err() == nil {
			err = errors.Join(err, s.removeContainers(ctx, *c))
		}
		return fmt.Errorf("start the proxy: %w", err)
	}

	s.cfg.Log.Info("the proxy answers on ports 80 and 443", "container", c.id, "image", version.image)
	return nil
}

// retireAll tells the proxies in the containers to stop accepting connections, finish their requests and exit.
// A later reconcile kills a proxy that still runs after retireTimeout.
func (s *Supervisor) retireAll(ctx context.Context, containers []proxyContainer) {
	for _, c := range containers {
		s.mu.Lock()
		p := s.proxies[c.token]
		s.mu.Unlock()

		if p != nil {
			s.cfg.Log.Info("a proxy retires", "container", c.id)
			s.saveDrainTime(ctx, p)
			s.retire(ctx, p)
		}
	}
}

// Suspend drains, stops and removes all proxies, for example before the host leaves its cluster. No proxy is started until
// resume is called. The caller must call resume even if Suspend returns an error.
func (s *Supervisor) Suspend(ctx context.Context) (resume func(), err error) {
	drain := StartDrain(ctx, s.cfg.ExecRoot)
	defer drain.Close()
	if err := drain.Wait(ctx, s.cfg.Log); err != nil {
		return func() {}, err
	}

	s.suspensions.Add(1)
	resume = func() {
		s.suspensions.Add(-1)
		s.wakeReconcile.Send()
	}

	s.reconcileMu.Lock()
	defer s.reconcileMu.Unlock()

	containers, err := s.listContainers(ctx)
	if err != nil {
		return resume, err
	}

	s.retireAll(ctx, containers)
	s.ports.release()
	for _, c := range containers {
		if c.state == container.StateRunning {
			// If the graceful stop fails, the removal below kills the container.
			_ = s.cfg.Containers.ContainerStop(ctx, c.id, "", nil)
		}
	}
	return resume, s.removeContainers(ctx, containers...)
}
