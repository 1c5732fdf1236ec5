package supervisor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

// reconcileLoop runs a round whenever something has changed, until ctx ends.
func (k *Supervisor) reconcileLoop(ctx context.Context) {
	pause := wait.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	for {
		err := k.reconcile(ctx)
		if ctx.Err() != nil {
			return
		}

		if k.recordResult(err); err != nil {
			pause.Sleep(ctx) // whatever the events, which a failed start has caused itself
			continue
		}
		pause.Reset()

		var check <-chan time.Time
		if len(k.connectedProxies()) > 0 {
			check = time.After(checkEvery)
		}

		select {
		case <-k.wakeReconcile:
		case <-check:
			k.wakePush.Send()
		case <-ctx.Done():
			return
		}
	}
}

var errNoNetwork = errors.New("the leader has not created the network " + api.EdgeNetwork + " yet")

// recordResult keeps a round's error for State, and logs it once.
func (k *Supervisor) recordResult(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	was := k.lastError
	if k.lastError, k.lastErrorIsTransient = "", errors.Is(err, errNoNetwork) || errors.Is(err, errJustFreed); err != nil {
		k.lastError = err.Error()
	}
	if err != nil && k.lastError != was && !errors.Is(err, errNoNetwork) { // that is the normal way of the first route
		k.cfg.Log.Warn("the proxy for routes is not as it should be, will retry", "err", err)
	}
}

func (k *Supervisor) reconcile(ctx context.Context) error {
	k.reconcileMu.Lock()
	defer k.reconcileMu.Unlock()

	k.mu.Lock()
	f := k.clusterState
	k.mu.Unlock()

	var want *proxyVersion
	if f.proxyWanted && k.suspensions.Load() == 0 {
		version, err := k.cfg.Program.Version()
		if err != nil {
			return err
		}
		want = &proxyVersion{image: imageName + ":" + version, network: f.networkID}
	}

	all, err := k.listContainers(ctx)
	if err != nil {
		return err
	}

	p := planContainers(want, all)
	err = k.removeContainers(ctx, p.kill...)
	if p.start {
		if failed := k.startReplacement(ctx, f, *want, p.reuse); failed != nil {
			if k.activeProxy() == nil {
				k.ports.markNotAccepting()
			}
			return errors.Join(failed, err, k.removeContainers(ctx, p.remove...))
		}
	}

	k.retireAll(ctx, p.retire)
	if want == nil {
		k.ports.release()
	}
	return errors.Join(err, k.removeContainers(ctx, p.remove...), k.removeUnusedImages(ctx, want))
}

// startReplacement starts a proxy, and lets it accept once it has its table.
func (k *Supervisor) startReplacement(ctx context.Context, f *clusterState, e proxyVersion, revive *proxyContainer) error {
	if err := k.ports.acquire(ctx, f); err != nil {
		return err
	}
	if e.network == "" {
		return errNoNetwork
	}

	if revive == nil {
		in, err := k.createContainer(ctx, e)
		if err != nil {
			return fmt.Errorf("create the proxy: %w", err)
		}
		revive = &in
	}

	if err := k.startProxy(ctx, *revive); err != nil {
		if ctx.Err() == nil { // else it may have the listeners, and the next daemon finds out
			err = errors.Join(err, k.removeContainers(ctx, *revive))
		}
		return fmt.Errorf("start the proxy: %w", err)
	}

	k.cfg.Log.Info("the proxy answers on ports 80 and 443", "container", revive.id, "image", e.image)
	return nil
}

// retireAll lets proxies finish their requests. One that does not obey is killed when its time is up.
func (k *Supervisor) retireAll(ctx context.Context, all []proxyContainer) {
	for _, in := range all {
		k.mu.Lock()
		p := k.proxies[in.token]
		k.mu.Unlock()

		if p != nil {
			k.cfg.Log.Info("a proxy retires", "container", in.id)
			k.retire(ctx, p)
		}
	}
}

// stopTimeout is how many seconds a proxy has for its requests when its host leaves the cluster or shuts down.
const stopTimeout = 5

// Suspend ends the proxy, as before the host leaves its cluster, and starts none until resume is called. That must be done also after
// an error.
func (k *Supervisor) Suspend(ctx context.Context) (resume func(), err error) {
	k.suspensions.Add(1)
	resume = func() { k.suspensions.Add(-1); k.wakeReconcile.Send() }

	k.reconcileMu.Lock()
	defer k.reconcileMu.Unlock()

	all, err := k.listContainers(ctx)
	if err != nil {
		return resume, err
	}

	k.retireAll(ctx, all)
	k.ports.release()
	for _, in := range all {
		if in.state == container.StateRunning {
			_ = k.cfg.Containers.ContainerStop(ctx, in.id, "", nil) // else its removal kills it
		}
	}
	return resume, k.removeContainers(ctx, all...)
}

// removeUnusedImages removes the images that no proxy has, or is going to have.
func (k *Supervisor) removeUnusedImages(ctx context.Context, want *proxyVersion) error {
	all, err := k.listContainers(ctx)
	if err != nil {
		return err
	}

	for image := range k.images {
		if want != nil && want.image == image || slices.ContainsFunc(all, func(in proxyContainer) bool { return in.version.image == image }) {
			continue
		}

		delete(k.images, image)
		if _, err := k.cfg.Images.ImageRemove(ctx, image, true, false); err != nil && !errdefs.IsNotFound(err) {
			k.cfg.Log.Warn("remove the image of an earlier proxy", "image", image, "err", err)
		}
	}
	return nil
}
